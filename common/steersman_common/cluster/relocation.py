"""Lets a member or an agent follow its host to a new address.

A server records where its configured address is: the interface and the subnet. When the host loses that address, the
server exits, and uses the address's successor when it is started again. A restart updates everything that was derived
from the address, and does not affect containers. An address that the host never had, such as a typo or a NAT gateway's,
is never replaced.

`steer cluster reconnect` tells a server where else to look for members. These addresses are only hints: the members
are authenticated as always.

The successor is the address in the old subnet, or else on the old interface. If that interface had the default route,
it can also be the address of the new default route. A private address is never replaced by a public one, nor by an IPv4
alias that the interface already had. When the configured address returns, the server uses it again.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from steersman import _interfaces
from steersman._files import open_atomically
from steersman._interfaces import HostAddress
from steersman_common.network.ipfamilies import IPV4, canonical, family_of, host_of, host_port

log = logging.getLogger("address")

RECORD_FILE, HINTS_FILE = "address.json", "control-hosts.json"  # in the server's data directory
POLL_S: Final = 1.0
SETTLE_POLLS: Final = 4  # a change must last this long, so that a replugged cable moves nothing
READ_EVERY_POLLS: Final = 20  # while the host has the address; reading a large cluster's routes takes milliseconds
WARN_AFTER_POLLS, WARN_EVERY_POLLS = 8, 60  # the first is longer than an election or a member's restart
EXIT_CODE: Final = 75  # EX_TEMPFAIL, so that every supervisor starts the server again
FIND_MEMBERS: Final = "if the control hosts have new addresses, run `steer cluster reconnect CONTROL_ADDRESS...`"
CHOOSE_ADDRESS: Final = "restore the address, or run `steer cluster reconnect --address NEW_ADDRESS`"

T = TypeVar("T")


class Record(msgspec.Struct, frozen=True):
    """The address in a server's flags, the one that the server uses, and the one that it used before.

    `aliases` are the IPv4 addresses that the same interface has had for some time. They serve other purposes, so they
    are no successors. IPv6 has none, because an old and a new prefix overlap for hours.
    """

    configured: str
    current: HostAddress
    previous: str
    aliases: frozenset[str] = frozenset()


class Location:
    """The address that a server should use now.

    Attributes:
        address: the configured address, or its replacement.
        is_lost: the host no longer has `address`, and there is no replacement.
        hints: the control hosts' addresses, from `steer cluster reconnect`.
    """

    def __init__(self, data_dir: Path, configured: str) -> None:
        self._data_dir, self.configured = data_dir, configured
        self.hints = _hints(data_dir)
        self._saved = record = _load(data_dir / RECORD_FILE, Record)
        if record and configured not in (record.configured, record.current.ip):
            record = None  # the administrator has changed the flag
        addresses = _interfaces.read()
        found = _interfaces.find(canonical(configured), addresses)
        if record and not found:
            found = _interfaces.successor(record.current, [own for own in addresses if own.ip not in record.aliases])
        self._record = record
        self.is_lost = record is not None and found is None
        self._siblings: frozenset[str] = frozenset()
        if found:
            self._siblings = frozenset(IPV4.select(own.ip for own in addresses if own.interface == found.interface))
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

    def former_addresses(self) -> set[str]:
        """Return the recorded addresses that the server no longer uses, and that the host no longer has."""
        if self._saved is None:
            return set()
        recorded = {self._saved.configured, self._saved.previous, self._saved.current.ip}
        present = {self.address, *(own.ip for own in _interfaces.read())}
        return set(map(canonical, recorded)) - set(map(canonical, present)) - {""}

    def alternatives(self, known: Sequence[str]) -> list[str]:
        """Return where else the members may be, given their last known HOST:PORT."""
        hinted = (host_port(host, member.rpartition(":")[2]) for host in self.hints for member in known)
        return [other for other in dict.fromkeys((*map(self.relocated, known), *hinted)) if other not in known]

    def move_to(self, address: HostAddress) -> None:
        last = self._record or Record(self.configured, address, self.configured, self._siblings)
        previous = last.previous if address.ip == last.current.ip else last.current.ip
        if address.interface == last.current.interface and last.current.is_uplink:
            address = msgspec.structs.replace(address, is_uplink=True)  # the route often goes before the address
        self._record, self.is_lost = Record(self.configured, address, previous, last.aliases - {address.ip}), False

    def relocated(self, endpoint: str) -> str:
        """Return HOST or HOST:PORT with the current address, if it has a former address of this host."""
        if self._record:
            for former in (self.configured, self._record.previous):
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
        latest, troubled_polls, changed_polls = self, 0, 0
        for poll in itertools.count():
            is_due = poll % READ_EVERY_POLLS == 0
            with suppress(OSError):  # a full disk is reported elsewhere
                if is_due and not changed_polls:
                    await asyncio.to_thread(latest.save)
                if is_due or changed_polls or troubled_polls or (self._record and not is_own_address(self.address)):
                    latest = await asyncio.to_thread(latest._read_again, note_aliases=is_due and not troubled_polls)
            reason = self._difference(latest)
            changed_polls = changed_polls + 1 if reason else 0
            if changed_polls >= SETTLE_POLLS:
                break
            hints = await asyncio.to_thread(_hints, self._data_dir)
            if hints not in ((), self.hints):
                reason = f"the control hosts are now at {', '.join(hints)}"
                break
            troubled_polls = troubled_polls + 1 if latest.is_lost or not is_connected() else 0
            if troubled_polls % WARN_EVERY_POLLS == WARN_AFTER_POLLS:
                self._log_repair(is_lost=latest.is_lost)
            await asyncio.sleep(POLL_S)
        log.warning("%s: exiting, to be started again", reason)
        return EXIT_CODE

    def _read_again(self, *, note_aliases: bool) -> Location:
        latest = Location(self._data_dir, self.configured)
        if note_aliases and latest._record and latest.address == self.address:
            lasting = (latest._siblings & self._siblings) - {latest.address}
            latest._record = msgspec.structs.replace(latest._record, aliases=latest._record.aliases | lasting)
        return latest

    def _log_repair(self, *, is_lost: bool) -> None:
        if is_lost:
            log.error("this host no longer has the address %s: %s", self.address, CHOOSE_ADDRESS)
        else:
            log.warning("no contact with the control plane's leader: %s on this host", FIND_MEMBERS)

    def _difference(self, latest: Location) -> str:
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


def _hints(data_dir: Path) -> tuple[str, ...]:
    return _load(data_dir / HINTS_FILE, tuple[str, ...]) or ()


def is_own_address(ip: str) -> bool:
    """Whether an address belongs to this host, in the calling thread's network namespace. Nothing is sent."""
    with suppress(OSError), socket.socket(family_of(ip).socket_family, socket.SOCK_DGRAM) as probe:
        probe.bind((ip, 0))
        return True
    return False


def _save(path: Path, content: object) -> None:
    with open_atomically(path, 0o644, durable=True) as file:  # a member must be able to read what root has written
        file.write(msgspec.json.encode(content))


def _load(path: Path, content_type: type[T]) -> T | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=content_type)
    except (OSError, msgspec.MsgspecError):
        return None
