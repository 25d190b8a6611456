"""Claims load balancer addresses that no other host has, and announces them with ARP.

The control plane names one node for each address. That node asks the network first (an ARP probe, RFC 5227): while
another host still answers, it waits. So an address moves without ever being in two places, and stays on a working host
that only the control plane has lost contact with. The host then has the address, on the bridge of its pods; the kernel
answers for it, also while no agent runs. Gratuitous announcements point the neighbours at this host at once.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import socket
import struct
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress

from steersman_common.cancellation import cancel_and_wait

log = logging.getLogger(__name__)

ETH_P_ARP = 0x0806
REQUEST, REPLY = 1, 2
PROBES, PROBE_S = 2, 0.1  # a host of the same segment answers within a millisecond; the second is for a lost frame
CONFLICT_RETRY_S = 0.3  # the delay before probing again for an address that another host still has
REPEATS_S = (0.0, 0.2, 1.0, 2.0)  # announcements may be lost, or come before a switch has learnt the port
BROADCAST, ZERO_MAC = b"\xff" * 6, b"\0" * 6

AssignAddress = Callable[[str], Awaitable[None]]


def message(operation: int, mac: bytes, sender: str, target: str) -> bytes:
    """Return a broadcast Ethernet frame with an ARP message."""
    ethernet = BROADCAST + mac + struct.pack(">H", ETH_P_ARP)
    header = struct.pack(">HHBBH", 1, 0x0800, 6, 4, operation)
    return ethernet + header + mac + socket.inet_aton(sender) + ZERO_MAC + socket.inet_aton(target)


def holder(frame: bytes) -> tuple[str, bytes]:
    """Return the address that an ARP message claims, and the claimant's MAC; "" for any other message."""
    if len(frame) < 42 or frame[12:20] != struct.pack(">HHHBB", ETH_P_ARP, 1, 0x0800, 6, 4):
        return "", b""
    return socket.inet_ntoa(frame[28:32]), frame[22:28]


class Announcements:
    """Claims and releases addresses, on the event loop.

    Args:
        take: assigns an address to this host.
        release: removes an address from this host.
    """

    def __init__(self, take: AssignAddress, release: AssignAddress) -> None:
        self.claimed: set[str] = set()
        self._take = take
        self._release = release
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._socket: socket.socket | None = None
        self._mac = b""
        self._answered: set[str] = set()

    def open(self, channel: socket.socket, addresses: Collection[str]) -> None:
        """Start listening on a socket from `open_socket`. `addresses` were assigned by an earlier run."""
        self._socket, self._mac = channel, channel.getsockname()[4]
        self.claimed = set(addresses)
        asyncio.get_running_loop().add_reader(channel, self._read, channel)

    async def follow(self, desired: Collection[str]) -> None:
        """Claim these addresses as soon as they are free, and release all others."""
        for address in [address for address in (*self._tasks, *self.claimed) if address not in desired]:
            if task := self._tasks.pop(address, None):
                await cancel_and_wait(task)
            if address in self.claimed:
                self.claimed.discard(address)
                await self._release(address)
                log.info("stopped announcing address %s", address)
        for address in desired:
            if address not in self._tasks:
                self._tasks[address] = asyncio.create_task(self._claim(address), name=f"announce {address}")

    async def _claim(self, address: str) -> None:
        wait_logged = False
        while address not in self.claimed:
            if await self._is_taken(address):
                if not wait_logged:
                    log.info("address %s is still announced by another host, waiting", address)
                wait_logged = True
                await asyncio.sleep(CONFLICT_RETRY_S)
                continue
            self.claimed.add(address)  # recorded first, so that a concurrent check of the links completes it
            try:
                await self._take(address)
            except Exception:
                log.exception("cannot assign address %s to this host, will retry", address)
                self.claimed.discard(address)
                await asyncio.sleep(CONFLICT_RETRY_S)
                continue
            log.info("announcing address %s from this host", address)
        for pause in REPEATS_S:
            await asyncio.sleep(pause)
            self._send(message(REQUEST, self._mac, address, address))
            self._send(message(REPLY, self._mac, address, address))

    async def _is_taken(self, address: str) -> bool:
        self._answered.discard(address)
        for _ in range(PROBES):
            self._send(message(REQUEST, self._mac, "0.0.0.0", address))
            await asyncio.sleep(PROBE_S)
            if address in self._answered:
                return True
        return False

    def _send(self, frame: bytes) -> None:
        if self._socket is not None:
            try:
                self._socket.send(frame)
            except OSError as error:
                log.warning("cannot send an ARP packet: %s", error.strerror)

    def _read(self, channel: socket.socket) -> None:
        with suppress(BlockingIOError):
            while True:
                try:
                    address, mac = holder(channel.recv(2048))
                except OSError as error:
                    if error.errno == errno.ENETDOWN:
                        return
                    raise
                if address in self._tasks and mac != self._mac:
                    self._answered.add(address)

    async def close(self) -> None:
        """Stop announcing; the addresses stay."""
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)
        self._tasks.clear()
        if self._socket is not None:
            asyncio.get_running_loop().remove_reader(self._socket)
            self._socket.close()
            self._socket = None


def open_socket(interface: str) -> socket.socket:
    """Open an ARP socket on an interface, in the calling thread's network namespace. Raises OSError."""
    channel = socket.socket(
        socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK, socket.htons(ETH_P_ARP)
    )
    try:
        channel.bind((interface, ETH_P_ARP))
    except OSError:
        channel.close()
        raise
    return channel
