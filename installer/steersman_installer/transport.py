"""The installer's connection to the members, with time limits that follow --timeout."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S, GrpcTransport
from steersman_installer.host import MIN_REQUEST_TIMEOUT_S, Host
from steersman_node.controlplane.credentials import member_options

CONNECTIONS_PER_REQUEST: Final = 5  # a member that is frozen must leave time to ask the others
MIN_CONNECT_TIMEOUT_S: Final = 3.0


class InstallerTransport(GrpcTransport):
    """Waits for a slow member for the host's `request_timeout_s`, even if that is longer than the SDK's default.

    The first attempt is short, so that members which are down or have no leader are reported soon.
    """

    def __init__(self, host: Host, members: Sequence[str], credentials: grpc.ChannelCredentials) -> None:
        self._timeout_s = host.request_timeout_s
        super().__init__(
            members,
            credentials,
            patience_s=MIN_REQUEST_TIMEOUT_S,
            connect_timeout_s=max(MIN_CONNECT_TIMEOUT_S, self._timeout_s / CONNECTIONS_PER_REQUEST),
        )
        self._options += member_options(members[0])

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,  # noqa: ARG002 - the host decides
        idempotent: bool = True,
    ) -> Any:
        if idempotent and self._timeout_s > MIN_REQUEST_TIMEOUT_S:
            try:
                return await super().unary(service, method, request, timeout=MIN_REQUEST_TIMEOUT_S)
            except ApiError as error:
                if error.reason != "Timeout":
                    raise
        return await super().unary(service, method, request, timeout=self._timeout_s, idempotent=idempotent)
