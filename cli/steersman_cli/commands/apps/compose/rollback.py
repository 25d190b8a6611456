"""`compose rollback`."""

from __future__ import annotations

import click

from steersman_cli.commands.apps.compose.invocation import Invocation
from steersman_cli.commands.apps.compose.starting import wait_timeout_option
from steersman_cli.framework.interrupt import sigterm_as_ctrl_c
from steersman_cli.framework.output import print_line


@click.command()
@click.argument("release", type=click.IntRange(0), required=False)
@click.option(
    "--all",
    "everything",
    is_flag=True,
    help="Also take back the services with `failure_action: continue`, and those whose data a newer image may have migrated.",
)
@wait_timeout_option
@Invocation.passed
def rollback(invocation: Invocation, release: int | None, everything: bool, wait_timeout: float) -> None:
    """Take the whole project back to an earlier release, and wait until it is healthy.

    The default is the release before the one that runs, or the last good one after a failed `up`. A second rollback
    goes further back. Migrations and the data in volumes are not undone.

    \b
    Examples:
      steer compose rollback
      steer compose -p shop rollback 12
    """
    with sigterm_as_ctrl_c(), invocation.locked("rollback"):
        lines = invocation.run(
            lambda client: invocation.runner(client).roll_back(release, wait_timeout, spares=not everything)
        )
    for line in lines:
        print_line(line)
