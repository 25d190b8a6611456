"""Compares the agent's Envoy configuration with a minimal static one, and measures how fast changes apply.

All proxies forward to one backend Envoy, which responds directly. The metric is requests per second of the proxy's own
CPU time. Plain throughput would mostly measure the client and the backend, which share the same two cores.
"""

from __future__ import annotations

import asyncio
import json
import ssl
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any

import msgspec
import uvloop
from msgspec.structs import replace

from bench.harness import CLOCK, Figure, at_most, cpu_s
from steersman.types import EndpointSlice, ObjectMeta, Service
from steersman.types.ingress import Ingress
from steersman.types.proxy import PORTS, ProxyHost, ProxyPorts
from steersman_control.ingress import ingresses, joining, rules
from steersman_node.envoy.manager import EnvoyManager
from steersman_node.envoy.program import bundled_envoy
from steersman_node.state.assignments import Assignments

# Ports. FLOOR is the static baseline proxy, ALIKE is that proxy with the FORWARDED headers, and HTTP and HTTPS belong
# to the agent's proxy.
BACKEND, FLOOR, HTTP, HTTPS, ALIKE = range(18_701, 18_706)
CONNECTIONS = 16
ROUNDS = 25  # short, alternating rounds, because the machine's speed changes within seconds
ROUND_S = 0.4
HOSTS = 1_000
CHANGES = 20
MIN_RATIO = 0.95
ARRIVAL_MS = 100  # the goal for a changed Ingress to take effect
REQUEST = b"GET /shop/cart HTTP/1.1\r\nhost: h7.example\r\n\r\n"
FORWARDED = {
    "X-Real-IP": "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%",
    "X-Forwarded-Host": "%REQ(:AUTHORITY)%",
    "X-Forwarded-Port": "%DOWNSTREAM_LOCAL_PORT%",
}


class LoadConnection(asyncio.Protocol):
    """A connection that always has one request in flight."""

    def __init__(self, answered: list[int]) -> None:
        self._answered = answered

    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        transport.write(REQUEST)

    def data_received(self, data: bytes) -> None:
        assert data.startswith(b"HTTP/1.1 200"), data
        self._answered[0] += 1
        self._transport.write(REQUEST)


async def _load(port: int, pid: int) -> tuple[float, float]:
    """Return the requests per second, and the requests per second of the proxy's CPU time."""
    answered = [0]
    loop = asyncio.get_running_loop()
    began, spent = CLOCK.monotonic(), cpu_s(pid)
    opened = [
        await loop.create_connection(lambda: LoadConnection(answered), "127.0.0.1", port) for _ in range(CONNECTIONS)
    ]
    await asyncio.sleep(ROUND_S)
    count, seconds, cpu = answered[0], CLOCK.monotonic() - began, cpu_s(pid) - spent
    failed = sum(transport.is_closing() for transport, _ in opened)  # also after a failed assertion in the protocol
    for transport, _ in opened:
        transport.abort()
    if failed:
        raise RuntimeError(f"{failed} of {CONNECTIONS} connections to port {port} were closed or got an error")
    return count / seconds, count / cpu


