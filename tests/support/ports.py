"""Ports for servers that tests start."""

from __future__ import annotations

import random
import socket
from pathlib import Path

FIRST = 10_000
_DICE = random.SystemRandom()


def free_ports(count: int) -> list[int]:
    """Different ports of 127.0.0.1 on which nobody listens, and which no test is given again while this process lives.

    They lie below those that the kernel gives to outgoing connections: such a one could take a port before its server
    starts, or while it is started again.
    """
    return [free_run(1) for _ in range(count)]


def free_run(length: int) -> int:
    """The first of so many such ports in a row."""
    end = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    while True:
        first = _DICE.randrange(FIRST, end - length)
        if all(_take(port) for port in range(first, first + length)):
            return first


def _take(port: int) -> bool:
    """Mark a port as given, for all processes of this machine; answers whether it was free."""
    mark = socket.socket(socket.AF_UNIX)
    with socket.socket() as probe:
        try:
            mark.bind(f"\0steersman-test-port-{port}")
            probe.bind(("127.0.0.1", port))
        except OSError:
            mark.close()
            return False
    mark.detach()  # the mark goes when this process ends
    return True
