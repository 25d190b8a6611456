"""Compares gRPC write throughput with etcd's: three members each, mutual TLS, fsync on, the same client.

The clients run in one process inside the lab's network and dial the members directly, as programs in a cluster do.
Three Python gRPC servers that store nothing (`grpc_floor`) show the cost of the call alone.
"""

from __future__ import annotations

import asyncio
import shutil
import ssl
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import grpc
import grpc.aio

from bench.clusters import member_for
from bench.harness import CLOCK, Figure, at_most, running_lab
from steersman.client import AsyncClient
from steersman.transport import GrpcTransport, credentials
from steersman_control.ca import files
from steersman_lab.balancer import enter_network
from steersman_lab.topology import GRPC_PORT, Topology

CLIENTS = (1, 16, 64)
SECONDS = 5.0
WARM_UP = 8  # clients in the unmeasured first round; members are still busy just after they start
VALUE = "x" * 1024
Write = Callable[[int], Awaitable[None]]


async def _load(clients: int, write: Write) -> tuple[float, float]:
    """Return the writes per second and the p99 latency in ms, for clients that each write sequentially."""
    latencies: list[float] = []
    end = CLOCK.monotonic() + SECONDS

    async def run_client(client: int) -> None:
        number = 0
        while CLOCK.monotonic() < end:
            begin = CLOCK.monotonic()
            await write(client * 1_000_000 + number)
            latencies.append(CLOCK.monotonic() - begin)
            number += 1

    begin = CLOCK.monotonic()
    await asyncio.gather(*(run_client(i) for i in range(clients)))
    rate = len(latencies) / (CLOCK.monotonic() - begin)
    return rate, statistics.quantiles(latencies, n=100)[98] * 1000


