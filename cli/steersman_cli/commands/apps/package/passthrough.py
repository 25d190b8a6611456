"""Hands a command line to `helm` unchanged if it has a command, a flag or an output format that `steer` does not declare."""

from __future__ import annotations

import re
from typing import Any

import click

from steersman_cli.commands.apps.package.connection import pass_through
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.output import print_warnings
from steersman_cli.packages.charts import ChartError
from steersman_cli.packages.process import HelmExitError

UNPARSED = f"{__name__}.unparsed"  # the key in `Context.meta` of the arguments for Helm


class HelmCommand(click.Command):
    """A command that Helm has too. As in Helm, `--wait`, `--dry-run` and `--server-side` need `=` before a value."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        words = [re.sub(r"^--(wait|dry-run)=", r"--\1-strategy=", word) for word in args]
        try:
            return super().parse_args(
                ctx, ["--server-side=true" if word == "--server-side" else word for word in words]
            )
        except click.NoSuchOption as error:
            if re.search(r"(^| )(-o|--output)[ =]?json( |$)", " ".join(args)):
                print_warnings([f"with {error.option_name}, the JSON output has Helm's keys instead of steer's"])
        except click.BadParameter as error:
            if error.param is None or error.param.name != "output":
                raise
        ctx.meta[UNPARSED] = args
        return []

    def invoke(self, ctx: click.Context) -> Any:
        if UNPARSED in ctx.meta:
            return pass_through(ctx.obj, [*_helm_command(ctx), *ctx.meta[UNPARSED]])
        return super().invoke(ctx)


class HelmGroup(LazyGroup):
    """A group whose unknown commands are Helm's, or those of a Helm plug-in."""

    command_class = HelmCommand

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        if self.get_command(ctx, args[0]) is None and not ctx.resilient_parsing:
            ctx.meta[UNPARSED] = args[1:]
            return args[0], HelmCommand(args[0]), []
        return super().resolve_command(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except HelmExitError as error:
            ctx.exit(error.code)
        except ChartError as error:
            raise click.ClickException(str(error)) from None


def _helm_command(ctx: click.Context) -> list[str]:
    """Return the names of the commands below `steer package`."""
    if ctx.parent is None or not isinstance(ctx.parent.command, HelmGroup):
        return []
    return [*_helm_command(ctx.parent), str(ctx.command.name)]
