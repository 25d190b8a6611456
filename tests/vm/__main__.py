"""Tests Steersman in a Debian guest with systemd, cgroup v2 and AppArmor, whose only network is the test world.

A scenario is a module with a `MACHINE` and the `STEPS` to run on it. Disks are cached in build/vm.

- `installed` (the default): `steer cluster init`, and then the pod, network, security and volume tests of `tests/e2e`
  against the installed units.
- `first_hour`: `./quickstart`, a logout and a reboot, beside Docker and ufw.
- `container`: `./quickstart` in a privileged Docker container, and its refusal in an ordinary container.
- `maintenance`: Package updates and the upgrade from Debian 12 to 13, with running applications.
- `firewall`: `nft flush ruleset` on Debian 13, and the agent's tables across a restart and an uninstall.
- `arm64`: An arm64 guest with 16 KiB pages and an x86-64 node, upgraded from the previous release.
- `vagrant`: `vagrant up` under libvirt. With `STEERSMAN_PLAIN_IMAGE=1`, the machines install all packages and build the
  release themselves. Name `arm64` and `vagrant` also with `--shell` and `--down`.

If Steersman needs a new Debian package, add it to `offered` in `tests/vm/reference.py`. Run one scenario at a time. To
work on one step, keep the guest running:

    python -m tests.vm first_hour --keep  # run all steps, and keep the guest even after a failure
    python -m tests.vm first_hour checkout doctor  # copy the working tree again, and repeat one step
    python -m tests.vm --monitor 'savevm good'  # take a snapshot; `loadvm good` returns to it
    python -m tests.vm --shell
    python -m tests.vm --down
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
import traceback
from importlib import import_module
from pathlib import Path

import click

from tests.check.needs import GUEST_PACKAGES, INSTALL_PACKAGES
from tests.vm.arm64.cluster import MixedCluster
from tests.vm.guest import Guest
from tests.vm.workstation import Workstation

SCENARIOS = sorted(path.stem for path in Path(__file__).with_name("scenarios").glob("*.py"))
Driver = Guest | MixedCluster | Workstation


@click.command()
@click.argument("scenario", default="installed", type=click.Choice(SCENARIOS))
@click.argument("selected", nargs=-1, metavar="[STEP]...")
@click.option("--keep", is_flag=True, help="Leave the guest running, so that steps can be repeated on it.")
@click.option("--shell", is_flag=True, help="Only open the user's shell on a guest that was kept.")
@click.option("--monitor", metavar="COMMAND", help="Only send QEMU a command: stop, cont, savevm NAME, loadvm NAME.")
@click.option("--down", is_flag=True, help="Only remove a guest that was kept.")
def main(scenario: str, selected: tuple[str, ...], keep: bool, shell: bool, monitor: str | None, down: bool) -> None:
    """Run all steps of a scenario in a new guest, or the named steps on a guest that was kept."""
    if os.geteuid() != 0:
        raise click.UsageError("building the guest and its network needs root: run it with sudo")
    module = import_module(f"tests.vm.scenarios.{scenario}")
    subprocess.run([*INSTALL_PACKAGES, *getattr(module, "PACKAGES", GUEST_PACKAGES)], check=True)
    guest: Driver = getattr(module, "DRIVER", Guest)()
    if down:
        guest.destroy()
        return
    if (shell or monitor or (selected and "boot" not in selected)) and not guest.pid():
        raise click.UsageError(f"no guest is running: start one with `python -m tests.vm {scenario} boot`")
    if shell:
        command = guest.shell()
        os.execvp(command[0], command)
    if monitor:
        if not isinstance(guest, Guest):
            raise click.UsageError(f"{scenario} has no monitor. For Vagrant's machines, use virsh in --shell")
        print(guest.monitor(monitor))
        return

    def boot(guest: Driver) -> None:
        """A fresh guest boots."""
        guest.create(module.MACHINE)

    def checkout(guest: Driver) -> None:
        """The user's clone has the latest changes of this working tree."""
        guest.update_checkout()

    steps = {step.__name__: step for step in (boot, *([checkout] if selected else []), *module.STEPS)}
    if unknown := set(selected) - set(steps):
        raise click.UsageError(f"{scenario} has no step {min(unknown)}: choose from {', '.join(steps)}")
    verdicts = dict.fromkeys(selected or steps, "not run")
    started = time.monotonic()
    try:
        for step in (steps[name] for name in verdicts):
            print(f"\n==> {step.__name__}: {step.__doc__}", flush=True)
            step_started = time.monotonic()
            try:
                step(guest)
            except Exception:
                traceback.print_exc()
                verdicts[step.__name__] = f"FAILED after {time.monotonic() - step_started:.0f} s"
                break
            verdicts[step.__name__] = f"passed in {time.monotonic() - step_started:.0f} s"
    finally:
        if not keep and not selected:
            guest.destroy()
    print(f"\n==> Results after {time.monotonic() - started:.0f} s")
    for name, verdict in verdicts.items():
        print(f"{name:20}{verdict}")
    sys.exit(not all(verdict.startswith("passed") for verdict in verdicts.values()))


main(prog_name="python -m tests.vm")
