"""The choice of nodes to test, and the confirmation of results, in simulated clusters."""

from __future__ import annotations

import itertools
import random
from collections import Counter
from collections.abc import Callable

import pytest

from steersman_net.paths import MAX_FAILING, SIZES_PER_STEP, WINDOW, Loss, Paths, Round, SizeSearch
from steersman_node.network.networkhealth import PERIOD_S, RETEST_S

SILENT, SMALL = Loss(), Loss(1250)
LEASE_S = 8.0
FAILED_ROUND_S = 3  # the waits for replies that do not come
Fault = Callable[[str, str], Loss | None]


def no_fault(_source: str, _destination: str) -> None:
    return None


def cut(one: str, other: str, loss: Loss = SILENT) -> Fault:
    return lambda source, destination: loss if {source, destination} == {one, other} else None


def isolate(name: str, loss: Loss = SILENT) -> Fault:
    return lambda source, destination: loss if name in (source, destination) else None


class Cluster:
    """Runs each node's rounds on the agent's schedule, from a random start. `reports` has every change of a result."""

    def __init__(self, size: int, seed: int = 0, observers: int | None = None) -> None:
        rng = random.Random(seed)
        self.names = [f"n{number}" for number in range(size)]
        self.nodes = {name: Paths(name) for name in self.names[:observers]}
        self.not_ready: set[str] = set()
        self.lease_s: float | None = LEASE_S
        self.reports: list[tuple[str, dict[str, Loss], bool]] = []
        self.now = 0
        self._due = {name: rng.uniform(0, PERIOD_S) for name in self.nodes}
        self.run(no_fault, 20)

    def run(self, fault: Fault, seconds: int) -> None:
        for self.now in range(self.now + 1, self.now + seconds + 1):  # noqa: B020
            for name in self.nodes:
                if self._due[name] <= self.now and name not in self.not_ready:
                    self._round(name, fault)

    def _round(self, name: str, fault: Fault) -> None:
        paths = self.nodes[name]
        before = paths.losses, bool(paths.losses) and paths.is_partial
        paths.lease_s = self.lease_s
        results = {peer: fault(name, peer) for peer in paths.choose(self.names)}
        broken = {peer for peer, other in self.nodes.items() if other.losses and not other.is_partial}
        ended = self.now + (FAILED_ROUND_S if any(results.values()) else 0)
        paths.record(Round(results, self.not_ready, broken), ended)
        self._due[name] = ended + (RETEST_S if paths.has_doubts else PERIOD_S)
        after = paths.losses, bool(paths.losses) and paths.is_partial
        if after != before:
            self.reports.append((name, *after))


