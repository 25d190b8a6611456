"""Claims load balancer addresses that no other host has, and announces them to the neighbours.

The control plane assigns each address to one node. That node first probes with ARP or NDP, and waits while another host
still answers. An address is therefore never on two hosts, and it stays on a working host that has only lost contact
with the control plane. The node then adds the address to its pod bridge, where the kernel answers for it even while no
agent runs. Gratuitous announcements point the neighbours at this host at once. They are repeated when the interface
is recreated, comes up again or changes its MAC address.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress

from steersman_common.process.cancellation import cancel_all, cancel_and_wait
from steersman_net.plan import Uplink
from steersman_net.services.neighbours import Segment

log = logging.getLogger(__name__)

PROBES, PROBE_S = 2, 0.1  # a host on the segment answers within a millisecond; the second probe covers a lost frame
CONFLICT_RETRY_S = 0.3  # the delay before probing again for an address that another host still has
REPEATS_S = (0.0, 0.2, 1.0, 2.0)  # announcements may be lost, or come before a switch has learnt the port

AssignAddress = Callable[[str], Awaitable[None]]


class Announcements:
    """Claims and releases addresses, on the event loop.

    Args:
        take: assigns an address to this host.
        release: removes an address from this host.
        open_segment: opens a socket on an interface.
    """

    def __init__(
        self, take: AssignAddress, release: AssignAddress, open_segment: Callable[[Uplink], Awaitable[Segment]]
    ) -> None:
        self.claimed: set[str] = set()
        self.uplinks: Mapping[str, Uplink] = {}  # where each desired address is announced
        self._take = take
        self._release = release
        self._open_segment = open_segment
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._segments: dict[Uplink, Segment] = {}
        self._answered: set[str] = set()

    async def follow(self, desired: Mapping[str, Uplink]) -> None:
        """Claim these addresses as soon as they are free, and release all others. Calls must not overlap."""
        for address in [address for address in self._tasks if desired.get(address) != self.uplinks[address]]:
            await cancel_and_wait(self._tasks.pop(address))
        for address in self.claimed - desired.keys():
            self.claimed.discard(address)
            await self._release(address)
            log.info("stopped announcing address %s", address)
        self.uplinks = desired
        self._close_segments(self._segments.keys() - desired.values())
        for address, uplink in desired.items():
            if address in self._tasks or not uplink.is_up:
                continue
            if uplink not in self._segments:
                try:
                    segment = self._segments[uplink] = await self._open_segment(uplink)
                except OSError as error:
                    log.warning("cannot announce address %s on %s, will retry: %s", address, uplink.name, error)
                    continue
                asyncio.get_running_loop().add_reader(segment.channel, self._read, segment)
            self._tasks[address] = asyncio.create_task(self._claim(address, uplink), name=f"announce {address}")

    async def _claim(self, address: str, uplink: Uplink) -> None:
        """Probe even for an address that this host has: another host may have taken over while the link was down."""
        segment, wait_logged = self._segments[uplink], False
        while True:
            if await self._is_taken(address, segment):
                if not wait_logged:
                    log.info("address %s is still announced by another host, waiting", address)
                wait_logged = True
            else:
                self.claimed.add(address)  # recorded first, so that a concurrent check of the links completes it
                try:
                    await self._take(address)
                    break
                except Exception:
                    log.exception("cannot assign address %s to this host, will retry", address)
                    self.claimed.discard(address)
            await asyncio.sleep(CONFLICT_RETRY_S)
        log.info("announcing address %s from this host, on %s", address, uplink.name)
        for pause in REPEATS_S:
            await asyncio.sleep(pause)
            _send(segment.announce, address)

    async def _is_taken(self, address: str, segment: Segment) -> bool:
        self._answered.discard(address)
        for _ in range(PROBES):
            _send(segment.probe, address)
            await asyncio.sleep(PROBE_S)
            if address in self._answered:
                return True
        return False

    def _read(self, segment: Segment) -> None:
        with suppress(BlockingIOError):
            while True:
                try:
                    address = segment.receive()
                except OSError as error:
                    if error.errno == errno.ENETDOWN:
                        return
                    raise
                if address in self._tasks:
                    self._answered.add(address)

    async def close(self) -> None:
        """Stop announcing; the addresses stay."""
        await cancel_all(*self._tasks.values())
        self._tasks.clear()
        self.uplinks = {}
        self._close_segments(list(self._segments))

    def _close_segments(self, uplinks: Collection[Uplink]) -> None:
        for segment in map(self._segments.pop, uplinks):
            asyncio.get_running_loop().remove_reader(segment.channel)
            segment.channel.close()


def _send(send: Callable[[str], None], address: str) -> None:
    try:
        send(address)
    except OSError as error:
        log.warning("cannot probe for or announce address %s: %s", address, error.strerror)
