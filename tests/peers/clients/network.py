"""The network between the programs and the servers. All of it is inside the namespace of an offline lab's switch."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from bench.peers.host import network_of
from steersman_lab import balancer, network
from steersman_lab.topology import REST_PORT
from tests.check.machine import ENDS_WITH_PARENT
from tests.differential.engine.client import Cluster, Response
from tests.e2e.raised import Lab, eventually
from tests.peers.clients.programs import Program


class Balancer:
    """A second balancer for the lab. It listens inside the switch, at the address in the lab's kubeconfig."""

    def __init__(self, lab: Lab, routes_file: Path) -> None:
        self._lab = lab
        self._routes_file = routes_file
        self._address = f"127.0.0.1:{lab.topology.rest_port}"
        self._route_to(lab.members)
        self._process = self._start()

    def _route_to(self, members: Iterable[str]) -> None:
        backends = [self._lab.topology.host(member).at(REST_PORT) for member in members]
        balancer.write_routes(self._routes_file, {self._address: backends})

    def _start(self) -> subprocess.Popen[bytes]:
        command = (sys.executable, "-m", "steersman_lab.balancer", self._lab.topology.switch, str(self._routes_file))
        process = subprocess.Popen([*ENDS_WITH_PARENT, *self._lab.switch_argv(*command)])
        eventually(lambda: self._lab.from_switch("ss", "-Hltn", "src", self._address).stdout, "the balancer listens")
        return process

    @contextmanager
    def pinned(self, member: str) -> Iterator[None]:
        """Close all connections, and send new ones to one member. Those stay there afterwards."""
        self.close()
        self._route_to([member])
        self._process = self._start()
        try:
            yield
        finally:
            self._route_to(self._lab.members)

    def network(self) -> AbstractContextManager[None]:
        """Move this thread into the switch. Processes that it starts meanwhile stay there."""
        return network_of(Path(f"/proc/{self._process.pid}"))

    def close(self) -> None:
        self._process.kill()
        self._process.wait()


class ClusterInSwitch(Cluster):
    """A client for a server that listens inside the switch."""

    def __init__(self, kubeconfig: Path, switch: Balancer) -> None:
        super().__init__(kubeconfig)
        self._switch = switch

    def request(self, *arguments: Any, **options: Any) -> Response:
        with self._switch.network():
            return super().request(*arguments, **options)


@contextmanager
def dropped_connections(lab: Lab, programs: Iterable[Program]) -> Iterator[None]:
    """Drop all packets of the programs' current connections, as after a virtual IP has moved. New connections work."""
    sockets = lab.from_switch("ss", "-Htnp", "state", "established").stdout
    ports = []
    for program in programs:
        own_ports = re.findall(rf"^\d+ +\d+ +\S+:(\d+) .*pid={program.pid},", sockets, re.MULTILINE)
        assert own_ports, f"a program has no connection. {program.errors()}"
        ports += own_ports
    rules = f"""
        table inet dropped {{
            set ports {{ type inet_service; elements = {{ {", ".join(ports)} }} }}
            chain input {{
                type filter hook input priority 0;
                iif lo tcp sport @ports drop
                iif lo tcp dport @ports drop
            }}
        }}
    """
    network.nft(lab.topology.switch, rules)
    try:
        yield
    finally:
        network.nft(lab.topology.switch, "delete table inet dropped")
