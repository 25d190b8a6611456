"""Command groups that import their commands on demand, and that other distributions can extend.

The entry-point group `steersman.commands` adds commands to `steer`, and `steersman.commands.cluster` adds commands to
`steer cluster`. The lab registers its commands this way.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Any

import click

from steersman_cli.framework import importing_for_good

if TYPE_CHECKING:
    from importlib.metadata import EntryPoints


def summary_of(command: click.Command) -> str:
    """The first sentence of a command's help, which lists of commands show."""
    paragraph = " ".join((command.short_help or command.help or "").strip().partition("\n\n")[0].split())
    sentence, full_stop, _ = paragraph.partition(". ")
    return sentence + full_stop.rstrip()


def did_you_mean(typed: str, names: Iterable[str]) -> str:
    """Kubectl's paragraph with the commands or flags that resemble a word or start with it, or "" if there are none."""
    from difflib import get_close_matches  # noqa: PLC0415 - not needed unless a word is unknown

    word, by_word = typed.lstrip("-").lower(), {name.lstrip("-"): name for name in names}
    longer = [other for other in by_word if word and other.startswith(word)]
    similar = dict.fromkeys([*longer, *get_close_matches(word, by_word, cutoff=0.65)])
    return _suggest(by_word[other] for other in similar)


def _suggest(names: Iterable[str]) -> str:
    lines = "".join(f"\t{name}\n" for name in names)
    return f"\n\nDid you mean this?\n{lines}" if lines else ""


def _with_full_summaries(command: click.Command) -> click.Command:
    """Set the `short_help` of a command and its loaded subcommands. Without it, click truncates the summary."""
    command.short_help = summary_of(command)
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            _with_full_summaries(subcommand)
    return command


def _import_once(name: str) -> ModuleType:
    if name in sys.modules:  # freezing again would keep a running program's garbage for ever
        return import_module(name)
    with importing_for_good():
        return import_module(name)


class CommandWithTables(click.Command):
    """A command whose help has tables before its options. Each is a heading, and rows of a term and its description."""

    help_tables: Sequence[tuple[str, Sequence[tuple[str, str]]]] = ()

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for heading, rows in self.help_tables:
            with formatter.section(heading):
                formatter.write_dl([(term, description) for term, description in rows])
        super().format_options(ctx, formatter)


class LazyGroup(click.Group):
    """A group that imports the module of a command only when the command is needed.

    Args:
        modules: command -> module below `steersman_cli.commands`. The command's function is named after the command,
            with _ for -, and with a trailing _ if Python already uses the name.
        aliases: other names of commands.
        sections: heading -> the commands that help lists under it. The remaining commands are listed last,
            and the group's options after them.
        suggestions: a command of other tools -> the commands of this group that its error suggests.
    """

    def __init__(
        self,
        *arguments: Any,
        modules: Mapping[str, str] | None = None,
        aliases: Mapping[str, str] | None = None,
        sections: Mapping[str, Collection[str]] | None = None,
        suggestions: Mapping[str, Sequence[str]] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(*arguments, **options)
        self._modules = modules or {}
        self._aliases = aliases or {}
        self.sections = sections or {}
        self._suggestions = suggestions or {}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*super().list_commands(ctx), *self._modules})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        command = self._load(ctx, self._aliases.get(cmd_name, cmd_name))
        return command and _with_full_summaries(command)

    def _load(self, ctx: click.Context, name: str) -> click.Command | None:
        if name not in self._modules:
            return super().get_command(ctx, name)
        module = _import_once(f"steersman_cli.commands.{self._modules[name]}")
        attribute = name.replace("-", "_")
        command: click.Command = getattr(module, attribute, None) or getattr(module, f"{attribute}_")
        return command

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        if self.sections:
            self.format_commands(ctx, formatter)
            click.Command.format_options(self, ctx, formatter)
        else:
            super().format_options(ctx, formatter)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        commands = {name: self.get_command(ctx, name) for name in self.list_commands(ctx)}
        summaries = {name: summary_of(command) for name, command in commands.items() if command and not command.hidden}
        width = max(map(len, summaries), default=0)  # all sections share one column width
        remainder = "Other commands" if self.sections else "Commands"
        for heading, names in {**self.sections, remainder: list(summaries)}.items():
            if rows := [(name.ljust(width), summaries.pop(name)) for name in names if name in summaries]:
                with formatter.section(heading):
                    formatter.write_dl(rows)

    def _visible_commands(self, ctx: click.Context) -> list[str]:
        hidden = {name for name, command in self.commands.items() if command.hidden}
        return [name for name in self.list_commands(ctx) if name not in hidden]

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        if self.get_command(ctx, args[0]) is None and not ctx.resilient_parsing:  # completion ignores it
            suffix = "" if ctx.parent else f' for "{ctx.info_name}"'
            meant = [f"{ctx.command_path} {command}" for command in self._suggestions.get(args[0], ())]
            hint = _suggest(meant) or did_you_mean(args[0], self._visible_commands(ctx))
            raise click.UsageError(f'unknown command "{args[0]}"{suffix}{hint}', ctx)
        return super().resolve_command(ctx, args)


class ExtensibleGroup(LazyGroup):
    """A group with built-in commands, and commands from an entry-point group.

    `server_commands` need the full installation. In the other installations, they explain how to install it.
    """

    def __init__(self, *arguments: Any, extensions: str, server_commands: Collection[str] = (), **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.extensions = extensions
        self.server_commands = server_commands

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        if args[0] in self.server_commands and self.get_command(ctx, args[0]) is None:
            from steersman_cli.framework.servers import needs_full_installation  # noqa: PLC0415 - only for this error

            raise needs_full_installation(f"{ctx.command_path} {args[0]}")
        return super().resolve_command(ctx, args)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*super().list_commands(ctx), *self.added()})

    def added(self) -> set[str]:
        """Return the names of the commands that entry points add."""
        return {point.name for point in _entry_points(self.extensions)}

    def _load(self, ctx: click.Context, name: str) -> click.Command | None:
        built_in = super()._load(ctx, name)
        if built_in is not None:
            return built_in
        for point in _entry_points(self.extensions):
            if point.name == name:
                try:
                    command: click.Command = point.load()
                except ModuleNotFoundError as error:
                    if error.name != point.module.partition(".")[0]:
                        raise
                    raise click.ClickException(
                        f"the command `{name}` was installed from the module {point.module}, which no longer exists: "
                        "install its package again. After `git pull` in a clone of Steersman, run `scripts/setup`"
                    ) from None
                return command
        return None


@cache  # each call reads the metadata of all installed distributions
def _entry_points(group: str) -> EntryPoints:
    from importlib.metadata import entry_points  # noqa: PLC0415 - most commands need none, and it takes long to import

    return entry_points(group=group)
