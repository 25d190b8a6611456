"""The start and the reset of a test cluster, beside the programs that Go's envtest starts: etcd and kube-apiserver.

A start is timed from the first call until a custom resource has been created. It includes the certificates, the wait
for readiness and the creation of the definition. The peer gets envtest's flags, so etcd does not sync its log. It has
no controllers and no node, while the test cluster has both. Both get the same requests from the same client.

kube-apiserver holds a create for two seconds if its definition is new, so the time until each is ready has a row too.
"""

from __future__ import annotations

import http.client
import json
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from statistics import median
from typing import Any, Final
from urllib.parse import urlsplit

import yaml

from bench.harness import CLOCK, Figure, at_most, cpu_s, rss_mb, timed
from control.ca import files
from steersman.testing import local_cluster

ROUNDS: Final = 5
POLL_S: Final = 0.02
TIMEOUT_S: Final = 120.0
SETTLE_S: Final = 3.0  # CPU time and memory are read this long after a cluster became ready
HOST: Final = "127.0.0.1"
PEER: Final = "envtest"
PROGRAMS: Final = ("etcd", "kube-apiserver")
WIDGETS: Final = "/apis/example.com/v1/namespaces/default/widgets"
WIDGET: Final = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "one"}}
DEFINITION: Final = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        ],
    },
}


@dataclass(frozen=True, slots=True)
class Start:
    ready_s: float
    created_s: float
    cpu_s: float
    memory_mb: float


class Api:
    """Sends a request again until it succeeds. With `pki`, it uses TLS as the user `user` of that directory."""

    def __init__(self, port: int, pki: Path | None = None, user: str = "") -> None:
        self._port = port
        self._tls: ssl.SSLContext | None = None
        if pki is not None:
            self._tls = ssl.create_default_context(cafile=pki / "ca.crt")
            self._tls.load_cert_chain(pki / f"{user}.crt", pki / f"{user}.key")

    def wait_for(self, path: str) -> None:
        self._repeat("GET", path, None, HTTPStatus.OK)

    def create(self, path: str, document: dict[str, Any]) -> None:
        self._repeat("POST", path, json.dumps(document), HTTPStatus.CREATED)

    def _repeat(self, method: str, path: str, body: str | None, success: HTTPStatus) -> None:
        deadline = CLOCK.monotonic() + TIMEOUT_S
        while CLOCK.monotonic() < deadline:
            with suppress(ConnectionError), closing(self._connection()) as connection:
                connection.request(method, path, body, {"Content-Type": "application/json"})
                if connection.getresponse().status == success:
                    return
            time.sleep(POLL_S)
        raise TimeoutError(f"{method} {path} did not succeed within {TIMEOUT_S:g} s")

    def _connection(self) -> http.client.HTTPConnection:
        if self._tls is None:
            return http.client.HTTPConnection(HOST, self._port, timeout=TIMEOUT_S)
        return http.client.HTTPSConnection(HOST, self._port, timeout=TIMEOUT_S, context=self._tls)


def _finish_start(api: Api, began: float) -> Start:
    """Create a custom resource, and measure the servers, which are this process's only children."""
    api.wait_for("/readyz")
    ready_s = CLOCK.monotonic() - began
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
    api.create(WIDGETS, WIDGET)
    created_s = CLOCK.monotonic() - began
    time.sleep(max(0.0, began + ready_s + SETTLE_S - CLOCK.monotonic()))
    servers = [int(pid) for pid in Path("/proc/thread-self/children").read_text().split()]
    return Start(ready_s, created_s, sum(map(cpu_s, servers)), sum(map(rss_mb, servers)))


def _start_and_reset_ours() -> tuple[Start, float]:
    began = CLOCK.monotonic()
    with local_cluster() as cluster:
        server = yaml.safe_load(cluster.kubeconfig.read_text())["clusters"][0]["cluster"]["server"]
        api = Api(urlsplit(server).port or 0, cluster.kubeconfig.parent / "pki", "kubernetes-admin")
        start = _finish_start(api, began)
        cluster.save()
        api.create("/api/v1/namespaces", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "test"}})
        for number in range(10):
            api.create(WIDGETS, WIDGET | {"metadata": {"name": f"widget-{number}"}})
        return start, timed(cluster.reset)


@contextmanager
def _running(*command: str) -> Iterator[None]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def _free_port() -> int:
    with socket.create_server((HOST, 0)) as server:
        port: int = server.getsockname()[1]
    return port


def _start_peer() -> Start:
    began = CLOCK.monotonic()
    with ExitStack() as stack:
        pki = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        files.create_ca(pki, CLOCK)
        files.create_member(pki, pki, "apiserver", (HOST,), CLOCK)
        files.create_user(pki, pki, "admin", ("system:masters",), CLOCK)
        etcd_port = _free_port()
        etcd = f"http://{HOST}:{etcd_port}"
        stack.enter_context(
            _running(
                "etcd",
                f"--data-dir={pki}/etcd",
                f"--listen-client-urls={etcd}",
                f"--advertise-client-urls={etcd}",
                f"--listen-peer-urls=http://{HOST}:0",
                "--unsafe-no-fsync",
            )
        )
        Api(etcd_port).wait_for("/health")
        port = _free_port()
        stack.enter_context(
            _running(
                "kube-apiserver",
                f"--etcd-servers={etcd}",
                f"--bind-address={HOST}",
                f"--secure-port={port}",
                f"--advertise-address={HOST}",  # these two let it start on a machine without a default route
                "--endpoint-reconciler-type=none",
                f"--tls-cert-file={pki}/member.crt",
                f"--tls-private-key-file={pki}/member.key",
                f"--client-ca-file={pki}/ca.crt",
                "--authorization-mode=RBAC",
                "--allow-privileged",
                "--disable-admission-plugins=ServiceAccount",
                "--service-cluster-ip-range=10.0.0.0/24",
                f"--service-account-issuer=https://{HOST}",
                f"--service-account-key-file={pki}/member.crt",
                f"--service-account-signing-key-file={pki}/member.key",
            )
        )
        return _finish_start(Api(port, pki, "admin"), began)


def run() -> list[Figure]:
    if missing := [program for program in PROGRAMS if not shutil.which(program)]:
        sys.exit(f"bench: {' and '.join(missing)} must be on the PATH: see bench/README.md")
    ours, peers, resets = [], [], []
    for _ in range(ROUNDS):
        start, reset_s = _start_and_reset_ours()
        ours.append(start)
        resets.append(reset_s)
        peers.append(_start_peer())

    def medians(value: Callable[[Start], float]) -> tuple[float, float]:
        return median(map(value, ours)), median(map(value, peers))

    created, peer_created = medians(lambda start: start.created_s)
    ready, peer_ready = medians(lambda start: start.ready_s)
    cpu, peer_cpu = medians(lambda start: start.cpu_s)
    memory, peer_memory = medians(lambda start: start.memory_mb)
    return [
        at_most("start until a custom resource exists", created, "s", 1 / 3, beside=PEER, beside_value=peer_created),
        Figure("start until ready", ready, "s", PEER, peer_ready),
        Figure("CPU time of the start", cpu, "s", PEER, peer_cpu),
        at_most("resident memory", memory, "MB", 0.5, beside=PEER, beside_value=peer_memory),
        at_most("reset after 11 new objects", median(resets), "s", 0.1, beside="a start", beside_value=created),
    ]
