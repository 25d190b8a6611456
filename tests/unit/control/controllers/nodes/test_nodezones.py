from __future__ import annotations

import math
from typing import Any

import pytest

from steersman.types import Node
from steersman_control.controllers.nodes.nodezones import EVICTION_INTERVAL_S, SLOW_EVICTION_INTERVAL_S, Zones


def node(name: str, zone: str = "") -> Any:
    return Node.from_dict({"metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": zone}}})


def zones(**counts: tuple[int, int]) -> Zones:
    """By zone: how many of how many nodes are lost. They are called a0, a1, …"""
    found = Zones()
    for zone, (lost, there) in counts.items():
        for number in range(there):
            found.note(node(f"{zone}{number}", zone), ready=number >= lost)
    return found


@pytest.mark.parametrize(
    ("counts", "turns"),
    [
        ({"a": (1, 3)}, [0.0]),
        ({"a": (2, 3)}, [0.0, EVICTION_INTERVAL_S]),  # few: whatever their share
        ({"a": (3, 10)}, [0.0, EVICTION_INTERVAL_S, 2 * EVICTION_INTERVAL_S]),
        ({"a": (6, 10)}, [math.inf] * 6),
        ({"a": (40, 60)}, [0.0, SLOW_EVICTION_INTERVAL_S, 2 * SLOW_EVICTION_INTERVAL_S]),
        ({"a": (3, 3), "b": (0, 3)}, [0.0, EVICTION_INTERVAL_S, 2 * EVICTION_INTERVAL_S]),  # a zone without power
        ({"a": (1, 1)}, [math.inf]),  # more likely our fault than everybody's
        ({"a": (3, 3), "b": (2, 2)}, [math.inf] * 3),
    ],
)
def test_turns_come_slowly_or_not_at_all_when_many_nodes_are_lost(counts: Any, turns: list[float]) -> None:
    found = zones(**counts)
    assert [found.turn(f"a{number}", 100.0) for number in range(len(turns))] == turns


def test_a_node_keeps_its_turn_until_it_is_back() -> None:
    found = zones(a=(2, 9))
    assert [found.turn("a0", 0.0), found.turn("a1", 0.0), found.turn("a1", 4.0)] == [
        0.0,
        EVICTION_INTERVAL_S,
        EVICTION_INTERVAL_S - 4,
    ]
    found.note(node("a1", "a"), ready=True)
    found.note(node("a1", "a"), ready=False)
    assert found.turn("a1", 100.0) == 0.0
    found.forget("a1")
    assert found.turn("a0", 100.0) == 0.0