def _measure_steersman(directory: str, namespace: str, members: list[str]) -> dict[int, tuple[float, float]]:
    enter_network(namespace)
    pki = Path(directory) / "pki"

    async def work() -> dict[int, tuple[float, float]]:
        results = {}
        clients = [
            AsyncClient(GrpcTransport([member], credentials(pki / "ca.crt", pki / "admin.crt", pki / "admin.key")))
            for member in members
        ]
        for count in (WARM_UP, *CLIENTS):

            async def write(number: int, count: int = count) -> None:
                document = {
                    "apiVersion": "v1",
                    "kind": "ConfigMap",
                    "metadata": {"name": f"w-{count}-{number}", "namespace": "default"},
                    "data": {"value": VALUE},
                }
                await clients[member_for(number // 1_000_000, count, number)].create(document)

            results[count] = await _load(count, write)
        for client in clients:
            await client.close()
        return results

    return asyncio.run(work())


def _put_request(key: bytes, value: bytes) -> bytes:
    """Encode an etcdserverpb.PutRequest by hand. Field 1 is the key, and field 2 is the value."""

    def field(number: int, data: bytes) -> bytes:
        size, length = len(data), b""
        while True:
            size, low = size >> 7, size & 0x7F
            length += bytes([low | (0x80 if size else 0)])
            if not size:
                return bytes([number << 3 | 2]) + length + data

    return field(1, key) + field(2, value)


def _etcd(pki: Path, ports: list[int]) -> dict[int, tuple[float, float]]:
    async def work() -> dict[int, tuple[float, float]]:
        tls = credentials(pki / "ca.crt", pki / "admin.crt", pki / "admin.key")
        channels = [grpc.aio.secure_channel(f"127.0.0.1:{port}", tls) for port in ports]
        puts = [
            channel.unary_unary(
                "/etcdserverpb.KV/Put", request_serializer=lambda pair: _put_request(*pair), response_deserializer=bytes
            )
            for channel in channels
        ]
        results = {}
        for count in (WARM_UP, *CLIENTS):

            async def write(number: int, count: int = count) -> None:
                key = f"/core/configmaps/default/w-{count}-{number}".encode()
                await puts[member_for(number // 1_000_000, count, number)]((key, VALUE.encode()))

            results[count] = await _load(count, write)
        for channel in channels:
            await channel.close()
        return results

    return asyncio.run(work())


def _start_etcd(directory: Path, pki: Path) -> tuple[list[subprocess.Popen[bytes]], list[int]]:
    peers = ",".join(f"m{i}=https://127.0.0.1:{23800 + i}" for i in range(3))
    processes, ports = [], []
    for i in range(3):
        client, peer = f"https://127.0.0.1:{23790 + i}", f"https://127.0.0.1:{23800 + i}"
        tls = [
            f"--{prefix}{name}={pki / file}"
            for prefix in ("", "peer-")
            for name, file in (("cert-file", "member.crt"), ("key-file", "member.key"), ("trusted-ca-file", "ca.crt"))
        ]
        argv = [
            "/usr/bin/etcd",
            *("--name", f"m{i}"),
            *("--data-dir", str(directory / f"m{i}")),
            *("--listen-client-urls", client),
            *("--advertise-client-urls", client),
            *("--listen-peer-urls", peer),
            *("--initial-advertise-peer-urls", peer),
            *("--initial-cluster", peers),
            *tls,
            "--client-cert-auth",
            "--peer-client-cert-auth",
            *("--log-level", "error"),
        ]
        processes.append(subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        ports.append(23790 + i)
    return processes, ports


def _wait_for_etcd(pki: Path, ports: list[int]) -> None:
    context = ssl.create_default_context(cafile=str(pki / "ca.crt"))
    context.load_cert_chain(pki / "admin.crt", pki / "admin.key")
    import http.client  # noqa: PLC0415
    import time  # noqa: PLC0415

    for port in ports:
        for _ in range(300):
            try:
                connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=1)
                connection.request("GET", "/health")
                if b'"true"' in connection.getresponse().read():
                    break
            except OSError:
                pass
            time.sleep(0.1)
        else:
            raise RuntimeError(f"etcd does not become healthy on port {port}")


def _start_floors(_directory: Path, pki: Path) -> tuple[list[subprocess.Popen[bytes]], list[int]]:
    ports = [23790 + number for number in range(3)]
    argv = [sys.executable, "-m", "bench.grpc_floor"]
    processes = [subprocess.Popen([*argv, str(port), str(pki)], stdout=subprocess.PIPE) for port in ports]
    for process in processes:
        assert process.stdout is not None
        with process.stdout:
            process.stdout.readline()
    return processes, ports


def _measure_puts(*, etcd: bool) -> dict[int, tuple[float, float]]:
    """Measure writes against etcd, or else against the baseline gRPC servers."""
    if shutil.which("etcd") is None:
        raise RuntimeError("etcd is missing: scripts/setup --dev installs it")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        directory = Path(name)
        pki = directory / "pki"
        ca = directory / "ca"
        files.create_ca(ca, CLOCK)
        files.create_member(pki, ca, "etcd", ["127.0.0.1"], CLOCK)
        files.create_user(pki, ca, "admin", ["system:masters"], CLOCK)
        processes, ports = (_start_etcd if etcd else _start_floors)(directory, pki)
        try:
            if etcd:
                _wait_for_etcd(pki, ports)
            with ProcessPoolExecutor(1) as pool:
                return pool.submit(_etcd, pki, ports).result()
        finally:
            for process in processes:
                process.kill()
                process.wait()


def measure(topology: Topology) -> dict[int, tuple[float, float]]:
    members = [f"{host.address}:{GRPC_PORT}" for host in topology.controls]
    with ProcessPoolExecutor(1) as pool:
        return pool.submit(_measure_steersman, str(topology.directory), topology.switch, members).result()


def run() -> list[Figure]:
    floor, etcd = _measure_puts(etcd=False), _measure_puts(etcd=True)
    with running_lab(3, 0, images=False) as topology:
        ours = measure(topology)
    figures = []
    for count in CLIENTS:
        label = f"writes/s acknowledged, 3 members, {count} client{'s' * (count > 1)}, 1 KB"
        (rate, p99), (etcd_rate, etcd_p99), min_ratio = ours[count], etcd[count], 1.0 if count > 1 else 1 / 1.3
        figures += [
            Figure(label, rate, "1/s", "etcd", etcd_rate, f"≥ {min_ratio:.2g} ×", rate >= min_ratio * etcd_rate),
            at_most(
                "  their 99th percentile", p99, "ms", 1 if count > 1 else 1.3, beside="etcd", beside_value=etcd_p99
            ),
            Figure("  calls/s of gRPC servers that keep nothing", floor[count][0], "1/s", "etcd", etcd_rate),
        ]
    return figures


if __name__ == "__main__":
    from bench.harness import show

    show(run(), as_json="--json" in sys.argv)
