"""`steer lab`. Commands import the rest of the lab when they run, so that `steer --help` stays quick."""

from __future__ import annotations

import click

from steersman_lab.commands import hosts, labs
from steersman_lab.commands.base import Group


@click.group(cls=Group, commands=[*labs.COMMANDS, *hosts.COMMANDS])
def lab() -> None:
    """Run a whole cluster on this machine.

    Every host is a network namespace with its own processes, mounts and data directory. Most commands need root,
    and ask for it through sudo.

    \b
    Examples:
      steer lab up
      steer lab status
    """
