"""Benchmarks DNS and Services from inside a replica's network namespace."""

from __future__ import annotations

import json
import socket
import struct
from pathlib import Path
from statistics import median
from typing import Final

import uvloop

from bench.harness import CLOCK
from bench.peers.host import BenchError, network_of
from bench.peers.rows.row import Measure, Row, Size, deployed
from bench.peers.systems.kubernetes_api import KubernetesApi, service
from bench.peers.systems.system import System
from bench.servers import request_of, run_load

OUTSTANDING_QUERIES: Final = 16
REPLY_TIMEOUT_S: Final = 5.0
CONNECTIONS_PER_ROUND: Final = 200
SERVICES: Final = "/api/v1/namespaces/default/services"
SLICES: Final = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"


def _query_rate(nameserver: str, name: str, count: int) -> float:
    """Return the A queries per second. Raises BenchError if a reply has no address, and OSError if a reply is lost."""
    labels = b"".join(bytes((len(label),)) + label.encode() for label in name.split("."))
    after_id = struct.pack("!5H", 0x0100, 1, 0, 0, 0) + labels + struct.pack("!B2H", 0, 1, 1)
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(REPLY_TIMEOUT_S)
        client.connect((nameserver, 53))
        began = CLOCK.monotonic()
        for number in range(count + OUTSTANDING_QUERIES):
            if number >= OUTSTANDING_QUERIES:
                _, flags, _, answers = struct.unpack_from("!4H", client.recv(512))
                if flags & 0xF or not answers:
                    raise BenchError(f"{nameserver} has no address for {name}")
            if number < count:
                client.send((number % 65536).to_bytes(2, "big") + after_id)
        return count / (CLOCK.monotonic() - began)


def _dns(system: System, size: Size) -> tuple[float, ...]:
    with deployed(system, 1):
        name, (replica,) = system.dns_name(), system.replicas()
        nameserver = (replica / "root/etc/resolv.conf").read_text().partition("nameserver")[2].split()[0]
        with network_of(replica):
            system.host.wait_for(lambda: _query_rate(nameserver, name, OUTSTANDING_QUERIES), f"{name} resolves")
            return (median(_query_rate(nameserver, name, size.dns_queries) for _ in range(size.rounds)),)


def _connect_s(address: str) -> float:
    """How long a TCP handshake takes. The request that follows shows that the workload has answered it."""
    with socket.socket() as client:
        client.settimeout(1.0)  # a lost SYN is not sent again earlier
        began = CLOCK.monotonic()
        client.connect((address, 80))
        duration = CLOCK.monotonic() - began
        client.settimeout(REPLY_TIMEOUT_S)
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        if not client.recv(4096).startswith(b"HTTP/"):
            raise BenchError(f"{address} did not answer a request")
        return duration


def _create_services(system: KubernetesApi, count: int, backend: str) -> None:
    """Create Services that each have an EndpointSlice with the same one pod."""

    def slice_request(number: int) -> bytes:
        document = {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": f"many-{number}", "labels": {"kubernetes.io/service-name": f"many-{number}"}},
            "addressType": "IPv4",
            "ports": [{"name": "", "port": 80}],
            "endpoints": [{"addresses": [backend], "conditions": {"ready": True}}],
        }
        return request_of("POST", SLICES, json.dumps(document).encode())

    def service_request(number: int) -> bytes:
        return request_of("POST", SERVICES, json.dumps(service(f"many-{number}")).encode())

    for make in (service_request, slice_request):
        uvloop.run(run_load(system, count, make, 201))


def many_services(system: KubernetesApi, size: Size) -> tuple[float, Path, list[str]]:
    """Create Services for one of two replicas. Return the seconds, the other replica, and some Services' addresses."""
    client = system.replicas()[0]
    client_name = (client / "root/etc/hostname").read_text().strip()
    (backend,) = (pod["status"]["podIP"] for pod in system.pods() if pod["metadata"]["name"] != client_name)
    began = CLOCK.monotonic()
    _create_services(system, size.services, backend)
    last = system.get(f"{SERVICES}/many-{size.services - 1}")["spec"]["clusterIP"]
    with network_of(client):
        system.host.wait_for(lambda: _connect_s(last), "the last Service answers")
    created_s = CLOCK.monotonic() - began
    stored = [item for item in system.get(SERVICES)["items"] if item["metadata"]["name"].startswith("many-")]
    addresses = [item["spec"]["clusterIP"] for item in stored[:: max(1, len(stored) // CONNECTIONS_PER_ROUND)]]
    with network_of(client):
        system.host.wait_for(lambda: all(map(_connect_s, addresses)), "all Services answer")
    return created_s, client, addresses


def connect_us(client: Path, addresses: list[str]) -> float:
    """Return the median time of a handshake from a replica."""
    with network_of(client):
        return median(map(_connect_s, addresses)) * 1e6


def _services(system: KubernetesApi, size: Size) -> tuple[float, ...]:
    """Time creating many Services and connecting to them. They are not deleted, so this row must run last."""
    with deployed(system, 2):
        created_s, client, addresses = many_services(system, size)
        return created_s, connect_us(client, addresses * size.rounds)


DNS = Row("dns", _dns, (Measure("DNS queries for a Service", "/s"),), "dns")
SERVICE_CONNECTIONS = Row(
    "services",
    _services,
    (
        Measure("create {services:,} Services, until the last answers", "s"),
        Measure("new connection to one of {services:,} Services", "µs"),
    ),
    "services",
)
