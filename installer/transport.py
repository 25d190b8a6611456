"""The installer's connection to the members, with time limits that follow --timeout."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from installer.host import Host
from node.controlplane.credentials import member_options
from steersman.transport import DEFAULT_TIMEOUT_S, GrpcTransport

CONNECTIONS_PER_REQUEST: Final = 5  # a member that is frozen must leave time to ask the others
MIN_CONNECT_TIMEOUT_S: Final = 3.0
REFUSED_FOR_S: Final = 5.0  # after this long, members that refuse connections are down rather than slow


class InstallerTransport(GrpcTransport):
    """Gives every call the host's `request_timeout_s`, even if that is longer than the SDK's default."""

    def __init__(self, host: Host, members: Sequence[str], credentials: grpc.ChannelCredentials) -> None:
        self._timeout_s = host.request_timeout_s
        super().__init__(
            members,
            credentials,
            limit_s=self._timeout_s,
            patience_s=REFUSED_FOR_S,
            connect_timeout_s=max(MIN_CONNECT_TIMEOUT_S, self._timeout_s / CONNECTIONS_PER_REQUEST),
        )
        self._options += member_options(members[0])

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        idempotent: bool = True,
    ) -> Any:
        timeout = max(timeout, self._timeout_s)
        return await super().unary(service, method, request, timeout=timeout, idempotent=idempotent)