def _static(port: int, route: dict[str, Any], folder: Path, headers: Mapping[str, str] = {}) -> dict[str, Any]:
    """The shortest configuration that serves a port, with an access log, X-Forwarded-For and these headers."""
    types = "type.googleapis.com/envoy.extensions"
    log = {
        "name": "log",
        "typed_config": {"@type": f"{types}.access_loggers.file.v3.FileAccessLog", "path": str(folder / "static.log")},
    }
    manager = {
        "@type": f"{types}.filters.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": "static",
        "use_remote_address": True,
        "access_log": [log] if "route" in route else [],
        "route_config": {
            "request_headers_to_add": [
                {"header": {"key": key, "value": value}, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD"}
                for key, value in headers.items()
            ],
            "virtual_hosts": [{"name": "all", "domains": ["*"], "routes": [{"match": {"prefix": "/"}, **route}]}],
        },
        "http_filters": [{"name": "router", "typed_config": {"@type": f"{types}.filters.http.router.v3.Router"}}],
    }
    address = {"socket_address": {"address": "127.0.0.1", "port_value": port}}
    backend = {"endpoint": {"address": {"socket_address": {"address": "127.0.0.1", "port_value": BACKEND}}}}
    cluster = {
        "name": "backend",
        "type": "STATIC",
        "load_assignment": {"cluster_name": "backend", "endpoints": [{"lb_endpoints": [backend]}]},
    }
    chain = {"filters": [{"name": "http", "typed_config": manager}]}
    return {"static_resources": {"listeners": [{"address": address, "filter_chains": [chain]}], "clusters": [cluster]}}


def _start(configuration: dict[str, Any]) -> subprocess.Popen[bytes]:
    text = json.dumps(configuration)
    command = [
        str(bundled_envoy()),
        "--config-yaml",
        text,
        "--disable-hot-restart",
        "--concurrency",
        "2",
        "--log-level",
        "off",
    ]
    return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def _ingress(number: int, path: str = "/") -> ingresses.TranslatedIngress:
    """Build and translate a single Ingress, as the leader does when an Ingress changes."""
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    paths = [{"path": path, "pathType": "Prefix", "backend": backend}]
    spec = {"rules": [{"host": f"h{number}.example", "http": {"paths": paths}}]}
    metadata = {"name": f"i{number}", "namespace": "default"}
    return ingresses.translate(msgspec.convert({"metadata": metadata, "spec": spec}, Ingress))


class Node:
    """An agent's proxy, configured as the control plane configures it."""

    def __init__(self, folder: Path) -> None:
        self.assignments = Assignments()
        objects = self.assignments.objects
        metadata = {"name": "web", "namespace": "default", "labels": {"kubernetes.io/service-name": "web"}}
        objects["Service"]["default/web"] = Service.from_dict({"metadata": metadata, "spec": {"ports": [{"port": 80}]}})
        endpoints = {"metadata": metadata, "ports": [{"port": BACKEND}], "endpoints": [{"addresses": ["127.0.0.1"]}]}
        objects["EndpointSlice"]["default/web"] = EndpointSlice.from_dict(endpoints)
        self.proxy = EnvoyManager(folder, "bench", self.assignments, CLOCK, lambda _reason, message: print(message))

    def serve(self, served: Sequence[ingresses.TranslatedIngress]) -> None:
        """Merge the routes of all Ingresses, and update the changed hosts in the proxy."""
        tables, ports = joining.join(served)
        hosts = self.assignments.objects[ProxyHost.KIND]
        for table, members in tables.items():
            for domain, routes in rules.table(members).items():
                current = hosts.get(f"{table}/{domain}")
                if current is None or current.routes != routes:
                    metadata = ObjectMeta(name=domain, namespace=table)
                    hosts[f"{table}/{domain}"] = ProxyHost(metadata=metadata, routes=routes)
        numbers = {80: HTTP, 443: HTTPS}
        local_ports = tuple(replace(port, number=numbers[port.number]) for port in ports)
        self.assignments.objects[ProxyPorts.KIND][PORTS] = ProxyPorts(ports=local_ports, hosts=tuple(hosts))
        self.proxy.outdated()


async def _ask(path: str, tls: ssl.SSLContext | None = None) -> bytes:
    """Request a path from the agent's proxy, and return the response's status line."""
    reader, writer = await asyncio.open_connection("127.0.0.1", HTTPS if tls else HTTP, ssl=tls)
    writer.write(f"GET {path} HTTP/1.1\r\nhost: h7.example\r\nconnection: close\r\n\r\n".encode())
    line = await reader.readline()
    writer.close()
    return line


async def _change_latency(node: Node, served: list[ingresses.TranslatedIngress]) -> list[float]:
    """Milliseconds from changing an Ingress to the first response that reflects it, without TLS and with it."""
    insecure_tls = ssl.create_default_context()
    insecure_tls.check_hostname, insecure_tls.verify_mode = False, ssl.CERT_NONE
    samples: dict[ssl.SSLContext | None, list[float]] = {None: [], insecure_tls: []}
    for number in range(CHANGES):
        began = CLOCK.monotonic()
        served[7] = _ingress(7, f"/new{number}")
        node.serve(served)
        for tls, times in samples.items():
            while b"200" not in await _ask(f"/new{number}", tls):
                await asyncio.sleep(0.002)
            times.append(1000 * (CLOCK.monotonic() - began))
    return [median(times) for times in samples.values()]


async def _until_open(port: int) -> None:
    while True:
        try:
            _, writer = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            await asyncio.sleep(0.02)
        else:
            writer.close()
            return


async def _measure(folder: Path, floor: int, alike: int) -> list[Figure]:
    node = Node(folder / "envoy")
    running = asyncio.create_task(node.proxy.run())
    try:
        served = [_ingress(number) for number in range(HOSTS)]
        node.serve(served)
        for port in (BACKEND, FLOOR, ALIKE, HTTP):
            await _until_open(port)
        while b"200" not in await _ask("/"):
            await asyncio.sleep(0.02)
        proxies = (HTTP, node.proxy.process.pid), (FLOOR, floor), (ALIKE, alike)
        rounds = [[await _load(*proxy) for proxy in proxies] for _ in range(ROUNDS)]
        plain, secure = await _change_latency(node, served)
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        await node.proxy.process.stop()
    (rate, per_cpu_s), (floor_rate, floor_per_cpu_s), (_, alike_per_cpu_s) = (
        tuple(map(median, zip(*results, strict=True))) for results in zip(*rounds, strict=True)
    )
    reach = f"≥ {MIN_RATIO} ×"
    label = f"requests for a second of Envoy's processor time, {HOSTS:,} Ingresses"
    return [
        Figure(
            label,
            per_cpu_s,
            "",
            "static configuration",
            floor_per_cpu_s,
            reach,
            per_cpu_s >= MIN_RATIO * floor_per_cpu_s,
        ),
        Figure("the same", per_cpu_s, "", "one that sets ingress-nginx's headers, too", alike_per_cpu_s),
        Figure("the same, requests a second", rate, "/s", "static configuration", floor_rate),
        at_most(f"a changed Ingress among {HOSTS:,} to the first answer by it", plain, "ms", ARRIVAL_MS),
        Figure("the same at the port for TLS, whose table comes second", secure, "ms"),
    ]


def run() -> list[Figure]:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        answer = {"direct_response": {"status": 200, "body": {"inline_string": "welcome"}}}
        forward = {"route": {"cluster": "backend"}}
        processes = [
            _start(_static(BACKEND, answer, folder)),
            _start(_static(FLOOR, forward, folder)),
            _start(_static(ALIKE, forward, folder, FORWARDED)),
        ]
        for process in processes:
            stack.callback(process.wait)
            stack.callback(process.terminate)
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            return runner.run(_measure(folder, processes[1].pid, processes[2].pid))
