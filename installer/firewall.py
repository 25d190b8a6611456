"""Opens a new member's ports in ufw or firewalld, and names them for any other firewall.

The agent opens a node's ports itself (`net.firewall`). Rules that already mention a port are the administrator's
decision, and may restrict it to some sources, so they are never widened.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from installer.host import Host, run
from node.checks import firewall

RECORD: Final = "firewall"  # a file with the commands that close the ports again, for files/leave.sh


def open_ports(host: Host, ports: Sequence[int]) -> None:
    """Allow TCP connections to a member. Raises InstallError."""
    ufw = run("ufw", "status", check=False)
    if ufw.startswith("Status: active"):
        if closed := unmentioned(ports, ufw):
            rule = f"{','.join(map(str, closed))}/tcp"
            _apply(host, "ufw", closed, [f"ufw allow {rule} comment Steersman"], [f"ufw delete allow {rule}"])
    elif run("firewall-cmd", "--state", check=False).strip() == "running":
        if closed := unmentioned(ports, run("firewall-cmd", "--list-all-zones")):
            rules = " ".join(f"--add-port={port}/tcp" for port in closed)
            # The runtime rules come last, because a repeated run looks only at those.
            commands = [f"firewall-cmd --permanent {rules}", f"firewall-cmd {rules}"]
            _apply(host, "firewalld", closed, commands, [line.replace("--add-", "--remove-") for line in commands])
    else:
        name_ports(host, ports)


def name_ports(host: Host, ports: Sequence[int]) -> None:
    """Warn if a firewall denies connections by default."""
    suspects = firewall.read(("input",))
    if any(suspect.denies_by_default for suspect in suspects or ()):
        for finding in firewall.judge_control(suspects, ports):
            host.warn(str(finding))


def unmentioned(ports: Sequence[int], rules: str) -> list[int]:
    """The ports that a listing of rules does not name, alone or in a range."""
    ranges = [range(int(first), int(last or first) + 1) for first, last in re.findall(r"(\d+)(?:[:-](\d+))?", rules)]
    return [port for port in ports if not any(port in named for named in ranges)]


def _apply(host: Host, name: str, ports: Sequence[int], commands: Sequence[str], undo: Sequence[str]) -> None:
    if host.change(f"open ports in {name}"):
        host.write(host.layout.etc / RECORD, "".join(f"{line}\n" for line in undo), mode=0o600)
        for command in commands:
            run(*command.split())
        host.progress(f"opened TCP ports {', '.join(map(str, ports))} in {name}")
