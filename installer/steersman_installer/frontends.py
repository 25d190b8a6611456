"""The commands of ufw and firewalld that open a member's ports, each with the command that closes them again."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from steersman import _interfaces
from steersman_common.network.ipfamilies import PRIVATE_RANGES, family_of
from steersman_installer import hostfacts
from steersman_installer.host import run
from steersman_installer.overlaps import LOCAL_BRIDGE
from steersman_net.firewall import listings
from steersman_net.firewall.listings import PortRule
from steersman_node.checks.firewall import firewalld_admission, ufw_admission

POD_INTERFACES: Final = f"{_interfaces.OWN_PREFIX}+"  # iptables' wildcard


class Rule(NamedTuple):
    """Two shell commands."""

    add: str
    remove: str


def interface_of(address: str) -> str:
    """Return the interface at which packets for an address arrive, or "" if a routing daemon decides that."""
    name = next((link["name"] for link in hostfacts.interfaces() or () if link["address"] == address), "")
    if name in ("", "lo"):
        return ""
    links = json.loads(run("ip", "-json", "-details", "link", "show", "dev", name, check=False) or "[]")
    return "" if any(link.get("linkinfo", {}).get("info_kind") == "dummy" for link in links) else name


@dataclass(frozen=True, slots=True)
class Ufw:
    """An active ufw. `address` is this host's address in the cluster."""

    address: str
    status: str
    name: str = "ufw"

    def rules(self) -> list[PortRule]:
        return list(listings.ufw_rules(self.status))

    def for_everyone(self, ports: Sequence[int]) -> list[Rule]:
        return [self._rule(f"{_joined(ports)}/tcp")]

    def for_private_sources(self, ports: Sequence[int]) -> list[Rule]:
        interface = interface_of(self.address)
        on_interface = f"in on {interface} " if interface else ""
        sources = [f"{on_interface}from {cidr}" for cidr in family_of(self.address).select(PRIVATE_RANGES)]
        sources.append(f"in on {POD_INTERFACES}")
        return [self._rule(f"{source} to any port {_joined(ports)} proto tcp") for source in sources]

    def admit_command(self, ports: Sequence[int]) -> str:
        return ufw_admission(ports)

    @staticmethod
    def _rule(text: str) -> Rule:
        words = shlex.join(text.split())
        return Rule(f"ufw allow {words} comment Steersman", f"ufw delete allow {words}")


@dataclass(frozen=True, slots=True)
class Firewalld:
    """A running firewalld. `zones` has the listing of each zone."""

    address: str
    zones: dict[str, str]
    default_zone: str

    @property
    def name(self) -> str:
        return f"firewalld (zone {self._zone})"

    @property
    def _zone(self) -> str:
        links = hostfacts.interfaces() or ()
        return self._zone_of(next((link["name"] for link in links if link["address"] == self.address), ""))

    def _zone_of(self, interface: str) -> str:
        zones = (name for name, listing in self.zones.items() if interface in listings.values(listing, "interfaces"))
        return next(zones, self.default_zone)

    def rules(self) -> list[PortRule]:
        # A connection is handled by the zone of its source, or else by the zone of its interface.
        zone = self._zone
        applicable = "".join(
            listing for name, listing in self.zones.items() if name == zone or listings.values(listing, "sources")
        )
        return list(listings.firewalld_rules(applicable, lambda name: run("firewall-cmd", f"--info-service={name}")))

    def for_everyone(self, ports: Sequence[int]) -> list[Rule]:
        return self._rules([f"--add-port={port}/tcp" for port in ports])

    def for_private_sources(self, ports: Sequence[int]) -> list[Rule]:
        family, destination = family_of(self.address), self._destination()
        rules = []
        for cidr in family.select(PRIVATE_RANGES):
            start = f'rule family="{family.name.lower()}" source address="{cidr}"{destination}'
            rules += self._rules(
                [f'--add-rich-rule={start} port port="{port}" protocol="tcp" accept' for port in ports]
            )
        return rules

    def _destination(self) -> str:
        """A rich rule cannot name an interface. If the zone has several, the interface's subnet stands for it."""
        addresses = _interfaces.read()
        own = _interfaces.find(self.address, addresses)
        if own is None:
            return ""
        others = {other.interface for other in addresses if other.is_stable and not LOCAL_BRIDGE.match(other.interface)}
        is_shared = self._zone in map(self._zone_of, others - {own.interface})
        return f' destination address="{own.network}"' if is_shared else ""

    def admit_command(self, ports: Sequence[int]) -> str:
        return firewalld_admission(ports, family_of(self.address), self._zone)

    def _rules(self, options: Sequence[str]) -> list[Rule]:
        words = shlex.join((f"--zone={self._zone}", *options))
        commands = (f"firewall-cmd --permanent {words}", f"firewall-cmd {words}")
        return [Rule(command, command.replace("--add-", "--remove-")) for command in commands]


Frontend = Ufw | Firewalld


def active(address: str) -> Frontend | None:
    """Return ufw or firewalld, if one of them is active. Raises InstallError."""
    status = run("ufw", "status", "verbose", check=False)  # verbose: with the ports of application profiles
    if status.startswith(listings.UFW_ACTIVE):
        return Ufw(address, status)
    if run("firewall-cmd", "--state", check=False).strip() != "running":
        return None
    zones = listings.firewalld_zones(run("firewall-cmd", "--list-all-zones"))
    return Firewalld(address, zones, run("firewall-cmd", "--get-default-zone").strip())


def parse_removal(command: str) -> list[PortRule]:
    """Return the rules that a `Rule.remove` of this or an earlier release removes."""
    for_everyone = re.findall(r"(?:allow |--remove-port=)([\d,]+)/tcp", command)
    for_private_sources = re.findall(r'(?:any port |port port=")([\d,]+)', command)
    return [
        *(PortRule(port, admits_everyone=True) for ports in for_everyone for port in ports.split(",")),
        *(PortRule(port) for ports in for_private_sources for port in ports.split(",")),
    ]


def _joined(ports: Sequence[int]) -> str:
    return ",".join(map(str, ports))
