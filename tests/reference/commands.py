"""The references of `steer`, `steer-control` and `steer-node`, generated from their click commands."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from pathlib import PurePath

import click

from tests.reference.markdown import code_block, code_list, link_to_heading, prose, summary, table

# Help texts describe a default that is computed at run time in the form in which click prints a fixed default.
DESCRIBED_DEFAULT = re.compile(r"\s*\[default: (.*)\]\s*$", re.DOTALL)


def client_blocks() -> Iterator[str]:
    from steersman_cli.main import steer

    return command_blocks(click.Context(steer, info_name="steer"))


def server_blocks() -> Iterator[str]:
    from steersman_control.main import main as control
    from steersman_node.main import main as node

    yield from command_blocks(click.Context(control, info_name="steer-control"))
    yield from command_blocks(click.Context(node, info_name="steer-node"))


def command_blocks(context: click.Context, described: dict[click.Command, str] | None = None) -> Iterator[str]:
    """The section of a command, followed by the sections of its subcommands.

    A command that several groups share, as `steer whatif` does, gets one section. `described` has their headings.
    """
    described = {} if described is None else described
    command, path = context.command, _path(context)
    subcommands = list(_subcommands(context))
    yield f"{'##' if path.count(' ') < 2 else '###'} {path}"
    yield code_block(" ".join((path, *command.collect_usage_pieces(context))))
    yield from _help_blocks(command.help or "")
    yield from _help_blocks(command.epilog or "")
    options = [option for option in command.params if isinstance(option, click.Option) and not option.hidden]
    yield table(("Flag", "Default", "Description"), map(_option_row, options))
    headings = [described.setdefault(sub.command, _path(sub)) for sub in subcommands]
    rows = ((link_to_heading(described[sub.command]), summary(sub.command.help or "")) for sub in subcommands)
    yield table(("Command", "Description"), rows)
    for subcommand, heading in zip(subcommands, headings, strict=True):
        if heading == _path(subcommand):
            yield from command_blocks(subcommand, described)


def _path(context: click.Context) -> str:
    """Unlike `Context.command_path`, this leaves out the arguments of groups."""
    return f"{_path(context.parent)} {context.info_name}" if context.parent else str(context.info_name)


def _subcommands(context: click.Context) -> Iterator[click.Context]:
    if isinstance(group := context.command, click.Group):
        for name in group.list_commands(context):
            command = group.get_command(context, name)
            if command is not None and not command.hidden:
                yield click.Context(command, info_name=name, parent=context)


def _help_blocks(text: str) -> Iterator[str]:
    """click keeps the line breaks of a paragraph that starts with a backspace, and hides what follows a form feed."""
    for paragraph in inspect.cleandoc(text.partition("\f")[0]).split("\n\n"):
        if not paragraph.lstrip(" ").startswith("\b"):
            yield prose(paragraph)
            continue
        lines = paragraph.partition("\n")[2]
        title, _, rest = lines.partition("\n")
        if title.endswith(":") and rest:
            yield prose(title)
            lines = rest
        yield code_block(lines)


def _option_row(option: click.Option) -> tuple[str, str, str]:
    names = [*sorted(option.opts, key=lambda name: name.startswith("--")), *option.secondary_opts]
    description, default = option.help or "", _default(option)
    if described := DESCRIBED_DEFAULT.search(description):
        description, default = description[: described.start()], prose(described[1])
    description = prose(description)
    if isinstance(option.type, click.Choice):
        description += f" Values: {code_list(str(choice) for choice in option.type.choices if choice)}."
    if option.multiple and "repeat" not in description.lower():
        description += " Can be repeated."
    if isinstance(option.envvar, str):
        description += f" Environment variable: `{option.envvar}`."
    value = "" if option.is_flag or option.count else f" {option.metavar or option.type.name.split()[0].upper()}"
    return f"`{', '.join(names)}{value}`", default, description.strip()


def _default(option: click.Option) -> str:
    if option.required:
        return "Required"
    if option.is_flag and not option.secondary_opts:
        return ""
    if isinstance(option.show_default, str):
        return prose(option.show_default)
    default = option.default
    if isinstance(default, bool):
        return code_list((option.opts if default else option.secondary_opts)[:1])
    if isinstance(default, tuple | list):
        return code_list(map(str, default))
    if isinstance(default, float):
        return f"`{default:g}`"
    return f"`{default}`" if isinstance(default, str | int | PurePath) and default != "" else ""
