"""Groups of commands that are imported when they are called, or when help is shown; and those that other distributions
add to.

An entry point of the group `steersman.commands` is a command of `steer`, one of `steersman.commands.cluster` a command
of `steer cluster`. The lab adds its commands so.
"""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import TYPE_CHECKING, Any

import click

if TYPE_CHECKING:
    from importlib.metadata import EntryPoints


class LazyGroup(click.Group):
    """A group that knows the modules of its commands.

    Args:
        modules: command -> module below `steersman.cli`. There it has the command's name with _ for -, and a trailing _
            where Python claims the name.
        aliases: other names of commands.
    """

    def __init__(
        self,
        *arguments: Any,
        modules: Mapping[str, str] | None = None,
        aliases: Mapping[str, str] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(*arguments, **options)
        self._modules = modules or {}
        self._aliases = aliases or {}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*super().list_commands(ctx), *self._modules})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = self._aliases.get(cmd_name, cmd_name)
        if name not in self._modules:
            return super().get_command(ctx, name)
        module = import_module(f"steersman.cli.{self._modules[name]}")
        attribute = name.replace("-", "_")
        found: Any = getattr(module, attribute, None) or getattr(module, f"{attribute}_")
        return found

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        if self.get_command(ctx, args[0]) is None:
            where = "" if ctx.parent else f' for "{ctx.info_name}"'
            raise click.UsageError(f'unknown command "{args[0]}"{where}', ctx)
        return super().resolve_command(ctx, args)


class ExtensibleGroup(LazyGroup):
    """A group with commands of its own and those of an entry-point group."""

    def __init__(self, *arguments: Any, extensions: str, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.extensions = extensions

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*super().list_commands(ctx), *self.added()})

    def added(self) -> set[str]:
        """The names of the commands that others add."""
        return {point.name for point in _entry_points(self.extensions)}

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        own = super().get_command(ctx, cmd_name)
        if own is not None:
            return own
        for point in _entry_points(self.extensions):
            if point.name == cmd_name:
                found: Any = point.load()
                return found
        return None


def _entry_points(group: str) -> EntryPoints:
    from importlib.metadata import entry_points  # noqa: PLC0415 - most commands need none, and it takes long to import

    return entry_points(group=group)
