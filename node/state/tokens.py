"""Tokens of service accounts, for the volumes of this node's pods.

A pod's projected volumes say for whom (audience) and for how long a token is valid. The agent asks the leader for
it, bound to the pod, when the pod is set up and again when four fifths of the token's life are over (or a day), as the
kubelet does. While nobody answers, a token that is still valid stays; one that a previous agent fetched is read from
the pod's volume, so that adopting pods needs no control plane.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import msgspec

from steersman.clock import Clock
from steersman.types.core import Pod
from steersman.v1 import node_pb2

DEFAULT_LIFE_S: Final = 3600
REFRESH_SHARE: Final = 0.8  # of a token's life; the rest is for a control plane that is away
REFRESH_AT_LATEST_S: Final = 24 * 3600.0
RETRY_S: Final = 10.0  # after a refresh that failed

RequestToken = Callable[[node_pb2.AccountTokenRequest], Awaitable[node_pb2.AccountTokenResponse]]  # raises TokenError
TokenSpec = tuple[str, int]  # audience, seconds


class TokenError(Exception):
    """A token cannot be obtained right now; the message says why."""


@dataclass(frozen=True, slots=True)
class _CachedToken:
    token: str
    due: float  # when to fetch the next: seconds since the epoch
    ends: float


class _Times(msgspec.Struct, frozen=True):
    exp: float = 0.0
    iat: float = 0.0


def projected_tokens(pod: Pod) -> dict[TokenSpec, str]:
    """What tokens a pod's volumes show, and where below the pod's volumes each lies. Pure."""
    found: dict[TokenSpec, str] = {}
    for volume in pod.spec.volumes:
        for source in (volume.projected or {}).get("sources") or ():
            if "serviceAccountToken" in source:
                found[token_spec(source["serviceAccountToken"])] = (
                    f"{volume.name}/{source['serviceAccountToken']['path']}"
                )
    return found


def token_spec(source: Mapping[str, Any]) -> TokenSpec:
    """What a `serviceAccountToken` source asks for."""
    return source.get("audience", ""), int(source.get("expirationSeconds") or DEFAULT_LIFE_S)


def times(token: str) -> tuple[float, float]:
    """When a token was issued and when it expires, from its own claims; zeros if it has none."""
    try:
        body = token.split(".")[1]
        times = msgspec.json.decode(base64.urlsafe_b64decode(body + "=" * (-len(body) % 4)), type=_Times)
    except (IndexError, binascii.Error, msgspec.MsgspecError, ValueError):
        return 0.0, 0.0
    return times.iat, times.exp


class ServiceAccountTokens:
    """The tokens of all pods here.

    Args:
        pods_root: where the pods' directories are.
    """

    def __init__(self, ask: RequestToken, pods_root: Path, clock: Clock) -> None:
        self._ask = ask
        self._root = pods_root
        self._clock = clock
        self._held: dict[str, dict[TokenSpec, _CachedToken]] = {}

    def of(self, uid: str) -> dict[TokenSpec, str]:
        """The tokens of a pod."""
        return {wanted: held.token for wanted, held in self._held.get(uid, {}).items()}

    async def obtain(self, pod: Pod) -> None:
        """Fetch the pod's tokens that are missing or due.

        Raises:
            TokenError: one cannot be obtained, and there is no earlier one. An old one stays, even when it has expired:
                most pods do not ask the control plane for anything, and should keep running while that is away.
        """
        held = self._held.setdefault(pod.uid, {})
        for wanted, where in projected_tokens(pod).items():
            if wanted not in held and (found := self._left_by_another(pod, where)) is not None:
                held[wanted] = found
            await self.get(pod, wanted)

    async def get(self, pod: Pod, wanted: TokenSpec) -> str:
        """One token of a pod, fetched if it is missing or due. Raises TokenError, as `obtain`."""
        held = self._held.setdefault(pod.uid, {})
        present = held.get(wanted)
        if present is None or present.due <= self._now():
            try:
                held[wanted] = await self._fetch(pod, wanted)
            except TokenError:
                if present is None:
                    raise
        return held[wanted].token

    def next_in(self, pod: Pod) -> float:
        """Seconds until a token of the pod is due; a refresh that just failed is tried again after a pause."""
        due = min((held.due for held in self._held.get(pod.uid, {}).values()), default=0.0)
        return max(RETRY_S, due - self._now())

    def forget(self, uid: str) -> None:
        """The pod is gone."""
        self._held.pop(uid, None)

    async def _fetch(self, pod: Pod, wanted: TokenSpec) -> _CachedToken:
        audience, seconds = wanted
        response = await self._ask(
            node_pb2.AccountTokenRequest(
                namespace=pod.namespace,
                pod=pod.name,
                pod_uid=pod.uid,
                audience=audience,
                expiration_seconds=seconds,
            )
        )
        return _token(response.token, self._now(), float(response.life_seconds))

    def _left_by_another(self, pod: Pod, where: str) -> _CachedToken | None:
        with suppress(OSError, UnicodeDecodeError):
            token = (self._root / pod.uid / "volumes" / where).read_text("ascii")
            made, ends = times(token)
            if ends:
                return _token(token, self._now() - max(0.0, self._clock.now().timestamp() - made), ends - made)
        return None

    def _now(self) -> float:
        """Monotonic: a host's clock that is set back must not keep a token until it has expired."""
        return self._clock.monotonic()


def _token(token: str, made: float, life: float) -> _CachedToken:
    return _CachedToken(token, made + min(life * REFRESH_SHARE, REFRESH_AT_LATEST_S), made + life)
