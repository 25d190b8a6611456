"""The help of `steer-control` is complete, and its examples are valid command lines."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

import click
import pytest

from steersman_control.main import main


def commands(command: click.Command, path: str = "steer-control") -> Iterator[tuple[str, click.Command]]:
    yield path, command
    for name, subcommand in getattr(command, "commands", {}).items():
        yield from commands(subcommand, f"{path} {name}")


COMMANDS = dict(commands(main))


@pytest.mark.parametrize("path", COMMANDS)
def test_every_flag_has_help(path: str) -> None:
    assert [flag.name for flag in COMMANDS[path].params if isinstance(flag, click.Option) and not flag.help] == []


@pytest.mark.parametrize("path", COMMANDS)
def test_examples_use_existing_flags_and_give_the_required_flags(path: str) -> None:
    text = (COMMANDS[path].help or "").partition("Examples:")[2].replace("\\\n", " ")
    examples = [line.strip() for line in text.splitlines() if line.strip().startswith(path)]
    assert examples
    for example in examples:
        command = COMMANDS[max((name for name in COMMANDS if example.startswith(f"{name} ")), key=len)]
        given = {word for word in shlex.split(example) if word.startswith("--")}
        flags = [flag for flag in command.params if isinstance(flag, click.Option)]
        assert {flag.opts[0] for flag in flags if flag.required} <= given
        assert given <= {name for flag in flags for name in flag.opts}
