"""Runs Kubernetes' API server and etcd on loopback, without controllers or a node."""

from __future__ import annotations

import http.client
import json
import shutil
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench.harness import CLOCK
from steersman_control.ca import files

HOST: Final = "127.0.0.1"
PROGRAMS: Final = ("etcd", "kube-apiserver")
POLL_S: Final = 0.02
TIMEOUT_S: Final = 600.0  # long enough for a member to start under Valgrind


class Processes(NamedTuple):
    """The HTTPS port of an API server, and the IDs of the processes that serve it."""

    port: int
    pids: tuple[int, ...]
    grpc_port: int | None = None  # only a member has one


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


def require_programs(*programs: str) -> None:
    if missing := [program for program in programs if not shutil.which(program)]:
        sys.exit(f"bench: {' and '.join(missing)} must be on the PATH: see bench/README.md")


def create_pki(pki: Path) -> None:
    """Create a CA, a server's certificate, and one for the user `admin`."""
    files.create_ca(pki, CLOCK)
    files.create_member(pki, pki, "apiserver", (HOST,), CLOCK)
    files.create_user(pki, pki, "admin", ("system:masters",), CLOCK)


@contextmanager
def running(*command: str, directory: Path | None = None) -> Iterator[int]:
    """Run a server without its output, and yield its process ID."""
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process.pid
        finally:
            process.kill()


def free_port() -> int:
    with socket.create_server((HOST, 0)) as server:
        port: int = server.getsockname()[1]
    return port


@contextmanager
def running_apiserver(pki: Path, *etcd_flags: str) -> Iterator[Processes]:
    """Start both programs with the flags of Go's envtest. The API server may not be ready yet."""
    etcd_port = free_port()
    etcd = f"http://{HOST}:{etcd_port}"
    with running(
        "etcd",
        f"--data-dir={pki}/etcd",
        f"--listen-client-urls={etcd}",
        f"--advertise-client-urls={etcd}",
        f"--listen-peer-urls=http://{HOST}:0",
        *etcd_flags,
    ) as etcd_pid:
        Api(etcd_port).wait_for("/health")
        port = free_port()
        with running(*apiserver_argv(pki, port, etcd)) as apiserver_pid:
            yield Processes(port, (apiserver_pid, etcd_pid))


def apiserver_argv(pki: Path, port: int, etcd: str) -> list[str]:
    return [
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
    ]
