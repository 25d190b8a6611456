"""Which kept logs go when the budget is used up, over generated cases."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from steersman_common.pods.keptlogs import KeptLog, KeptPod
from steersman_node.keptlogs.files import Entry
from steersman_node.keptlogs.shares import over_budget


def entry(rng: random.Random, number: int) -> Entry:
    log = KeptLog("main", finished_at=f"{number:04}", failed=rng.random() < 0.3, size=rng.randrange(1 << 19))
    return Entry(KeptPod("web", str(number), "node-1", "", (log,)), rng.choice("aaaaaabbc"))


@pytest.mark.parametrize("seed", range(50))
def test_the_rest_fits_and_shares_and_failures_are_spared(seed: int) -> None:
    rng = random.Random(seed)
    entries = [entry(rng, number) for number in range(rng.randrange(1, 80))]
    budget = rng.randrange(1, 12) << 20
    victims = over_budget(entries, budget)
    kept = [entry for entry in entries if entry not in victims]
    used = Counter[str]()
    for candidate in entries:
        used[candidate.namespace_uid] += candidate.cost
    rest = sum(entry.cost for entry in kept)
    assert rest <= budget
    assert not victims or rest + victims[-1].cost > budget
    for victim in victims:
        assert used[victim.namespace_uid] > budget / len(used)
        neighbours = [entry.pod for entry in kept if entry.namespace_uid == victim.namespace_uid]
        assert all((pod.failed, pod.ended_at) > (victim.pod.failed, victim.pod.ended_at) for pod in neighbours)
