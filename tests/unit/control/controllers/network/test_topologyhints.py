from __future__ import annotations

import pytest

from steersman_control.controllers.network.topologyhints import wants_hints, zones_for


def endpoints(**counts: int) -> dict[str, str]:
    return {f"{zone}{number}": zone for zone, count in counts.items() for number in range(count)}


@pytest.mark.parametrize(
    ("there", "cpus", "served"),
    [
        ({"a": 3, "b": 3}, {"a": 8, "b": 8}, {"a": 3, "b": 3}),
        ({"a": 5, "b": 1}, {"a": 8, "b": 8}, {"a": 3, "b": 3}),
        ({"a": 6}, {"a": 8, "b": 4}, {"a": 4, "b": 2}),
        ({"a": 1}, {"a": 8, "b": 8}, {}),  # too few
        ({"a": 2, "b": 1}, {"a": 8, "b": 8}, {}),  # one would carry half more than its share
        ({"a": 9}, {"a": 8}, {}),  # there is but one zone
        ({"a": 3, "c": 3}, {"a": 8, "b": 8}, {}),  # a zone without ready nodes
    ],
)
def test_zones_are_served_by_their_share_of_cpus(there, cpus, served):
    found = zones_for(endpoints(**there), cpus)
    assert {zone: list(found.values()).count(zone) for zone in set(found.values())} == served
    if found:
        assert sum(found[name] == zone for name, zone in endpoints(**there).items()) == sum(
            min(there.get(zone, 0), served[zone]) for zone in served
        ), "no more are lent than needed"


def test_who_asks():
    assert wants_hints({"service.kubernetes.io/topology-mode": "Auto"})
    assert not wants_hints(
        {"service.kubernetes.io/topology-mode": "Auto", "service.kubernetes.io/topology-aware-hints": "x"}
    )
    assert not wants_hints({})
