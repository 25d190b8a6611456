"""Fixtures that run a module on dual-stack and on IPv6-only hosts."""

from __future__ import annotations

import socket
import struct
from typing import Any

import pytest

CLIENT, SERVICE, BALANCER = "fd00:77::9", "fd00:10:96::7", "fd00:77::200"


@pytest.fixture(params=["dual", "ipv6"])
def ip_family(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def client(world: Any) -> str:
    """The namespace of a machine beside the hosts."""
    world.ip("addr", "add", f"{CLIENT}/64", "dev", "sw0", "nodad", netns=world.switch)
    return world.switch


def advertise_router(interface: str = "sw0") -> None:
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as router:
        link = socket.if_nametoindex(interface)
        router.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        router.bind(("fe80::9", 0, 0, link))
        router.sendto(struct.pack(">BBHBBHII", 134, 0, 0, 64, 0, 1800, 0, 0), ("ff02::1", 0, 0, link))
