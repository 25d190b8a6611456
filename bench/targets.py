"""Runs a member of any checkout, or kube-apiserver, on loopback, and loads it with client-go."""

from __future__ import annotations

import ssl
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from bench import apiserver
from bench.apiserver import HOST, Api, Processes
from bench.harness import cpu_s
from bench.peers.rows.api import application, collection_of

ROOT: Final = Path(__file__).parents[1]
CLIENT: Final = ROOT / "build/programs/bench-clientgo"
MEDIA: Final = {
    "JSON": "application/json",  # as dynamic clients ask
    "typed": "application/vnd.kubernetes.protobuf,application/json",  # as typed clients ask
}
OBJECTS: Final = 100  # in the namespace that is listed and watched


class Sample(NamedTuple):
    """One measurement."""

    elapsed_s: float
    cpu_s: float


@dataclass
class Target:
    """A server under measurement."""

    port: int
    pids: tuple[int, ...]
    pki: Path
    tls: ssl.SSLContext
    grpc_port: int | None

    def measure(self, work: Callable[[Target], float]) -> Sample:
        """Run work that returns its own duration."""
        before = sum(map(cpu_s, self.pids))
        elapsed_s = work(self)
        return Sample(elapsed_s, sum(map(cpu_s, self.pids)) - before)

    def client_go(self, *arguments: str) -> list[str]:
        return [str(CLIENT), f"-server=https://{HOST}:{self.port}", f"-pki={self.pki}", *arguments]

    def populate(self) -> None:
        """Create the objects that are listed and watched."""
        api = Api(self.port, self.pki, "admin")
        api.create("/api/v1/namespaces", {"metadata": {"name": "controller"}})
        for document in application(OBJECTS):
            api.create(collection_of(document, "controller"), document)


def build_client_go() -> None:
    subprocess.run(["go", "build", "-o", str(CLIENT), "."], cwd=ROOT / "bench/clientgo", check=True)


def main_module(checkout: Path, directory: str) -> str:
    """Return the module that starts the server of a checkout's directory. Up to 0.9.0, that was the package itself."""
    package = f"steersman_{directory}"
    return f"{directory if (checkout / directory / 'main.py').exists() else package}.main"


@contextmanager
def _running_member(checkout: Path, pki: Path, command: Sequence[str]) -> Iterator[Processes]:
    port = apiserver.free_port()
    grpc_port = apiserver.free_port()
    with apiserver.running(
        *(command or (str(checkout / ".venv/bin/python"), "-m", main_module(checkout, "control"), "run")),
        "--name=apiserver",
        f"--data-dir={pki}/data",
        f"--pki-dir={pki}",
        f"--rest-listen={HOST}:{port}",
        f"--grpc-listen={HOST}:{grpc_port}",
        f"--raft-listen={HOST}:{apiserver.free_port()}",
        f"--bootstrap-listen={HOST}:{apiserver.free_port()}",
        directory=checkout,
    ) as pid:
        yield Processes(port, (pid,), grpc_port)


@contextmanager
def running_target(checkout: Path | None, command: Sequence[str] = ()) -> Iterator[Target]:
    """Run the member of a checkout, or else kube-apiserver. `command` replaces `steer-control run`."""
    with tempfile.TemporaryDirectory(prefix="steersman-bench-") as directory:
        pki = Path(directory)
        apiserver.create_pki(pki)
        tls = ssl.create_default_context(cafile=pki / "ca.crt")
        tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")
        tls.set_ecdh_curve("prime256v1")  # OpenSSL may be set to prefer a key exchange that costs ten times as much
        with _running_member(checkout, pki, command) if checkout else apiserver.running_apiserver(pki) as server:
            for path in ("/readyz", "/api/v1/namespaces/default"):
                Api(server.port, pki, "admin").wait_for(path)
            yield Target(server.port, server.pids, pki, tls, server.grpc_port)
