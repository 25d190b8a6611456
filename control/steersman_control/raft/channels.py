"""gRPC between members, with mutual TLS: for snapshots, and for the messages of members that do not support `stream`."""

from __future__ import annotations

import asyncio
import threading

import grpc
import grpc.aio

from steersman_common.process.cancellation import is_cancelled
from steersman_control.raft.interface import TlsFiles

OPTIONS = [
    ("grpc.max_send_message_length", -1),  # batches are bounded by what the core sends
    ("grpc.max_receive_message_length", -1),
    ("grpc.keepalive_time_ms", 2000),  # a peer that vanished silently is noticed in 4 s
    ("grpc.keepalive_timeout_ms", 2000),
    ("grpc.http2.ping_timeout_ms", 2000),  # the timeout that gRPC actually uses; its default is a minute
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
]
SERVER_OPTIONS = [
    *OPTIONS,
    ("grpc.http2.min_ping_interval_without_data_ms", 1000),
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.so_reuseport", 0),  # two processes on one port would share the members' streams
]


def open_channel(address: str, name: str, tls: TlsFiles) -> grpc.aio.Channel:
    """A new connection to a member. Raises OSError when the certificates cannot be read."""
    options = [
        *OPTIONS,
        ("grpc.ssl_target_name_override", name),
        ("grpc.use_local_subchannel_pool", 1),  # do not share an old channel's connection or its back-off
    ]
    return grpc.aio.secure_channel(address, channel_credentials(tls), options=options)


def channel_credentials(tls: TlsFiles) -> grpc.ChannelCredentials:
    """Load the client's TLS credentials."""
    return grpc.ssl_channel_credentials(tls.ca.read_bytes(), tls.key.read_bytes(), tls.certificate.read_bytes())


def server_credentials(tls: TlsFiles) -> grpc.ServerCredentials:
    """Return server credentials that require a client certificate, and reload their files for each connection.

    gRPC gets a new configuration only if the files have changed. Handshakes in other threads may still use the old
    configuration, and replacing it has been seen to crash gRPC.
    """

    def read() -> tuple[bytes, bytes, bytes]:
        return tls.key.read_bytes(), tls.certificate.read_bytes(), tls.ca.read_bytes()

    def configuration(files: tuple[bytes, bytes, bytes]) -> grpc.ServerCertificateConfiguration:
        key, certificate, ca = files
        return grpc.ssl_server_certificate_configuration([(key, certificate)], root_certificates=ca)

    current = [read()]
    lock = threading.Lock()

    def changed() -> grpc.ServerCertificateConfiguration | None:
        with lock:
            try:
                files = read()
            except OSError:  # the files are being replaced, so keep the current certificates
                return None
            if files == current[0]:
                return None
            current[0] = files
            return configuration(files)

    return grpc.dynamic_ssl_server_credentials(configuration(current[0]), changed, require_client_authentication=True)


def reason_of(error: BaseException) -> str:
    """Describe why a call ended. The caller reconnects in every case.

    A call that gRPC cancelled raises CancelledError in the task that awaits it. That error is re-raised only if the
    task itself is being cancelled.
    """
    if isinstance(error, asyncio.CancelledError) and is_cancelled():
        raise error
    return (error.details() if isinstance(error, grpc.aio.AioRpcError) else str(error)) or type(error).__name__
