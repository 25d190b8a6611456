"""The proxy mode `ipvs`: the kernel's load balancer chooses the endpoints for Services' cluster IPs.

IPVS sees only packets for the host, so a route makes all cluster IPs local (`plan`). nftables still handles everything
else, including node ports, load balancers and external addresses. Some kernels lack IPVS (`is_available`).

`ipvsadm` gets only the differences from the kernel's state, so connections survive a restart of the agent. A removed
TCP endpoint gets weight 0, which keeps its existing connections. `repair` deletes it when they have closed. Virtual
servers outside the Service range are left alone.
"""

from __future__ import annotations

import ipaddress
import shutil
import subprocess
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from steersman.types import EndpointSlice, Service
from steersman_common.network.serviceaddresses import is_proxied
from steersman_net.kernel.conntrack import TCP
from steersman_net.kernel.links import NetworkError
from steersman_net.kernel.ruleset import PROTOCOLS, Rules
from steersman_net.services.rules import affinity, cluster_addresses, proxied, reached_inside

KERNEL: Final = Path("/proc/net/ip_vs")
FLAGS: Final = {6: "-t", 17: "-u", 132: "--sctp-service"}


class VirtualServer(NamedTuple):
    protocol: int
    address: str
    port: int

    def __str__(self) -> str:
        return f"{FLAGS[self.protocol]} {self.address}:{self.port}"


class Endpoints(NamedTuple):
    """A virtual server's endpoints, as "address:port", and its session affinity in seconds (0: none)."""

    places: tuple[str, ...]
    seconds: int


@dataclass(frozen=True, slots=True)
class IpvsState:
    """A virtual server in the kernel. `abandoned` endpoints have weight 0 and no active connections."""

    weights: dict[str, int]
    seconds: int
    abandoned: set[str] = field(default_factory=set, compare=False)


Servers = Mapping[VirtualServer, Endpoints]


