"""The names that a lab's DNS server answers itself. All others are forwarded to the machine's nameservers."""

from __future__ import annotations

import ipaddress
from pathlib import Path

from steersman_lab.topology import LAB_REGISTRY, MACHINE_ADDRESS, MACHINE_NAME, SEGMENT, UPLINK_NETWORK
from steersman_net.dns.entries import Client
from steersman_net.dns.records import NO_SUCH_NAME, NO_SUCH_RECORD, OUTSIDE, A, Answer, Record, Zone


class MachineZone(Zone):
    """The name of the machine, and the entries of its /etc/hosts that a lab can reach."""

    def __init__(self) -> None:
        super().__init__(MACHINE_NAME.partition(".")[2], str(UPLINK_NETWORK), [str(SEGMENT)])
        self._addresses = {MACHINE_NAME: MACHINE_ADDRESS}
        self._hosts_version = 0

    def load_hosts(self, path: Path) -> None:
        """Read a hosts file, if it has changed."""
        try:
            version = path.stat().st_mtime_ns
            if version == self._hosts_version:
                return
            text = path.read_text(errors="replace")
        except OSError:
            return
        self._hosts_version = version
        self._addresses = reachable_hosts(text) | {MACHINE_NAME: MACHINE_ADDRESS}
        self.serial += 1

    def answer(self, name: str, kind: int, client: Client | None = None) -> Answer:  # noqa: ARG002
        if name in self._addresses:
            return Answer(records=(Record(name, A, self._addresses[name]),)) if kind == A else NO_SUCH_RECORD
        if name == LAB_REGISTRY or name.endswith(f".{self.domain}"):
            return NO_SUCH_NAME
        return OUTSIDE


def reachable_hosts(text: str) -> dict[str, str]:
    """The IPv4 address of each name in a hosts file, without loopback and link-local ones. The first entry counts."""
    addresses: dict[str, str] = {}
    for line in text.splitlines():
        first, *names = line.partition("#")[0].split() or [""]
        try:
            address = ipaddress.IPv4Address(first)
        except ValueError:
            continue
        if not (address.is_loopback or address.is_link_local or address.is_unspecified):
            for name in names:
                addresses.setdefault(name.lower().removesuffix("."), first)
    return addresses
