"""Identifies the caller of a gRPC call, by its connection's certificate and its metadata."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final
from urllib.parse import unquote

from steersman.errors import ApiError
from steersman_control.api.authentication import unauthorized
from steersman_control.ca.identity import Caller, SubjectCache, anonymous, forwarded_caller, from_auth_context
from steersman_control.transport import bridged

# A call's metadata: keys in lower case; values are strings or, for keys that end with -bin, bytes.
Metadata = Sequence[tuple[str, Any]]

AUTHORIZATION_KEY: Final = "authorization"  # metadata: "Bearer " and a token
_PEER = re.compile(r"ipv[46]:(.*):\d+")


class CallerResolver:
    """Identifies callers. `of_token` finds the holder of a bearer token, and raises ApiError."""

    def __init__(self, of_token: Callable[[str], Awaitable[Caller]]) -> None:
        self._subjects = SubjectCache()
        self._of_token = of_token

    def peer(self, context: Any, metadata: Metadata) -> Caller:
        """Return the holder of the connection's certificate, or the user that it forwards for. Raises ApiError."""
        return _forwarded(from_auth_context(context.auth_context(), self._subjects), metadata)

    async def user(self, context: Any, metadata: Metadata) -> Caller:
        """Return the holder of the call's token or certificate, who is anonymous without either. Raises ApiError.

        On the gRPC port, every connection has a certificate, and a call that also sends a bearer token comes from the
        token's holder. On the REST port, a certificate is optional and has precedence, as for REST requests.
        """
        auth = context.auth_context()
        if auth and auth.get("x509_pem_cert"):
            if token := _bearer(metadata):
                return await self._of_token(token)
            return _forwarded(from_auth_context(auth, self._subjects), metadata)
        client = bridged.client_of(context)
        if client is None:
            raise unauthorized()
        caller = self._subjects.caller(client.certificate) if client.certificate else anonymous()
        if caller.is_anonymous:
            token = _bearer(metadata)
            if not token:
                return caller
            caller = await self._of_token(token)
        client.authenticated = True
        return caller


def client_address(context: Any) -> str:
    """Return the IP address of a call's client, or "" if it is unknown."""
    if match := _PEER.fullmatch(unquote(context.peer() or "")):
        return match[1].strip("[]")
    client = bridged.client_of(context)
    return client.address if client is not None else ""


def _forwarded(peer: Caller, metadata: Metadata) -> Caller:
    try:
        return forwarded_caller(peer, metadata)
    except (PermissionError, ValueError) as error:
        raise ApiError("Forbidden", str(error)) from None


def _bearer(metadata: Metadata) -> str:
    """Return a call's bearer token, or "" if it has no credentials. Raises ApiError for any other credentials."""
    for key, value in metadata:
        if key == AUTHORIZATION_KEY:
            scheme, _, token = str(value).partition(" ")
            if scheme.lower() != "bearer" or not token.strip():
                raise unauthorized()
            return token.strip()
    return ""
