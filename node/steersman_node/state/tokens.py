"""Tokens of service accounts, for the volumes of this node's pods.

A pod's projected volumes specify each token's audience and lifetime. As the kubelet does, the agent requests a
pod-bound token when the pod is set up, and again after 80% of its lifetime or a day. The old token is kept while the
leader is unavailable. A restarted agent reads tokens from the pods' volumes, so adopting pods needs no control plane.

A token is also replaced when a suspend or a jump takes the cluster's clock near its expiry, or back before its issue.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec

from steersman.clock import Clock
from steersman.types.core import Pod
from steersman.v1 import node_pb2
from steersman_common.kubelet.payload import TokenSpec, token_spec
from steersman_node.host.isolation import InThread, in_thread

# Refresh a token after this fraction of its lifetime. The rest covers a control plane outage.
REFRESH_SHARE: Final = 0.8
REFRESH_AT_LATEST_S: Final = 24 * 3600.0
RETRY_S: Final = 10.0  # the delay before retrying a failed refresh
SET_BACK_S: Final = 10.0  # less than the 30 s by which members accept a token before its time of issue

RequestToken = Callable[[node_pb2.AccountTokenRequest], Awaitable[node_pb2.AccountTokenResponse]]  # raises TokenError


class TokenError(Exception):
    """A token cannot be obtained right now; the message says why."""


@dataclass(frozen=True, slots=True)
class _CachedToken:
    token: str
    due: float  # monotonic time of the next refresh
    issued: float  # Unix time
    stale: float  # Unix time at which most of its validity is over


class _PrivateClaims(msgspec.Struct, frozen=True):
    warnafter: float = 0.0  # the requested expiry of a token whose validity was extended


class _Claims(msgspec.Struct, frozen=True):
    exp: float = 0.0
    iat: float = 0.0
    kubernetes: _PrivateClaims = msgspec.field(name="kubernetes.io", default=_PrivateClaims())


def projected_tokens(pod: Pod) -> dict[TokenSpec, str]:
    """Return the tokens that a pod's volumes project, each with its path below the pod's volume directory. Pure."""
    paths: dict[TokenSpec, str] = {}
    for volume in pod.spec.volumes:
        for source in (volume.projected or {}).get("sources") or ():
            if "serviceAccountToken" in source:
                paths[token_spec(source["serviceAccountToken"])] = (
                    f"{volume.name}/{source['serviceAccountToken']['path']}"
                )
    return paths


def times(token: str) -> tuple[float, float]:
    """When a token was issued and when it expires, from its own claims; zeros if it has none."""
    claims = _claims(token)
    return claims.iat, claims.exp


def _claims(token: str) -> _Claims:
    try:
        body = token.split(".")[1]
        return msgspec.json.decode(base64.urlsafe_b64decode(body + "=" * (-len(body) % 4)), type=_Claims)
    except (IndexError, binascii.Error, msgspec.MsgspecError, ValueError):
        return _Claims()


class ServiceAccountTokens:
    """The tokens of all pods here.

    Args:
        pods_root: where the pods' directories are.
    """

    def __init__(self, ask: RequestToken, pods_root: Path, clock: Clock, run_in_thread: InThread = in_thread) -> None:
        self._in_thread = run_in_thread
        self._request_token = ask
        self._root = pods_root
        self.clock = clock
        self._cache: dict[str, dict[TokenSpec, _CachedToken]] = {}

    def of(self, uid: str) -> dict[TokenSpec, str]:
        """Return the tokens of a pod."""
        return {spec: cached.token for spec, cached in self._cache.get(uid, {}).items()}

    async def obtain(self, pod: Pod) -> None:
        """Fetch the pod's tokens that are missing or due.

        Raises:
            TokenError: a token cannot be fetched, and none is cached. A cached token is kept even after it expires,
                because most pods never use it and should keep running while the control plane is unavailable.
        """
        tokens = self._cache.setdefault(pod.uid, {})
        for spec, path in projected_tokens(pod).items():
            if spec not in tokens and (stored := await self._in_thread(self._read_from_volume, pod, path)):
                tokens[spec] = stored
            await self.get(pod, spec)

    async def get(self, pod: Pod, spec: TokenSpec) -> str:
        """One token of a pod, fetched if it is missing or due. Raises TokenError, as `obtain`."""
        tokens = self._cache.setdefault(pod.uid, {})
        cached = tokens.get(spec)
        if cached is None or self._due_in(cached) <= 0:
            try:
                tokens[spec] = await self._fetch(pod, spec)
            except TokenError:
                if cached is None:
                    raise
        return tokens[spec].token

    def next_in(self, pod: Pod) -> float:
        """Seconds until a token of the pod is due; a refresh that just failed is tried again after a pause."""
        return max(RETRY_S, min(map(self._due_in, self._cache.get(pod.uid, {}).values()), default=0.0))

    def forget(self, uid: str) -> None:
        """Drop the tokens of a deleted pod."""
        self._cache.pop(uid, None)

    async def _fetch(self, pod: Pod, spec: TokenSpec) -> _CachedToken:
        audience, seconds = spec
        response = await self._request_token(
            node_pb2.AccountTokenRequest(
                namespace=pod.namespace,
                pod=pod.name,
                pod_uid=pod.uid,
                audience=audience,
                expiration_seconds=seconds,
            )
        )
        return self._cached(response.token, self.clock.now().timestamp(), response.life_seconds)

    def _read_from_volume(self, pod: Pod, path: str) -> _CachedToken | None:
        with suppress(OSError, UnicodeDecodeError):
            token = (self._root / pod.uid / "volumes" / path).read_text("ascii")
            if (claims := _claims(token)).exp:
                return self._cached(token, claims.iat, (claims.kubernetes.warnafter or claims.exp) - claims.iat)
        return None

    def _cached(self, token: str, issued: float, requested_life_s: float) -> _CachedToken:
        claims, age_s = _claims(token), max(0.0, self.clock.now().timestamp() - issued)
        due = self.clock.monotonic() - age_s + min(requested_life_s * REFRESH_SHARE, REFRESH_AT_LATEST_S)
        dated = claims.iat or issued  # just after a jump, the leader still issues tokens with its old time
        return _CachedToken(token, due, dated, dated + max(requested_life_s, claims.exp - claims.iat) * REFRESH_SHARE)

    def _due_in(self, cached: _CachedToken) -> float:
        now = self.clock.now().timestamp()
        if now < cached.issued - SET_BACK_S:
            return 0.0
        return min(cached.due - self.clock.monotonic(), cached.stale - now)
