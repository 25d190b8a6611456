"""The member's gRPC ports, with mutual TLS.

There are two ports, because Python's gRPC server cannot make client certificates optional. The main port requires a
certificate from the cluster's CA, and the TLS handshake rejects invalid, foreign and expired certificates. The
bootstrap port serves only `NodeBootstrap`, for hosts that have a join token but no certificate yet. Users who have a
token instead of a certificate call through the REST port (`BridgedServer`).

The server's certificate is read again when its file changes, at the next handshake, so renewal needs no restart.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc
import grpc.aio
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_health.v1.health import aio as health_aio
from grpc_reflection.v1alpha import reflection

from control.ca.files import PkiFolder
from steersman.transport import FIXED_WINDOW
from steersman.v1 import cluster_pb2, encryption_pb2, node_pb2, objects_pb2, scheduling_pb2, simulation_pb2, streams_pb2

log = logging.getLogger("control.api")

MIB: Final = 1 << 20
OPTIONS: Final = (
    # Requests: larger than an object may be, so that an oversized one gets a clear error that states its size.
    ("grpc.max_receive_message_length", 16 * MIB),
    ("grpc.max_send_message_length", 64 * MIB),  # fits a list of 10,000 objects; clients have this limit too
    ("grpc.so_reuseport", 0),  # fail if the port is in use, instead of sharing it
    ("grpc.http2.min_ping_interval_without_data_ms", 1_000),  # clients check idle watches with pings
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.keepalive_time_ms", 12_000),  # detects dead clients; longer than the heartbeat interval of 10 s
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.max_connection_idle_ms", 30 * 60_000),
    # A fixed flow control window. gRPC would buffer 4 MiB or more for every stream whose client has stopped reading.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", MIB),
    ("grpc.enable_channelz", 0),  # channelz statistics are not used
    *FIXED_WINDOW,
)
SERVICES: Final = tuple(
    module.DESCRIPTOR.services_by_name[name].full_name
    for module, name in (
        (objects_pb2, "Objects"),
        (streams_pb2, "Streams"),
        (cluster_pb2, "Cluster"),
        (encryption_pb2, "Encryption"),
        (node_pb2, "NodeGateway"),
        (simulation_pb2, "Simulation"),
        (scheduling_pb2, "Scheduling"),
    )
)

# The bootstrap port is open to anybody, so its limit is small: enough for a name, a token and a certificate request.
BOOTSTRAP_OPTIONS: Final = (*OPTIONS[1:], ("grpc.max_receive_message_length", 64 << 10))

Register = Callable[[grpc.aio.Server], Any]


class ListenError(Exception):
    """A port could not be opened; the message says which and why."""


class _Services:
    """Wraps a server so that generated code registers only whole services, not each method as well.

    gRPC keeps a future for every individually registered method, and scans all of them on each call. We have about
    fifty methods.
    """

    def __init__(self, server: grpc.aio.Server) -> None:
        self.add_generic_rpc_handlers = server.add_generic_rpc_handlers

    def add_registered_method_handlers(self, _service: str, _handlers: Any) -> None:
        """Do nothing: methods are found by their service's name."""


class _Server:
    def __init__(self, options: Sequence[tuple[str, int]], registrations: Sequence[Register]) -> None:
        self._server = grpc.aio.server(options=options)
        self._services: Any = _Services(self._server)
        for register in registrations:
            register(self._services)

    async def start(self) -> None:
        """Serve."""
        await self._server.start()

    async def stop(self, grace_s: float) -> None:
        """Refuse new calls, wait up to `grace_s` for running calls, and then cancel them."""
        await self._server.stop(grace_s)


class GrpcServer(_Server):
    """One gRPC port."""

    def __init__(
        self, address: str, pki: PkiFolder, registrations: Sequence[Register], *, client_certificates: bool = True
    ) -> None:
        super().__init__(OPTIONS if client_certificates else BOOTSTRAP_OPTIONS, registrations)
        self.health: health_aio.HealthServicer | None = None
        if client_certificates:
            self.health = health_aio.HealthServicer()
            health_pb2_grpc.add_HealthServicer_to_server(self.health, self._services)
            names = (*SERVICES, health_pb2.DESCRIPTOR.services_by_name["Health"].full_name, reflection.SERVICE_NAME)
            reflection.enable_server_reflection(names, self._services)
        self.port = _listen(self._server, address, _credentials(pki, client_certificates=client_certificates))

    async def serving(self, serves: bool) -> None:
        """Set the status that health checks report."""
        if self.health is not None:
            state = health_pb2.HealthCheckResponse.SERVING if serves else health_pb2.HealthCheckResponse.NOT_SERVING
            for name in ("", *SERVICES):
                await self.health.set(name, state)


class BridgedServer(_Server):
    """The users' services on a Unix socket, for the clients that `control.api.rest.grpc_bridge` passes on."""

    def __init__(self, address: str, registrations: Sequence[Register]) -> None:
        super().__init__(OPTIONS, registrations)
        try:
            self._server.add_insecure_port(address)
        except RuntimeError as error:
            raise ListenError(f"cannot listen on {address}: {_listen_problem(error)}") from None


def _listen(server: grpc.aio.Server, address: str, credentials: grpc.ServerCredentials) -> int:
    try:
        port: int = server.add_secure_port(address, credentials)
    except RuntimeError as error:
        raise ListenError(f"cannot listen on {address}: {_listen_problem(error)}") from None
    if not port:
        raise ListenError(f"cannot listen on {address}: is the port in use?")
    return port


def _listen_problem(error: RuntimeError) -> str:
    text = str(error)
    return "the port is in use" if "Address already in use" in text or "Failed to bind" in text else text


def _credentials(pki: PkiFolder, *, client_certificates: bool) -> grpc.ServerCredentials:
    loaded_stamp = [_stamp(pki)]
    lock = threading.Lock()

    def reload_if_changed() -> grpc.ServerCertificateConfiguration | None:
        # gRPC's threads call this on every handshake. None keeps the current certificate.
        with lock:
            try:
                stamp = _stamp(pki)
                if stamp == loaded_stamp[0]:
                    return None
                configuration = _configuration(pki)
            except Exception:
                log.exception("cannot reload the member's certificate: keeping the current certificate")
                return None
            loaded_stamp[0] = stamp
            return configuration

    return grpc.dynamic_ssl_server_credentials(
        _configuration(pki), reload_if_changed, require_client_authentication=client_certificates
    )


def _configuration(pki: PkiFolder) -> grpc.ServerCertificateConfiguration:
    pair = (pki.read(pki.key), pki.read(pki.certificate))
    return grpc.ssl_server_certificate_configuration([pair], root_certificates=pki.read(pki.ca_certificate))


def _stamp(pki: PkiFolder) -> tuple[int, ...]:
    """Return the modification times of the TLS files."""
    return tuple(path.stat().st_mtime_ns for path in (pki.certificate, pki.key, pki.ca_certificate))
