"""Command classes that check the platform, and print a LabError without a traceback."""

from __future__ import annotations

import sys
from typing import Any

import click

from steersman_cli.machine.packages import NEEDS_LINUX, complete_path
from steersman_lab.topology import LabError


class Command(click.Command):
    """A command that may raise LabError."""

    platforms: tuple[str, ...] = ("linux", "darwin")  # macOS can drive virtual machines

    def invoke(self, ctx: click.Context) -> Any:
        wants_help = any(word in ctx.help_option_names for word in ctx.args)  # --help for a subcommand
        if sys.platform not in self.platforms and not wants_help:
            raise click.ClickException(NEEDS_LINUX)
        complete_path()
        try:
            return super().invoke(ctx)
        except LabError as error:
            raise click.ClickException(str(error)) from error


class Group(Command, click.Group):
    """A group whose commands need Linux and may raise LabError."""

    platforms = ("linux",)
