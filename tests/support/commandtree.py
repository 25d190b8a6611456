"""All commands of `steer`, for tests that inspect them without running them."""

from collections.abc import Iterator

import click

from steersman_cli.commands.apps.package.passthrough import UNPARSED
from steersman_cli.main import steer


def walk(command: click.Command, path: str) -> Iterator[tuple[str, click.Command]]:
    yield path, command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            subcommand = command.get_command(context, name)
            assert subcommand is not None
            if not subcommand.hidden:
                yield from walk(subcommand, f"{path} {name}")


COMMANDS = dict(walk(steer, "steer"))
GROUPS = {path: command for path, command in COMMANDS.items() if isinstance(command, click.Group)}
# Aliases, and the commands that `whatif` shares, appear once.
DISTINCT = {path: command for command, path in {command: path for path, command in reversed(COMMANDS.items())}.items()}


def parse(arguments: list[str]) -> list[click.Context]:
    """Parse a command line without running it; return the contexts that it goes through."""
    command: click.Command = steer
    context = steer.make_context("steer", list(arguments))
    chain = [context]
    while isinstance(command, click.Group) and (rest := [*context._protected_args, *context.args]):
        name, command, rest = command.resolve_command(context, rest)
        context = command.make_context(name, rest, parent=context)
        chain.append(context)
    assert UNPARSED not in context.meta, "`steer package` does not declare this command or flag"
    return chain
