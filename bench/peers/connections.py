"""Times new connections to Services on Steersman and Kubernetes, which run side by side and take turns.

The row `services` samples each system for half a second, minutes apart. A handshake's time varies more between such
samples than between the systems.

The published figure is from 194 turns of 200 handshakes each, with the servers paused, and with CPU priority on a busy
machine.
"""

from __future__ import annotations

import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Final

from bench.harness import Figure, at_most, show
from bench.peers import images
from bench.peers.host import booted
from bench.peers.main import prepare_environment
from bench.peers.rows.network import connect_us, many_services
from bench.peers.rows.row import FULL, Size, deployed
from bench.peers.systems.kubernetes import Kubernetes
from bench.peers.systems.ours import Steersman

TURNS: Final = 80


def run(size: Size = FULL) -> list[Figure]:
    prepare_environment(())
    with tempfile.TemporaryDirectory(prefix="steersman-peers-") as directory, ExitStack() as stack:
        clients = []
        for kind in (Kubernetes, Steersman):
            host = stack.enter_context(booted(Path(directory, kind.name)))
            stack.enter_context(images.registry(host, Path(directory, f"registry-{kind.name}"), 0))
            system = kind(host)
            system.start()
            stack.enter_context(deployed(system, 2))
            clients.append(many_services(system, size)[1:])
        turns = [[connect_us(*client) for client in clients] for _ in range(TURNS)]
    theirs, ours = map(median, zip(*turns, strict=True))
    return [at_most("new connection to a Service", ours, "µs", 1, beside="Kubernetes", beside_value=theirs)]


if __name__ == "__main__":
    show(run(), as_json=False)
