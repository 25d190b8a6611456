"""Records what the containers report about themselves, without the help of the cluster.

Each container keeps a connection to the lab's switch, which no cut affects. The connection closes when the container
ends, even by SIGKILL. The ledger needs no disk, so it also works while a node's disk is stalled.
"""

from __future__ import annotations

import selectors
import socket
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from math import inf

from steersman_lab.balancer import enter_network
from steersman_lab.topology import SWITCH_ADDRESS, Topology
from tests.e2e.silences.applications import LEDGER_PORT, SERVERS
from tests.e2e.silences.verdict import Run


@dataclass(slots=True)
class _Container:
    connection: socket.socket
    unread: str = ""
    run: Run | None = None
    is_waiting: bool = True


class Ledger:
    """The runs of all containers. It also tells servers when to serve, and Jobs when to complete."""

    def __init__(self) -> None:
        self.servers_start_slowly = False  # only during faults, which saves time between them
        self.jobs_may_complete = False
        self._containers: list[_Container] = []

    def runs(self, since: float = inf) -> list[Run]:
        """Return copies of the runs that had not ended at that time. By default, these are the current runs."""
        runs = [container.run for container in self._containers]
        return [replace(run) for run in runs if run and run.ended >= since]

    def record_power_loss(self, node: str, since: float) -> None:
        """End the runs on a node that lost power between that time and now."""
        for container in self._containers:
            if (run := container.run) and run.node == node and run.ended >= since:
                run.lost_power = True
                run.ended = min(run.ended, time.time())

    def serve(self, topology: Topology, stop: threading.Event) -> None:
        """Serve until stopped. This moves the calling thread into the switch's network namespace."""
        enter_network(topology.switch)
        with socket.create_server((SWITCH_ADDRESS, LEDGER_PORT)) as listener, selectors.DefaultSelector() as selector:
            selector.register(listener, selectors.EVENT_READ)
            while not stop.is_set():
                for key, _ in selector.select(0.2):
                    if key.fileobj is listener:
                        container = _Container(listener.accept()[0])
                        self._containers.append(container)
                        selector.register(container.connection, selectors.EVENT_READ, container)
                    elif not self._read(key.data):
                        selector.unregister(key.fileobj)
                        key.data.connection.close()
                self._release_waiting()
        for container in self._containers:
            container.connection.close()

    def _read(self, container: _Container) -> bool:
        """Record a container's new lines, and return whether it still runs."""
        received = b""
        with suppress(OSError):
            received = container.connection.recv(4096)
        *lines, container.unread = (container.unread + received.decode()).split("\n")
        for line in lines:
            if line in ("serving", "stopping", "completed"):
                if container.run:
                    setattr(container.run, line, min(time.time(), getattr(container.run, line)))
            elif container.run is None:
                app, pod, node, address = line.split()
                container.run = Run(app, pod, node, address, time.time())
        if not received and container.run:
            container.run.ended = min(container.run.ended, time.time())
        return bool(received)

    def _release_waiting(self) -> None:
        for container in self._containers:
            if container.is_waiting and container.run and self._may_continue(container.run):
                container.is_waiting = False
                with suppress(OSError):
                    container.connection.send(b"\n")

    def _may_continue(self, run: Run) -> bool:
        if run.app not in SERVERS:
            return self.jobs_may_complete
        return not self.servers_start_slowly or time.time() >= run.started + SERVERS[run.app].start_s