@pytest.mark.parametrize("seed", range(12))
def test_every_node_gets_its_turn_in_bounded_rounds_while_nodes_fail_come_and_go(seed: int) -> None:
    rng = random.Random(seed)
    size = rng.choice((2, 3, 11, 12, 60, 1000))
    lasting = {f"{rng.getrandbits(32):x}" for _ in range(size)}
    own = rng.choice(sorted(lasting))
    share = rng.choice((0, 0.05, 0.5, 1))
    failing = {name for name in sorted(lasting) if rng.random() < share}
    paths, tested = Paths(own), set()
    for number in range(size // (WINDOW - 2) + 1):
        passing_through = {f"{rng.getrandbits(32):x}" for _ in range(2)}
        chosen = paths.choose(lasting | passing_through)
        assert len(chosen) <= WINDOW + MAX_FAILING + 1
        assert chosen.keys() <= (lasting | passing_through) - {own}
        paths.record(Round({name: SILENT if name in failing else None for name in chosen}), number * PERIOD_S)
        assert len(paths.losses) <= MAX_FAILING
        tested |= chosen.keys()
    assert tested >= lasting - {own}


def test_no_node_is_tested_by_many_at_once() -> None:
    names = [f"n{number}" for number in range(100)]
    tested = Counter(peer for name in names for peer in Paths(name).choose(names))
    assert set(tested.values()) == {WINDOW}


@pytest.mark.parametrize(("size", "loss", "seed"), list(itertools.product((3, WINDOW + 1), (SILENT, SMALL), range(3))))
def test_both_ends_report_a_broken_pair_once_and_within_a_minute(size: int, loss: Loss, seed: int) -> None:
    cluster = Cluster(size, seed)
    expected = [("n0", {"n2": loss}, True), ("n2", {"n0": loss}, True)]
    cluster.run(cut("n0", "n2", loss), 55)
    assert sorted(cluster.reports) == expected
    cluster.run(cut("n0", "n2", loss), 300)
    assert len(cluster.reports) == 2
    cluster.run(no_fault, 20)
    assert sorted(cluster.reports[2:]) == [("n0", {}, False), ("n2", {}, False)]


@pytest.mark.parametrize(("size", "loss", "seed"), list(itertools.product((3, 30), (SILENT, SMALL), range(4))))
def test_only_the_node_that_is_cut_off_reports(size: int, loss: Loss, seed: int) -> None:
    cluster = Cluster(size, seed)
    cluster.run(isolate("n1", loss), 200)
    assert [(name, partial) for name, _, partial in cluster.reports] == [("n1", False)]
    cluster.run(no_fault, 60)
    assert cluster.reports[1:] == [("n1", {}, False)]


@pytest.mark.parametrize("size", [2, 5])
def test_nodes_that_are_all_cut_off_do_not_wait_for_each_other(size: int) -> None:
    cluster = Cluster(size)
    cluster.run(lambda *_: SILENT, 300)
    assert sorted(name for name, *_ in cluster.reports) == cluster.names


def test_a_cluster_of_two_separated_halves_comes_to_rest() -> None:
    cluster = Cluster(1000, observers=1)
    cluster.run(lambda _, peer: SILENT if peer >= "n5" else None, 2500)
    assert [(len(losses), partial) for _, losses, partial in cluster.reports][-1] == (MAX_FAILING, True)
    assert len(cluster.reports) <= 2


@pytest.mark.parametrize(("size", "lease_s"), list(itertools.product((2, 3), (LEASE_S, 120))))
def test_a_node_that_crashes_and_returns_is_not_reported(size: int, lease_s: float) -> None:
    cluster = Cluster(size, observers=1)
    cluster.lease_s = lease_s
    cluster.run(isolate("n1"), int(lease_s) + 5)
    cluster.not_ready = {"n1"}
    cluster.run(isolate("n1"), 100)
    cluster.not_ready = set()
    cluster.run(isolate("n1"), 5)  # it is Ready before its routes are
    cluster.run(no_fault, 30)
    assert cluster.reports == []


def test_a_crash_of_the_control_planes_host_is_not_reported_when_the_session_returns() -> None:
    cluster = Cluster(2, observers=1)
    cluster.lease_s = None
    cluster.run(isolate("n1"), 300)
    cluster.lease_s = LEASE_S
    cluster.run(isolate("n1"), int(LEASE_S))
    assert cluster.reports == []


def test_the_loss_of_large_packets_is_confirmed_without_a_session() -> None:
    cluster = Cluster(2, observers=1)
    cluster.lease_s = None
    cluster.run(isolate("n0", SMALL), 40)
    assert cluster.reports == [("n0", {"n1": SMALL}, False)]


def test_a_size_that_varies_is_reported_once() -> None:
    cluster, sizes = Cluster(2, observers=1), itertools.count(600)
    cluster.run(lambda *_: Loss(next(sizes)), 300)
    assert len(cluster.reports) == 1


def test_a_deleted_node_is_forgotten() -> None:
    cluster = Cluster(3, observers=1)
    cluster.run(cut("n0", "n1"), 60)
    cluster.names.remove("n1")
    cluster.run(no_fault, 15)
    assert [losses for _, losses, _ in cluster.reports] == [{"n1": SILENT}, {}]


def search(limit: int, full: int, latest: Loss | None = None) -> tuple[int, int]:
    """Return the size that is found, and the number of steps."""
    searching, steps = SizeSearch(28, full, latest), 0
    while searching.sizes:
        assert len(searching.sizes) <= SIZES_PER_STEP + 1
        for size in searching.sizes:
            if size <= limit:
                searching.passed(size)
        searching.advance()
        steps += 1
    return searching.largest, steps


@pytest.mark.parametrize("full", [1450, 8951])
def test_the_largest_packet_is_found_exactly_and_confirmed_in_one_step(full: int) -> None:
    for limit in (0, 28, 29, *range(500, full, 37), full - 1, full):
        for latest in (None, SILENT, SMALL):
            largest, steps = search(limit, full, latest)
            assert (largest, steps <= 7) == (limit, True)
        assert search(limit, full, Loss(limit) if limit < full else None) == (limit, 1)
