"""Listens on the closed internet while pods on different hosts exchange a known text."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor

from steersman_lab.balancer import enter_network
from steersman_lab.topology import Host
from tests.provisioning.layouts.layout import FIRST_PORT, Layout

ALL_PROTOCOLS = 3  # ETH_P_ALL
SO_RCVBUFFORCE = 33
WORD = "made-up-password"


def _listen(layout: Layout) -> socket.socket:
    enter_network(layout.site.topology.switch)
    wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS))
    wire.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
    wire.setblocking(False)
    return wire


def is_readable(layout: Layout, client: Host, server: Host) -> bool:
    """Whether the internet's router sees the URL of a download between two hosts' pods."""
    url = f"http://{server.name}.default:{FIRST_PORT + layout.hosts.index(server)}/file?{WORD}"
    packets = []
    with ThreadPoolExecutor(1) as thread, thread.submit(_listen, layout).result() as wire:
        assert layout.failed_downloads(client, {server.name: url}) == []
        try:
            while True:
                packets.append(wire.recv(65536))
        except BlockingIOError:
            assert packets
    return any(WORD.encode() in packet for packet in packets)
