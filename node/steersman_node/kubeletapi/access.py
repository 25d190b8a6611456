"""Decides who may use the kubelet API by asking the leader, as the kubelet does with TokenReviews and SubjectAccessReviews.

One call does both reviews, and also refuses revoked client certificates. Decisions are cached. Without a decision, the
request is refused. Reviews of unknown credentials are rate-limited, so that a pod cannot use its node to flood the
leader. Clients that were allowed before are exempt, so such a flood does not interrupt their scrapes.
"""

from __future__ import annotations

import hashlib
import math
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman.v1 import node_pb2
from steersman_common.transport.httpserver import PLAIN, Request, Response
from steersman_node.state.tokens import TokenError

ALLOWED_TTL_S: Final = 60.0  # how long a revoked credential or a removed role can still be used
REFUSED_TTL_S: Final = 5.0  # how long a new role binding can take to have an effect
MAX_DECISIONS: Final = 256  # the size of each cache: allowed and refused
REVIEWS_PER_SECOND: Final = 20
UNAUTHORIZED: Final = Response(401, PLAIN, b"Unauthorized\n")
TOO_MANY_REQUESTS: Final = Response(429, PLAIN, b"Too many requests with new credentials, please try again later.\n")

Review = Callable[[node_pb2.KubeletAccessRequest], Awaitable[node_pb2.KubeletAccessResponse]]  # raises TokenError


class _Decision(NamedTuple):
    refusal: Response | None
    expires_at: float


class AccessControl:
    def __init__(self, review: Review, clock: Clock) -> None:
        self._review = review
        self._clock = clock
        # Separate caches, so that refusals cannot push out the allowed clients. The keys are hashes of the reviews.
        self._allowed: OrderedDict[bytes, _Decision] = OrderedDict()
        self._refused: OrderedDict[bytes, _Decision] = OrderedDict()
        self._window_ends_at = -math.inf
        self._reviews_in_window = 0

    async def refusal(self, request: Request) -> Response | None:
        """The response with which to refuse a request, or None if it is allowed."""
        if not request.certificate and not request.authorization:
            return UNAUTHORIZED
        review = node_pb2.KubeletAccessRequest(
            certificate=request.certificate,
            authorization=request.authorization,
            method=request.method,
            path=request.path,
        )
        key, now = hashlib.sha256(review.SerializeToString()).digest(), self._clock.monotonic()
        cached = self._allowed.get(key) or self._refused.get(key)
        if cached is not None and now < cached.expires_at:
            return cached.refusal
        if key not in self._allowed and not self._take_review(now):
            return TOO_MANY_REQUESTS
        try:
            result = await self._review(review)
        except TokenError as error:
            return Response(503, PLAIN, f"cannot check the request's credentials: {error}\n".encode())
        refusal = None if result.allowed else _refusal(result)
        self._remember(key, _Decision(refusal, now + (ALLOWED_TTL_S if result.allowed else REFUSED_TTL_S)))
        return refusal

    def _take_review(self, now: float) -> bool:
        """Count a review in the current one-second window, and return whether it is within the rate limit."""
        if now >= self._window_ends_at:
            self._window_ends_at, self._reviews_in_window = now + 1, 0
        self._reviews_in_window += 1
        return self._reviews_in_window <= REVIEWS_PER_SECOND

    def _remember(self, key: bytes, decision: _Decision) -> None:
        self._allowed.pop(key, None)
        self._refused.pop(key, None)
        cache = self._allowed if decision.refusal is None else self._refused
        cache[key] = decision
        if len(cache) > MAX_DECISIONS:
            cache.popitem(last=False)


def _refusal(result: node_pb2.KubeletAccessResponse) -> Response:
    """Build the 401 or 403 response, with the kubelet's message."""
    if not result.user:
        return UNAUTHORIZED
    subresources = " ".join(result.subresources)
    message = f"Forbidden (user={result.user}, verb={result.verb}, resource=nodes, subresource(s)=[{subresources}])\n"
    return Response(403, PLAIN, message.encode())