def is_available() -> bool:
    """Whether the kernel supports IPVS and ipvsadm is installed."""
    try:
        subprocess.run(["modprobe", "ip_vs"], capture_output=True, check=False)
        return KERNEL.exists() and subprocess.run(["ipvsadm", "-Sn"], capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


def servers_of(
    service: Service | None, slices: Collection[EndpointSlice], *, node_name: str, zone: str, dns_ip: str
) -> dict[VirtualServer, Endpoints]:
    """Return the virtual servers of a Service: one for each of its addresses and ports."""
    if service is None or not is_proxied(service):
        return {}
    servers: dict[VirtualServer, Endpoints] = {}
    for port in service.spec.ports:
        protocol = PROTOCOLS.get(port.protocol)
        targets = reached_inside(service, port, proxied(slices), node_name, zone)
        if protocol is None or not targets:
            continue
        endpoints = Endpoints(tuple(f"{target.address}:{target.port}" for target in targets), affinity(service))
        for address in cluster_addresses(service, dns_ip):
            servers[VirtualServer(protocol, address, port.port)] = endpoints
    return servers


def split_rules(rules: Rules, servers: Collection[VirtualServer]) -> Rules:
    """Return the rules that stay with nftables: packets for virtual servers are accepted instead of being translated."""
    server_keys = [f"{server.address} . {server.protocol} . {server.port}" for server in servers]
    replaced_chains = {rules.elements.get(("services", key), "").removeprefix("goto ") for key in server_keys}
    elements = {
        element: value
        for element, value in rules.elements.items()
        if element not in {("services", key) for key in server_keys}
    }
    chains = {name: lines for name, lines in rules.chains.items() if name not in replaced_chains}
    return Rules(chains, rules.sets, elements | {("virtual", key): "" for key in server_keys}, rules.targets)


def next_state(server: VirtualServer, current: IpvsState | None, desired: Endpoints | None) -> IpvsState | None:
    """Return the kernel's next state: the desired endpoints, plus, with weight 0, those that may still have clients."""
    weights = {}
    if current is not None and server.protocol == TCP:
        weights = {endpoint: 0 for endpoint in current.weights if endpoint not in current.abandoned}
    if desired is None:
        return IpvsState(weights, 0) if weights else None
    return IpvsState(weights | dict.fromkeys(desired.places, 1), desired.seconds)


def commands(server: VirtualServer, old: IpvsState | None, new: IpvsState | None) -> Iterator[str]:
    """Return the ipvsadm arguments that turn one state into the other."""
    if new is None:
        if old is not None:
            yield f"-D {server}"
        return
    if old is None or old.seconds != new.seconds:
        persistence = f" -p {new.seconds}" if new.seconds else ""
        yield f"{'-A' if old is None else '-E'} {server} -s rr{persistence}"
    before = old.weights if old is not None else {}
    for endpoint, weight in sorted(new.weights.items(), key=lambda item: -item[1]):
        # New ones first, so that there is always an endpoint.
        if before.get(endpoint) != weight:
            yield f"{'-e' if endpoint in before else '-a'} {server} -r {endpoint} -m -w {weight}"
    yield from (f"-d {server} -r {endpoint}" for endpoint in before if endpoint not in new.weights)


def parse(listing: str, service_cidr: str) -> dict[VirtualServer, IpvsState]:
    """Return the virtual servers in the Services' range, from the output of `ipvsadm -Ln`."""
    service_range = ipaddress.ip_network(service_cidr)
    servers: dict[VirtualServer, IpvsState] = {}
    state = IpvsState({}, 0)
    for line in listing.splitlines():
        match line.split():
            case ["->", endpoint, _, weight, active, _] if weight.isdigit():
                state.weights[endpoint] = int(weight)
                if weight == active == "0":
                    state.abandoned.add(endpoint)
            case [protocol, virtual_address, *flags]:
                state = IpvsState({}, int(flags[flags.index("persistent") + 1]) if "persistent" in flags else 0)
                address, _, port = virtual_address.rpartition(":")
                if protocol in PROTOCOLS and ipaddress.ip_address(address.strip("[]")) in service_range:
                    servers[VirtualServer(PROTOCOLS[protocol], address, int(port))] = state
    return servers


class Ipvs:
    """The desired virtual servers. Call `commit` and `repair` in a thread in the host's network namespace."""

    def __init__(self, service_cidr: str) -> None:
        self._service_cidr = service_cidr
        self._by_service: dict[str, Servers] = {}
        self._changed: set[VirtualServer] = set()
        self._applied: dict[VirtualServer, IpvsState] | None = None  # None: the kernel must be asked

    def apply(self, key: str, servers: Servers) -> None:
        """Update the virtual servers of one Service."""
        self._changed.update(self._by_service.pop(key, ()), servers)
        if servers:
            self._by_service[key] = servers

    def commit(self) -> None:
        """Write the changed virtual servers. Raises NetworkError when ipvsadm refuses; the next commit compares all."""
        if self._applied is None:
            self.repair()
        elif self._changed:
            self._write(self._applied, self._changed)

    def repair(self) -> bool:
        """Reconcile the kernel and remove abandoned endpoints; return whether there was drift. Raises NetworkError."""
        actual = _read(self._service_cidr)
        drifted = self._applied is not None and actual != self._applied
        self._write(actual, set(actual).union(*self._by_service.values()))
        return drifted

    def _write(self, actual: dict[VirtualServer, IpvsState], servers: Iterable[VirtualServer]) -> None:
        desired = {
            server: endpoints
            for service_servers in self._by_service.values()
            for server, endpoints in service_servers.items()
        }
        self._applied, self._changed = None, set()
        lines: list[str] = []
        for server in servers:
            old = actual.pop(server, None)
            new = next_state(server, old, desired.get(server))
            lines += commands(server, old, new)
            if new is not None:
                actual[server] = new
        _restore(lines)
        self._applied = actual


def remove(service_cidr: str) -> None:
    """Remove the Services' virtual servers, for a switch to another proxy mode. Raises NetworkError."""
    if KERNEL.exists() and shutil.which("ipvsadm"):
        _restore(f"-D {server}" for server in _read(service_cidr))


def _read(service_cidr: str) -> dict[VirtualServer, IpvsState]:
    return parse(_run("ipvsadm", "-Ln").stdout, service_cidr)


def _restore(lines: Iterable[str]) -> None:
    if script := "\n".join(lines):
        result = _run("ipvsadm", "-R", script=f"{script}\n")
        if result.returncode != 0:
            raise NetworkError(f"ipvsadm rejected the virtual servers: {result.stderr.strip()[:300]}")


def _run(*argv: str, script: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(argv, input=script, capture_output=True, text=True, check=False)
