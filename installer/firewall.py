"""Opens a new member's ports in ufw or firewalld, and lists them in a warning for any other firewall.

The agent opens a node's ports itself (`net.firewall`). Rules that already mention a port are the administrator's
decision, and may restrict it to some sources, so they are never widened.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from installer import hostfacts
from installer.host import Host, InstallError, run
from node.checks import firewall

RECORD: Final = "firewall"  # a file with the commands that close the ports again, for files/leave.sh


class Opening(NamedTuple):
    """The ports that have no rule in a firewall, and the commands that open and close them."""

    firewall: str
    ports: list[int]
    commands: list[str]
    undo: list[str]


def open_ports(host: Host, address: str, ports: Sequence[int]) -> None:
    """Allow TCP connections to a member. Raises InstallError."""
    opening, record = _plan(address, ports), host.layout.etc / RECORD
    if opening is None:
        name_ports(host, ports)
        return
    if (skipped := [port for port in ports if port not in opening.ports]) and not record.exists():
        host.warn(
            f"{opening.firewall} already has rules for TCP ports {_listed(skipped)}, which were not changed: check that "
            "they allow the cluster's other hosts"
        )
    if opening.ports and host.change(f"open ports in {opening.firewall}"):
        host.write(record, "".join(f"{line}\n" for line in opening.undo), mode=0o600)
        for command in opening.commands:
            run(*command.split())
        host.progress(f"opened TCP ports {_listed(opening.ports)} in {opening.firewall}")


def warn_about_closed_ports(host: Host, address: str, ports: Sequence[int]) -> None:
    """Warn about an installed member's closed ports. They stay closed, because the administrator may rely on that."""
    try:
        opening = _plan(address, ports)
    except InstallError as error:
        host.warn(f"cannot check whether the firewall allows TCP ports {_listed(ports)}: {error}")
        return
    if opening and opening.ports:
        host.warn(
            f"{opening.firewall} has no rule for TCP ports {_listed(opening.ports)}. If other hosts cannot reach this "
            f"member, run as root: {' && '.join(opening.commands)}"
        )


def _plan(address: str, ports: Sequence[int]) -> Opening | None:
    """Plan how to open the ports that have no rule. Return None if neither ufw nor firewalld is active."""
    status = run("ufw", "status", "verbose", check=False)  # verbose: with the ports of application profiles
    if status.startswith("Status: active"):
        closed = _outside(ports, _ufw_ranges(status))
        rule = f"{','.join(map(str, closed))}/tcp"
        return Opening("ufw", closed, [f"ufw allow {rule} comment Steersman"], [f"ufw delete allow {rule}"])
    if run("firewall-cmd", "--state", check=False).strip() != "running":
        return None
    zones = dict(re.findall(r"^(\S+).*((?:\n[ \t].*)*)", run("firewall-cmd", "--list-all-zones"), re.MULTILINE))
    links = {link["name"] for link in hostfacts.interfaces() or () if link["address"] == address}
    zone = next((name for name, rules in zones.items() if links & _values(rules, "interfaces")), "")
    zone = zone or run("firewall-cmd", "--get-default-zone").strip()
    # A connection is handled by the zone of its source, or else by the zone of its interface.
    applicable = "".join(rules for name, rules in zones.items() if name == zone or _values(rules, "sources"))
    closed = _outside(ports, _firewalld_ranges(applicable))
    options = " ".join((f"--zone={zone}", *(f"--add-port={port}/tcp" for port in closed)))
    # The runtime rules come last, because a repeated run looks only at those.
    commands = [f"firewall-cmd --permanent {options}", f"firewall-cmd {options}"]
    return Opening(
        f"firewalld (zone {zone})", closed, commands, [line.replace("--add-", "--remove-") for line in commands]
    )


def name_ports(host: Host, ports: Sequence[int]) -> None:
    """Warn if a firewall denies connections by default."""
    suspects = firewall.read(("input",))
    if any(suspect.denies_by_default for suspect in suspects or ()):
        for finding in firewall.judge_control(suspects, ports):
            host.warn(str(finding))


def _ufw_ranges(status: str) -> Iterator[str]:
    """The TCP destination ports of the rules for incoming connections."""
    for destination in re.findall(r"^([^#\n]*?) (?:ALLOW|DENY|REJECT|LIMIT) IN ", status, re.MULTILINE):
        for word in destination.partition("(")[0].split():
            if re.fullmatch(r"\d+(:\d+)?(,\d+(:\d+)?)*(/tcp)?", word):
                yield from word.removesuffix("/tcp").replace(":", "-").split(",")


def _firewalld_ranges(rules: str, visited: frozenset[str] = frozenset()) -> Iterator[str]:
    """The TCP destination ports in the listing of a zone or a service, and in the services that it names."""
    yield from (port.removesuffix("/tcp") for port in _values(rules, "ports") if port.endswith("/tcp"))
    yield from re.findall(r' port port="([^"]+)" protocol="tcp"', rules)
    services = _values(rules, "services|includes").union(re.findall(r' service name="([^"]+)"', rules))
    for service in services - visited:
        yield from _firewalld_ranges(run("firewall-cmd", f"--info-service={service}"), visited | services)


def _values(listing: str, key: str) -> set[str]:
    lines = re.findall(r"^ +([\w-]+):(.*)", listing, re.MULTILINE)
    return {value for name, values in lines if name in key.split("|") for value in values.split()}


def _outside(ports: Sequence[int], ranges: Iterable[str]) -> list[int]:
    """The ports that are in none of the ranges, such as "80" and "7000-8000"."""
    bounds = [text.split("-") for text in ranges if re.fullmatch(r"\d+(-\d+)?", text)]
    return [port for port in ports if not any(int(ends[0]) <= port <= int(ends[-1]) for ends in bounds)]


def _listed(ports: Iterable[int]) -> str:
    return ", ".join(map(str, ports))
