"""The gRPC connections that arrived on the REST port (see `control.api.rest.grpc_bridge`).

gRPC sees only a Unix socket for these connections. The socket's random name identifies the real client.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import unquote

SOCKET_PREFIX: Final = "steersman-client-"


@dataclass(slots=True)
class BridgedClient:
    """The client of one connection.

    Attributes:
        certificate: its verified client certificate (DER), if it has one.
        address: its IP address.
        authenticated: whether any of its calls had valid credentials.
    """

    certificate: bytes | None
    address: str
    authenticated: bool = False


CLIENTS: Final[dict[str, BridgedClient]] = {}  # by socket name, while the connection is open


def client_of(context: Any) -> BridgedClient | None:
    """The client of a call, or None if the call did not come through the bridge."""
    _, prefix, rest = unquote(context.peer() or "").partition(SOCKET_PREFIX)
    return CLIENTS.get(prefix + rest)
