"""Authenticates ID tokens from an external OpenID Connect issuer.

The issuer's keys are found by discovery (`/.well-known/openid-configuration`, then its `jwks_uri`) and cached. A token
that no known key signed causes a new fetch, at most once per `REFETCH_S`, so bad tokens cannot flood the issuer. Cached keys
stay valid while the issuer is unreachable.

The flags have the same meaning as in Kubernetes. The user and groups come from claims, and a prefix keeps them apart
from the cluster's own names. Unless the user name is an e-mail address, its default prefix is the issuer's URL and "#".
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any, Final

import aiohttp
import jwt
import msgspec

from steersman.clock import Clock
from steersman_common.images.proxies import proxy_for
from steersman_common.transport import networkerrors
from steersman_common.transport.tls import client_context
from steersman_control.ca.identity import AUTHENTICATED, CREDENTIAL_ID, Caller
from steersman_control.ca.service_account_keys import verify
from steersman_control.config.member import OidcConfig
from steersman_control.transport.http import body_of

log = logging.getLogger("control.api")

# The minimum interval between fetches for unknown keys. A key rotation is noticed within this time.
REFETCH_S: Final = 10.0
TIMEOUT_S: Final = 10.0  # for one fetch
BODY_LIMIT: Final = 1 << 20  # the maximum size of a response, in bytes
NO_PREFIX: Final = "-"
NOT_BEFORE_LEEWAY_S: Final = 60  # how far the issuer's clock may be ahead
ISSUER_ALIASES: Final = {"accounts.google.com": "https://accounts.google.com"}  # Google's tokens can omit the scheme


class OidcError(Exception):
    """A token from the issuer is not valid; the message says why."""


def caller_of(config: OidcConfig, claims: Mapping[str, Any], now: float) -> Caller:
    """Return the caller that verified claims identify. Pure. Raises OidcError."""
    if _time(claims, "exp") < int(now):
        raise OidcError("the token has expired")
    if _time(claims, "nbf") > now + NOT_BEFORE_LEEWAY_S:
        raise OidcError("the token is not valid yet")
    audience = claims.get("aud", ())
    audiences = (audience,) if isinstance(audience, str) else audience
    if not isinstance(audiences, list | tuple) or config.client_id not in audiences:
        raise OidcError(f"the token was not issued for the client ID {config.client_id}")
    for name, value in config.required_claims.items():
        if claims.get(name) != value:
            raise OidcError(f"the token's claim {name} is not {value!r}")
    user = claims.get(config.username_claim)
    if not isinstance(user, str) or not user:
        raise OidcError(f"the token lacks the username claim {config.username_claim}")
    if config.username_claim == "email" and claims.get("email_verified", True) is not True:
        raise OidcError("the token's e-mail address is not verified")
    groups = claims.get(config.groups_claim) if config.groups_claim else None
    if groups is None:
        groups = ()
    elif isinstance(groups, str):
        groups = (groups,)
    if not isinstance(groups, list | tuple) or not all(isinstance(group, str) for group in groups):
        raise OidcError(f"the token's claim {config.groups_claim} must be a string or a list of strings")
    prefix = config.username_prefix
    if not prefix and config.username_claim != "email":
        prefix = f"{config.issuer_url}#"
    if prefix == NO_PREFIX:
        prefix = ""
    prefixed_groups = [config.groups_prefix + group for group in groups]
    token_id = claims.get("jti")
    extra = {CREDENTIAL_ID: (f"JTI={token_id}",)} if token_id and isinstance(token_id, str) else {}
    return Caller(prefix + user, frozenset((*prefixed_groups, AUTHENTICATED)), extra=extra)


def _time(claims: Mapping[str, Any], name: str) -> float:
    """Return a claim's Unix time, or 0 if it is absent. Some issuers write the number as a string."""
    try:
        seconds = float(claims.get(name) or 0)
    except (TypeError, ValueError, OverflowError):
        seconds = math.nan
    if not math.isfinite(seconds):
        raise OidcError(f"the token's claim {name} must be a number")
    return seconds


Fetch = Callable[[str], Awaitable[dict[str, Any]]]


