"""The cache and the rate limit in front of the leader's access reviews."""

from __future__ import annotations

from steersman.clock import ManualClock
from steersman.v1 import node_pb2
from steersman_common.transport.httpserver import Request
from steersman_node.kubeletapi.access import (
    ALLOWED_TTL_S,
    MAX_DECISIONS,
    REFUSED_TTL_S,
    REVIEWS_PER_SECOND,
    AccessControl,
)
from steersman_node.state.tokens import TokenError


class Leader:
    def __init__(self) -> None:
        self.clock = ManualClock()
        self.access = AccessControl(self._review, self.clock)
        self.allowed = {"scraper"}
        self.is_up = True
        self.reviews = 0

    async def _review(self, request: node_pb2.KubeletAccessRequest) -> node_pb2.KubeletAccessResponse:
        if not self.is_up:
            raise TokenError("there is no session with the control plane")
        self.reviews += 1
        return node_pb2.KubeletAccessResponse(allowed=request.authorization in self.allowed, user="someone")

    async def status(self, token: str) -> int:
        refusal = await self.access.refusal(Request("GET", "metrics", authorization=token))
        return refusal.status if refusal else 200


async def test_decisions_are_reused_until_they_expire() -> None:
    leader = Leader()
    assert (await leader.status("scraper"), await leader.status("new")) == (200, 403)
    leader.allowed = {"new"}
    assert (await leader.status("scraper"), await leader.status("new")) == (200, 403)
    leader.clock.advance(REFUSED_TTL_S)
    assert (await leader.status("scraper"), await leader.status("new")) == (200, 200)
    leader.clock.advance(ALLOWED_TTL_S - REFUSED_TTL_S)
    assert await leader.status("scraper") == 403


async def test_nothing_is_allowed_without_a_valid_decision() -> None:
    leader = Leader()
    assert await leader.status("scraper") == 200
    leader.is_up = False
    leader.clock.advance(ALLOWED_TTL_S)
    assert await leader.status("scraper") == 503


async def test_many_wrong_tokens_neither_flood_the_leader_nor_interrupt_a_scraper() -> None:
    leader = Leader()
    await leader.status("scraper")
    for number in range(2 * MAX_DECISIONS):
        leader.clock.advance(1)
        await leader.status(f"slow-{number}")
    leader.clock.advance(1)
    leader.reviews = 0
    statuses = [await leader.status(f"fast-{number}") for number in range(3 * REVIEWS_PER_SECOND)]
    assert (leader.reviews, statuses[-1]) == (REVIEWS_PER_SECOND, 429)
    assert await leader.status("scraper") == 200
