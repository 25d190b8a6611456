"""The gRPC connections that arrived on the REST port (see `steersman_control.api.rest.grpc_bridge`).

gRPC sees only a Unix socket for these connections. The socket's name identifies the real client. Other processes
can see that name, and only a socket with exactly the same address is impossible for them to bind.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import unquote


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


CLIENTS: Final[dict[str, BridgedClient]] = {}  # by the socket's gRPC address, while the connection is open


def client_of(context: Any) -> BridgedClient | None:
    """The client of a call, or None if the call did not come through the bridge."""
    return CLIENTS.get(unquote(context.peer() or ""))
