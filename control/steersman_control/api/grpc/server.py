"""The member's gRPC ports, with mutual TLS.

There are two ports, because Python's gRPC server cannot make client certificates optional. The main port requires a
certificate from the cluster's CA, and the TLS handshake rejects invalid, foreign and expired certificates. The
bootstrap port serves only `NodeBootstrap`, for hosts that have a join token but no certificate yet. Users who have a
token instead of a certificate call through the REST port (`BridgedServer`).

A server takes only `Service`s, and registers each method behind the chain of guards.

The server's certificate is read again when its file changes, at the next handshake, so renewal needs no restart.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Sequence
from typing import Any, Final

import grpc
import grpc.aio
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message_factory import GetMessageClass

from steersman.transport import FIXED_WINDOW
from steersman_control.api.grpc.exchange import GrpcChain, GuardedHandler
from steersman_control.api.grpc.standard import StandardServices
from steersman_control.api.limits import ALL_HEADERS_BYTES
from steersman_control.ca.files import PkiFolder
from steersman_control.transport.rpc import Service

log = logging.getLogger("control.api")

MIB: Final = 1 << 20
_CONNECTION_OPTIONS: Final = (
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
OPTIONS: Final = (
    *_CONNECTION_OPTIONS,
    # Larger than an object may be, so that an oversized one gets a clear error that states its size.
    ("grpc.max_receive_message_length", 16 * MIB),
    # Between these two limits, gRPC would refuse calls at random.
    ("grpc.max_metadata_size", ALL_HEADERS_BYTES),
    ("grpc.absolute_max_metadata_size", ALL_HEADERS_BYTES),
)
# The bootstrap port is open to anybody, so its limit is small: enough for a name, a token and a certificate request.
BOOTSTRAP_OPTIONS: Final = (*_CONNECTION_OPTIONS, ("grpc.max_receive_message_length", 64 << 10))

_HANDLER_TYPES: Final = {  # by whether the requests and the responses are streams
    (False, False): grpc.unary_unary_rpc_method_handler,
    (False, True): grpc.unary_stream_rpc_method_handler,
    (True, False): grpc.stream_unary_rpc_method_handler,
    (True, True): grpc.stream_stream_rpc_method_handler,
}


class ListenError(Exception):
    """A port could not be opened; the message says which and why."""


class _Server:
    """A gRPC server.

    Attributes:
        services: all that it serves.
    """

    def __init__(self, options: Sequence[tuple[str, int]], chain: GrpcChain, services: Sequence[Service]) -> None:
        self.services = services
        self._server = grpc.aio.server(options=options)
        for service in services:
            methods = {method.name: _handler(method, chain.guard(service, method.name)) for method in service.methods}
            # Whole services, because gRPC keeps a future for each registered method, and scans them all on each call.
            handler = grpc.method_handlers_generic_handler(service.descriptor.full_name, methods)
            self._server.add_generic_rpc_handlers((handler,))

    async def start(self) -> None:
        """Serve."""
        await self._server.start()

    async def stop(self, grace_s: float) -> None:
        """Refuse new calls, wait up to `grace_s` for running calls, and then cancel them."""
        await self._server.stop(grace_s)


class _ApiServer(_Server):
    """A server that also has health checks and reflection."""

    def __init__(self, chain: GrpcChain, services: Sequence[Service]) -> None:
        self._standard = StandardServices(services)
        super().__init__(OPTIONS, chain, (*services, *self._standard.services))

    async def set_serving(self, serves: bool) -> None:
        """Set the status that health checks report."""
        await self._standard.set_serving(serves)


class GrpcServer(_ApiServer):
    """The main port."""

    def __init__(self, address: str, pki: PkiFolder, chain: GrpcChain, services: Sequence[Service]) -> None:
        super().__init__(chain, services)
        self.port = _listen(self._server, address, _credentials(pki, client_certificates=True))


class BootstrapServer(_Server):
    """The port for hosts that have no valid certificate."""

    def __init__(self, address: str, pki: PkiFolder, chain: GrpcChain, service: Service) -> None:
        super().__init__(BOOTSTRAP_OPTIONS, chain, (service,))
        self.port = _listen(self._server, address, _credentials(pki, client_certificates=False))


class BridgedServer(_ApiServer):
    """The users' services on a Unix socket, for the clients that `steersman_control.api.rest.grpc_bridge` passes on."""

    def __init__(self, address: str, chain: GrpcChain, services: Sequence[Service]) -> None:
        super().__init__(chain, services)
        try:
            self._server.add_insecure_port(address)
        except RuntimeError as error:
            raise ListenError(f"cannot listen on {address}: {_listen_problem(error)}") from None


def _handler(method: MethodDescriptor, serve: GuardedHandler) -> Any:
    return _HANDLER_TYPES[method.client_streaming, method.server_streaming](
        serve, GetMessageClass(method.input_type).FromString, GetMessageClass(method.output_type).SerializeToString
    )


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
