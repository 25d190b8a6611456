"""The interface of a benchmarked system. Each implementation uses the tools that the system's own users would."""

from __future__ import annotations

import http.client
import json
import select
import ssl
from abc import ABC, abstractmethod
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, ClassVar, Final

from bench.harness import CLOCK
from bench.peers.host import ADDRESS, TIMEOUT_S, BenchError, Host
from bench.peers.images import WORKLOAD
from steersman_control.ca import files

UPDATE_PARALLELISM: Final = 5  # replicas updated at once; matches a default Deployment of 10 replicas
VALUE: Final = "v" * 180  # as in `bench.rest.config_map`


class System(ABC):
    """A cluster of one node. Its API is served on `port`, with the same mutual TLS for every system."""

    name: ClassVar[str]
    port: int
    programs: ClassVar[tuple[str, ...]]  # needed on the PATH
    created_status: ClassVar[int] = 201
    # The features (`Row.feature`) that this system lacks, each with an explanation.
    lacks: ClassVar[dict[str, str]] = {}

    def __init__(self, host: Host) -> None:
        self.host = host
        self.pki = host.directory / "pki"
        self.authority = files.create_ca(self.pki, CLOCK)
        files.create_member(self.pki, self.pki, "control-1", ["127.0.0.1", ADDRESS], CLOCK)
        files.create_user(self.pki, self.pki, "admin", ["system:masters"], CLOCK)
        self.ca, self.server_certificate, self.server_key, self.certificate, self.key = (
            str(self.pki / name) for name in ("ca.crt", "member.crt", "member.key", "admin.crt", "admin.key")
        )
        self.tls = self.new_tls()
        self._connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=TIMEOUT_S, context=self.tls)

    def new_tls(self) -> ssl.SSLContext:
        tls = ssl.create_default_context(cafile=self.ca)
        tls.load_cert_chain(self.certificate, self.key)
        # This curve is as cheap as the key exchange of Go's clients. OpenSSL may be set to prefer one that costs ten
        # times as much.
        tls.set_ecdh_curve("prime256v1")
        return tls

    def get(self, path: str) -> Any:
        """A JSON document from the API, over a connection that stays open so that polling is cheap.

        Raises:
            BenchError: the request failed.
        """
        if self._connection.sock is not None and select.select([self._connection.sock], [], [], 0)[0]:
            self._connection.close()  # the server has closed it for being idle
        try:
            self._connection.request("GET", path)
            with closing(self._connection.getresponse()) as response:
                body = response.read()
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            raise BenchError(f"GET {path}: {error}") from None
        if response.status != 200:
            raise BenchError(f"GET {path} returned {response.status}: {body[:300]!r}")
        return json.loads(body)

    def disconnect(self) -> None:
        """Close the connection of `get`."""
        self._connection.close()

    def replicas(self) -> list[Path]:
        """The first process of each running replica, as its directory in /proc."""
        replicas = []
        for process in self.host.processes():
            with suppress(OSError):  # the process has exited
                if (process / "cmdline").read_text() == f"/bin/sh\0{WORKLOAD}\0":
                    replicas.append(process)
        return replicas

    @abstractmethod
    def start(self) -> None:
        """Start all servers, and wait until the node is ready."""

    @abstractmethod
    def version(self) -> str: ...

    @abstractmethod
    def deploy(self, replicas: int, image: str) -> None:
        """Create the workload, and wait until the API reports all replicas as running."""

    @abstractmethod
    def update(self, replicas: int, image: str) -> None:
        """Change an environment variable of the workload, and wait until the rolling update is complete."""

    @abstractmethod
    def remove(self) -> None:
        """Delete the workload, and wait until the API reports no running replica."""

    @abstractmethod
    def create_request(self, name: str) -> bytes:
        """An HTTP request that durably stores a small piece of configuration."""

    @abstractmethod
    def get_request(self, name: str) -> bytes:
        """An HTTP request that reads the object that `create_request` stored."""

    @abstractmethod
    def exec_command(self, *, stdin: bool) -> list[str]:
        """The start of a command line that runs a command in a replica."""

    def dns_name(self) -> str:
        """A name of the workload that the replicas' nameserver knows."""
        raise NotImplementedError
