"""The facts about hosts that the API does not serve. One script reports them locally, over SSH and through Ansible."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Final

from steersman_cli.machine import sshcommand
from steersman_installer import units
from steersman_installer.flags import Flags
from steersman_installer.host import DEFAULT_TIMEOUT_S, FILES
from steersman_installer.sshupgrade import AS_ROOT

SCRIPT: Final = FILES / "upgrade-facts.sh"
PARALLEL_HOSTS: Final = 8  # below the 10 unauthenticated connections that sshd accepts on a jump host


@dataclass(frozen=True, slots=True)
class HostFacts:
    """The output of the script, or the reason why it failed. The playbook adds the inventory's flags to the output."""

    output: str = ""
    failure: str = ""

    def values(self, name: str) -> list[str]:
        return [line.partition("=")[2] for line in self.output.splitlines() if line.startswith(f"{name}=")]

    def flags(self, role: str) -> Flags | None:
        """The flags that the "control" or "node" server will have after the upgrade; None if they are unknown."""
        if from_inventory := self.values(f"{role}_flags"):
            return Flags.from_lines(from_inventory)
        command = units.command_of("\n".join(self.values(f"{role}_unit")))
        return units.expanded(command[1]) if command else None


def read(shell: Sequence[str] = ("sh", "-c"), timeout_s: float = DEFAULT_TIMEOUT_S) -> HostFacts:
    """Run the script through a command that takes a command line as its last argument."""
    command = [*shell, shlex.join(["sh", "-c", f"{AS_ROOT} sh"])]
    try:
        done = subprocess.run(command, input=SCRIPT.read_bytes(), capture_output=True, timeout=timeout_s, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        return HostFacts(failure=str(error))
    if done.returncode or not done.stdout:
        return HostFacts(failure=done.stderr.decode(errors="replace").strip() or f"{shell[0]} printed nothing")
    return HostFacts(done.stdout.decode(errors="replace"))


def read_over_ssh(
    addresses: Mapping[str, str], ssh: Sequence[str], timeout_s: float = DEFAULT_TIMEOUT_S
) -> dict[str, HostFacts]:
    commands = [sshcommand.for_host(ssh, name, address) for name, address in addresses.items()]
    with ThreadPoolExecutor(PARALLEL_HOSTS) as pool:
        return dict(zip(addresses, pool.map(partial(read, timeout_s=timeout_s), commands), strict=True))