class Oidc:
    """Verifies the ID tokens of one issuer."""

    def __init__(self, config: OidcConfig, clock: Clock, fetch: Fetch | None = None) -> None:
        self._config = config
        self._clock = clock
        self._fetch = fetch or _Fetcher(config.ca_pem)
        self._keys: list[jwt.PyJWK] = []
        self._fetched_at = float("-inf")
        self._fetch_lock = asyncio.Lock()

    async def caller(self, token: str) -> Caller | None:
        """Return the token's owner, or None if it is from another issuer. Raises OidcError."""
        try:
            header = jwt.get_unverified_header(token)
            unverified = jwt.decode(token, options={"verify_signature": False})
        except jwt.PyJWTError:
            return None
        issuer = str(unverified.get("iss"))
        if self._config.issuer_url not in (issuer, ISSUER_ALIASES.get(issuer)):
            return None
        algorithm = str(header.get("alg", ""))
        if algorithm not in self._config.signing_algorithms:
            raise OidcError(
                f"the token uses the signing algorithm {algorithm}, but the accepted algorithms are "
                f"{', '.join(self._config.signing_algorithms)}"
            )
        key_id = str(header.get("kid") or "")
        try:
            claims = self._verify(token, key_id, algorithm)
        except OidcError:
            async with self._fetch_lock:
                if self._clock.monotonic() - self._fetched_at >= REFETCH_S:
                    self._fetched_at = self._clock.monotonic()
                    await self._refresh_keys()
            claims = self._verify(token, key_id, algorithm)
        return caller_of(self._config, claims, self._clock.now().timestamp())

    def _verify(self, token: str, key_id: str, algorithm: str) -> dict[str, Any]:
        """Return the claims of a token that a known key signed. Without a key ID, all keys are tried."""
        problem = "the token is signed by a key that its issuer does not publish"
        for key in self._keys:
            if key_id and key.key_id != key_id:
                continue
            try:
                return verify(token, key.key, algorithm)
            except (jwt.PyJWTError, TypeError, ValueError) as error:
                problem = f"the token's signature is invalid: {error}"
        raise OidcError(problem)

    async def _refresh_keys(self) -> None:
        issuer = self._config.issuer_url
        try:
            async with asyncio.timeout(TIMEOUT_S):
                discovery = await self._fetch(f"{issuer.rstrip('/')}/.well-known/openid-configuration")
                if discovery.get("issuer") != issuer:
                    raise OidcError(
                        f"issuer mismatch: the discovery document of {issuer} names the issuer {discovery.get('issuer')}"
                    )
                keys = (await self._fetch(str(discovery.get("jwks_uri", "")))).get("keys", ())
        except aiohttp.ClientHttpProxyError as error:  # its text has the proxy's password
            raise OidcError(
                f"cannot fetch the OIDC issuer's keys: the HTTP proxy returned status {error.status}"
            ) from None
        except (OSError, TimeoutError, ValueError, aiohttp.ClientError) as error:
            log.warning(
                "cannot fetch the signing keys of the OIDC issuer %s: %s", issuer, networkerrors.describe(error)
            )
            raise OidcError("cannot fetch the signing keys of the OIDC issuer") from None
        self._keys = []
        for key in keys:
            with suppress(jwt.PyJWTError):  # an unsupported key type: tokens signed with it are not accepted
                self._keys.append(jwt.PyJWK(key))


class _Fetcher:
    """Fetches JSON documents over HTTPS, through the environment's HTTP proxy if it has one."""

    def __init__(self, ca_pem: str) -> None:
        self._tls = client_context(ca_pem)

    async def __call__(self, url: str) -> dict[str, Any]:
        if not url.startswith("https://"):
            raise ValueError(f"{url!r} is not an https URL")
        proxy = proxy_for(url, os.environ)
        async with aiohttp.ClientSession() as session, session.get(url, ssl=self._tls, proxy=proxy) as response:
            response.raise_for_status()
            body = await body_of(response, BODY_LIMIT)
        document: dict[str, Any] = msgspec.json.decode(body, type=dict[str, Any])
        return document
