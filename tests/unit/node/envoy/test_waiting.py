from __future__ import annotations

from contextlib import ExitStack

import pytest

from steersman_node.envoy.bodies import MAX_BUFFERED, buffered_size
from steersman_node.envoy.waiting import MEMORY, REQUESTS, Refusal, WaitingRequests


def fill(waiting: WaitingRequests, stack: ExitStack, route: str, size: int = 0) -> int:
    """Admit requests until one is refused, and return their number."""
    count = 0
    while waiting.refusal(route, size) is None:
        stack.enter_context(waiting.admitted(route, "default/web", size, is_monitor=False))
        count += 1
    return count


def test_flooded_routes_leave_room_for_others_within_the_limit_of_the_node():
    waiting = WaitingRequests()
    with ExitStack() as stack:
        admitted = [fill(waiting, stack, f"ingress/shop/{number}") for number in range(23)]
    assert admitted == [REQUESTS.route] * 2 + [REQUESTS.assured] * 20 + [0]
    assert waiting.by_route() == {}
    assert waiting.expected_memory() == 0


def test_largest_upload_still_waits_beside_flooded_routes():
    waiting = WaitingRequests()
    with ExitStack() as stack:
        for number in range(4):
            fill(waiting, stack, f"ingress/shop/{number}", MAX_BUFFERED)
        assert waiting.by_route()["ingress/shop/0"] * MAX_BUFFERED == MEMORY.route
        assert waiting.refusal("ingress/shop/0", 1) is Refusal.MEMORY
        assert waiting.refusal("ingress/blog/site", MAX_BUFFERED) is None


@pytest.mark.parametrize(
    ("headers", "size"),
    [
        ({"content-length": "1000"}, 1000),
        ({"content-length": "50000000"}, MAX_BUFFERED),
        ({}, MAX_BUFFERED),
        ({"content-type": "application/grpc+proto"}, None),
        ({"upgrade": "websocket"}, None),
    ],
)
def test_size_that_a_body_is_charged(headers: dict[str, str], size: int | None):
    assert buffered_size(headers) == size
