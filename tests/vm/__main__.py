"""Runs steps of a scenario on a guest that keeps running, so that you can work on one step. This needs root.

    python -m tests.vm first_hour                  # boot a new guest, and run all steps
    python -m tests.vm first_hour checkout doctor  # copy the working tree again, and repeat one step
    python -m tests.vm --monitor 'savevm good'     # take a snapshot; `loadvm good` returns to it
    python -m tests.vm --shell
    python -m tests.vm --down

Run one scenario at a time. Name `arm64` and the Vagrant scenarios also with `--shell` and `--down`.
"""

from __future__ import annotations

import os

import click

from tests.check import needs
from tests.vm.guest import Guest
from tests.vm.scenario import NAMES, Driver, Scenario, needs_of


def checkout(guest: Driver) -> None:
    """The user's clone has the latest changes of this working tree."""
    guest.update_checkout()


@click.command()
@click.argument("name", default="installed", type=click.Choice(NAMES))
@click.argument("selected", nargs=-1, metavar="[STEP]...")
@click.option("--shell", is_flag=True, help="Only open the user's shell on the running guest.")
@click.option("--monitor", metavar="COMMAND", help="Only send QEMU a command: stop, cont, savevm NAME, loadvm NAME.")
@click.option("--down", is_flag=True, help="Only remove the guest.")
def main(name: str, selected: tuple[str, ...], shell: bool, monitor: str | None, down: bool) -> None:
    """Run all steps of a scenario in a new guest, or the named steps on the running one. The guest keeps running."""
    if missing := needs.missing(["root", *needs_of(name)]):
        raise click.ClickException(f"{name} {missing}")
    scenario = Scenario(name)
    guest = scenario.guest
    if down:
        guest.destroy()
        return
    if (shell or monitor or (selected and "boot" not in selected)) and not guest.pid():
        raise click.UsageError(f"no guest is running: start one with `python -m tests.vm {name} boot`")
    if shell:
        command = guest.shell()
        os.execvp(command[0], command)
    if monitor:
        if not isinstance(guest, Guest):
            raise click.UsageError(f"{name} has no monitor. For Vagrant's machines, use virsh in --shell")
        print(guest.monitor(monitor))
        return
    steps = {step.__name__: step for step in (checkout, *scenario.steps)}
    if unknown := set(selected) - set(steps):
        raise click.UsageError(f"{name} has no step {min(unknown)}: choose from {', '.join(steps)}")
    try:
        for step in [steps[step_name] for step_name in selected] or scenario.steps:
            scenario.run(step)
    finally:
        print(f"\nTo remove the guest: python -m tests.vm {name} --down")


main(prog_name="python -m tests.vm")
