"""gRPC channels to the Unix sockets of plug-ins, and the errors that plug-ins cause."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import grpc
import grpc.aio

from steersman_common.kubelet.sources import ConfigError

CHANNEL_OPTIONS: Final = (
    ("grpc.default_authority", "localhost"),  # servers in Go refuse a path as the authority
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),  # a restarted plug-in is called at once, without an earlier call's back-off
    ("grpc.max_receive_message_length", 64 << 20),  # some plug-ins list one device for each MiB of a GPU's memory
)


class PluginError(ConfigError):
    """A plug-in cannot be registered, or failed a call."""


def open_channel(socket: Path) -> grpc.aio.Channel:
    return grpc.aio.insecure_channel(f"unix:{socket}", options=CHANNEL_OPTIONS)


def rpc_error_text(code: grpc.StatusCode, details: str | None) -> str:
    """Describe a failed call as Go's clients do, so that users find the message in the plug-in's issue tracker."""
    name = "".join(part.capitalize() for part in code.name.split("_"))
    return f"rpc error: code = {name} desc = {details or ''}"
