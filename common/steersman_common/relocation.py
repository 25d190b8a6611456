"""Lets a member or an agent follow its host to a new address.

A server records where its configured address is: the interface and the subnet. When the host loses that address, the
server exits, and uses the address's successor when it is started again. A restart updates everything that was derived
from the address, and does not affect containers. An address that the host never had, such as a typo or a NAT gateway's,
is never replaced.

`steer cluster reconnect` tells a server where else to look for members. These addresses are only hints: the members
are authenticated as always.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from steersman import _interfaces
from steersman._files import open_atomically
from steersman._interfaces import HostAddress
from steersman_common.ipfamilies import canonical, family_of, host_of, host_port

log = logging.getLogger("address")

RECORD_FILE, HINTS_FILE = "address.json", "control-hosts.json"  # in the server's data directory
POLL_S: Final = 1.0
WARN_AFTER_POLLS, WARN_EVERY_POLLS = 8, 60  # the first is longer than an election or a member's restart
EXIT_CODE: Final = 75  # EX_TEMPFAIL, so that every supervisor starts the server again
FIND_MEMBERS: Final = "if the control hosts have new addresses, run `sudo steer cluster reconnect CONTROL_ADDRESS...`"
CHOOSE_ADDRESS: Final = "restore the address, or run `sudo steer cluster reconnect --address NEW_ADDRESS`"

T = TypeVar("T")


class Record(msgspec.Struct, frozen=True):
    """The address in a server's flags, the one that the server uses, and the one that it used before."""

    configured: str
    current: HostAddress
    previous: str


class Location:
    """The address that a server should use now.

    Attributes:
        address: the configured address, or its replacement.
        is_lost: the host no longer has `address`, and there is no replacement.
        hints: the control hosts' addresses, from `steer cluster reconnect`.
    """

    def __init__(self, data_dir: Path, configured: str) -> None:
        self._data_dir, self.configured = data_dir, configured
        self.hints = _load(data_dir / HINTS_FILE, tuple[str, ...]) or ()
        self._saved = record = _load(data_dir / RECORD_FILE, Record)
        if record and configured not in (record.configured, record.current.ip):
            record = None  # the administrator has changed the flag
        addresses = _interfaces.read()
        found = _interfaces.find(canonical(configured), addresses)
        if record and not found:
            found = _interfaces.successor(record.current, addresses)
        self._record = record
        self.is_lost = record is not None and found is None
        if found:
            self.move_to(found)

    @property
    def address(self) -> str:
        return self._record.current.ip if self._record else self.configured

    @property
    def is_missing(self) -> bool:
        """Whether `address` is an IP address that this host does not have, even if it never had it."""
        ip = canonical(self.address)
        is_special = not ip or ip_address(ip).is_loopback or ip_address(ip).is_unspecified
        return not is_special and _interfaces.find(ip, _interfaces.read()) is None

    def alternatives(self, known: Sequence[str]) -> list[str]:
        """Return where else the members may be, given their last known HOST:PORT."""
        hinted = (host_port(host, member.rpartition(":")[2]) for host in self.hints for member in known)
        return [other for other in dict.fromkeys((*map(self.relocated, known), *hinted)) if other not in known]

    def move_to(self, address: HostAddress) -> None:
        last = self._record or Record(self.configured, address, self.configured)
        previous = last.previous if address.ip == last.current.ip else last.current.ip
        if address.interface == last.current.interface and last.current.is_uplink:
            address = msgspec.structs.replace(address, is_uplink=True)  # the route often goes before the address
        self._record, self.is_lost = Record(self.configured, address, previous), False

    def relocated(self, endpoint: str) -> str:
        """Return HOST or HOST:PORT with the current address, if it has a former address of this host."""
        for former in (self.configured, self._record.previous) if self._record else ():
            endpoint = _interfaces.with_host(endpoint, former, self.address)
        return endpoint

    def save(self) -> None:
        """Write the record if it has changed. Raises OSError."""
        if self._record not in (None, self._saved):
            _save(self._data_dir / RECORD_FILE, self._record)

    async def wait_for_change(self, is_connected: Callable[[], bool]) -> int:
        """Return an exit code when the server must restart. Until then, log how to repair a lost address or contact."""
        if self.address != self.configured:
            log.info("using the address %s, because this host no longer has %s", self.address, self.configured)
        latest, troubled_polls = self, 0
        while True:
            with suppress(OSError):  # a full disk is reported elsewhere
                latest.save()
            await asyncio.sleep(POLL_S)
            with suppress(OSError):
                latest = Location(self._data_dir, self.configured)
            if reason := self._difference(latest):
                log.warning("%s: exiting, to be started again", reason)
                return EXIT_CODE
            troubled_polls = troubled_polls + 1 if latest.is_lost or not is_connected() else 0
            if troubled_polls % WARN_EVERY_POLLS != WARN_AFTER_POLLS:
                continue
            if latest.is_lost:
                log.error("this host no longer has the address %s: %s", self.address, CHOOSE_ADDRESS)
            else:
                log.warning("no contact with the control plane's leader: %s on this host", FIND_MEMBERS)

    def _difference(self, latest: Location) -> str:
        if latest.hints and latest.hints != self.hints:
            return f"the control hosts are now at {', '.join(latest.hints)}"
        if latest._record is None:  # nothing could be saved, or read
            return ""
        if latest.address != self.address:
            return f"this host's address has changed from {self.address} to {latest.address}"
        if self._record and self._record.current.interface != latest._record.current.interface:
            return f"the address {self.address} has moved to the interface {latest._record.current.interface}"
        return ""


def member_host(raft_listen: str, advertise_grpc: str) -> str:
    """Return the address that a member with these flags follows."""
    host = host_of(raft_listen)
    return host_of(advertise_grpc) or host if host in ("", family_of(host).unspecified) else host


def save_hints(data_dir: Path, hosts: Sequence[str]) -> None:
    """Tell the server with this data directory where the control hosts are. Raises OSError."""
    _save(data_dir / HINTS_FILE, hosts)


def _save(path: Path, content: object) -> None:
    with open_atomically(path, 0o644, durable=True) as file:  # a member must be able to read what root has written
        file.write(msgspec.json.encode(content))


def _load(path: Path, content_type: type[T]) -> T | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=content_type)
    except (OSError, msgspec.MsgspecError):
        return None
