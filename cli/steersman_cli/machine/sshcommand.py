"""The value of --ssh: a command that logs in to a host, with the placeholders {name} and {address}."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

import click

OUTPUT_MARK = "steersman-output-boundary"


def parse(_context: click.Context, _parameter: click.Parameter, command: str | None) -> list[str]:
    """Check the value of --ssh, and split it into arguments. This is the option's click callback."""
    if command is not None and "{name}" not in command and "{address}" not in command:
        raise click.BadParameter(
            "the command must contain {name} or {address} as a placeholder for the host, such as 'ssh admin@{address}'"
        )
    try:
        return shlex.split(command or "")
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def for_host(command: Sequence[str], name: str, address: str) -> list[str]:
    return [word.replace("{name}", name).replace("{address}", address) for word in command]


def marked(script: str) -> str:
    """Return a script whose output `own_output` can tell from what the shell prints at login and logout."""
    return f"echo {OUTPUT_MARK}; trap 'echo {OUTPUT_MARK}' EXIT; {script}"


def own_output(output: str) -> str:
    return output.split(f"{OUTPUT_MARK}\n", 1)[-1].partition(OUTPUT_MARK)[0]
