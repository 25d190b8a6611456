"""Identifies a caller by client certificate, then by bearer token. Without either, the caller is anonymous.

Certificates were verified by TLS against the cluster's CA; here they are only read, once each. A token is passed to
each method until one recognizes it: join tokens, the static file, service accounts, OIDC. Invalid credentials are
refused; the request is never treated as if it had none. The reason is logged and not sent, because it would help
someone guessing credentials.
"""

from __future__ import annotations

import base64
import binascii
import logging
from collections.abc import Mapping, Sequence
from typing import Any, Final

from steersman.errors import ApiError
from steersman_control.api.authentication.oidc import Oidc, OidcError
from steersman_control.api.authentication.revocation import Revocations
from steersman_control.api.authentication.service_accounts import ServiceAccountTokens, TokenError
from steersman_control.api.authentication.tokens import BootstrapTokens, StaticTokens
from steersman_control.ca.identity import Caller, SubjectCache, anonymous

log = logging.getLogger("control.api")

AUTHORIZATION: Final = "Authorization"
SUBPROTOCOLS: Final = "Sec-WebSocket-Protocol"
# How browsers, which cannot set headers, send a token.
SUBPROTOCOL_PREFIX: Final = "base64url.bearer.authorization.k8s.io."


class Authenticator:
    """Identifies the caller. Methods that are not configured accept no token."""

    def __init__(
        self,
        subjects: SubjectCache | None = None,
        *,
        bootstrap: BootstrapTokens | None = None,
        static: StaticTokens | None = None,
        accounts: ServiceAccountTokens | None = None,
        oidc: Oidc | None = None,
        revocations: Revocations | None = None,
    ) -> None:
        self.revocations = revocations
        self._subjects = subjects or SubjectCache()
        self._bootstrap = bootstrap
        self._static = static
        self._accounts = accounts
        self._oidc = oidc

    async def authenticate(self, certificate_pem: bytes | None, headers: Mapping[str, str]) -> Caller:
        """Return a request's caller.

        `certificate_pem` is the connection's verified client certificate, if any, as PEM or DER.

        Raises:
            ApiError: 401, the credentials are not valid.
        """
        caller = await self.identify(certificate_pem, headers)
        if self.revocations is not None and not caller.is_anonymous:
            await self.revocations.admit(caller)
        return caller

    async def identify(self, certificate_pem: bytes | None, headers: Mapping[str, str]) -> Caller:
        """Like `authenticate`, for a caller that checks revocation itself."""
        caller = self._subjects.caller(certificate_pem) if certificate_pem else anonymous()
        if caller.is_anonymous and (token := bearer(headers)) is not None:
            return await self.of_token(token)
        return caller

    async def of_token(self, token: str) -> Caller:
        """Return the caller that a bearer token for the API belongs to, even if it is revoked. Raises ApiError 401."""
        try:
            return (await self._owner(token, ()))[0]
        except CredentialError as error:
            log.info("rejected a token: %s", error)
            raise unauthorized() from None

    async def token(self, token: str, audiences: Sequence[str] = ()) -> tuple[Caller, tuple[str, ...]]:
        """Return the token's owner, and which of `audiences` it is valid for. The default audience is the API.

        Raises:
            CredentialError: the token is not valid; the message says why.
        """
        caller, valid_audiences = await self._owner(token, audiences)
        if self.revocations is not None:
            try:
                await self.revocations.admit(caller)
            except ApiError as error:
                raise CredentialError(error.message) from None
        return caller, valid_audiences

    async def _owner(self, token: str, audiences: Sequence[str]) -> tuple[Caller, tuple[str, ...]]:
        caller: Caller | None = None
        if self._bootstrap is not None:
            caller = await self._bootstrap.caller(token)
        if caller is None and self._static is not None:
            caller = self._static.caller(token)
        if caller is not None:
            return caller, self._api_audiences(audiences)
        try:
            if self._accounts is not None and (result := await self._accounts.check(token, audiences)) is not None:
                return result
            if self._oidc is not None and (caller := await self._oidc.caller(token)) is not None:
                return caller, self._api_audiences(audiences)
        except (TokenError, OidcError) as error:
            raise CredentialError(str(error)) from None
        raise CredentialError("the token is not recognized by this cluster")

    def _api_audiences(self, audiences: Sequence[str]) -> tuple[str, ...]:
        """Return the requested audiences that are the API's, for a token that has no audience of its own.

        Raises CredentialError if only other audiences were requested.
        """
        api_audiences = self._accounts.audiences if self._accounts is not None else ()
        matching = (
            tuple(audience for audience in audiences if audience in api_audiences)
            if audiences
            else tuple(api_audiences)
        )
        if audiences and not matching:
            raise CredentialError(f"the token's audience is the API server, not {', '.join(audiences)}")
        return matching


class CredentialError(Exception):
    """A token is not valid."""


def bearer(headers: Mapping[str, str]) -> str | None:
    """Return the request's bearer token, or None if it has no supported credentials.

    Raises ApiError if the token is malformed.
    """
    value = headers.get(AUTHORIZATION) or headers.get(AUTHORIZATION.lower())
    if value:
        scheme, _, token = value.strip().partition(" ")
        if scheme.lower() != "bearer":
            return None  # Basic and the like do not count as credentials here, as in Kubernetes
        if not token.strip():
            raise unauthorized()
        return token.strip()
    for protocol in (headers.get(SUBPROTOCOLS) or "").split(","):
        encoded = protocol.strip()
        if encoded.startswith(SUBPROTOCOL_PREFIX):
            encoded = encoded.removeprefix(SUBPROTOCOL_PREFIX)
            try:
                return base64.urlsafe_b64decode(encoded + "=" * (-len(encoded) % 4)).decode()
            except (binascii.Error, ValueError):
                raise unauthorized() from None
    return None


def unauthorized() -> ApiError:
    """Return Kubernetes' plain 401 error. It gives no reason, which would help someone guessing credentials."""
    return ApiError("Unauthorized", "Unauthorized")


def peer_certificate(transport: Any) -> bytes | None:
    """Return the verified client certificate (DER) of an asyncio connection, or None."""
    tls = transport.get_extra_info("ssl_object") if transport is not None else None
    certificate: bytes | None = tls.getpeercert(binary_form=True) if tls is not None else None
    return certificate
