"""The scheduler's differential tester: its situations, and how narrow its accepted differences are."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.check.machine import ROOT
from tests.differential.scheduling import accepted
from tests.differential.scheduling.differences import Difference, Outcome
from tests.differential.scheduling.game import Placement, State
from tests.differential.scheduling.objects import ZONE, manifest
from tests.differential.scheduling.situations import Step
from tests.differential.scheduling.themes import THEMES, generate

ROWS = [line for line in (ROOT / "docs/reference/differences.md").read_text().splitlines() if line.startswith("|")]
WAITS = Outcome(Placement(), ())


def pod(name: str, priority: int = 0, metadata: dict | None = None, **spec) -> dict:
    status = {"phase": "Running", "startTime": "2020-01-01T00:00:00Z"}
    return manifest("Pod", name, metadata, spec={"priority": priority, **spec}, status=status)


def placed(node: str) -> Outcome:
    return Outcome(Placement(node), ())


def preempts(node: str, *victims: dict) -> Outcome:
    return Outcome(Placement(nominated=node), victims)


def difference(theirs: Outcome, ours: Outcome, *others: dict, **spec) -> Difference:
    new = pod("new", 10, **spec)
    pods = {each["metadata"]["name"]: each for each in (new, *others)}
    before = State({"new": Placement()}, frozenset(), pods)
    return Difference(generate(0), Step("create", new), "new", pods, before, theirs, ours, {}, {})


@pytest.mark.parametrize("name", accepted.ACCEPTED)
def test_accepted_difference_has_exactly_one_row(name: str) -> None:
    assert len([row for row in ROWS if accepted.ACCEPTED[name].row in row]) == 1


def test_a_seed_always_gives_the_same_situation() -> None:
    assert all(vars(generate(seed)) == vars(generate(seed)) for seed in range(20))


def test_a_small_sample_has_every_theme() -> None:
    assert {theme for seed in range(20) for theme in generate(seed).themes} == {*THEMES, "queue"}


@pytest.mark.parametrize("theirs", [WAITS, placed("a"), preempts("a", pod("one"))])
@pytest.mark.parametrize("ours", [WAITS, placed("b"), preempts("b", pod("two")), preempts("b")])
def test_a_difference_without_a_known_cause_is_unlisted(theirs: Outcome, ours: Outcome) -> None:
    found = difference(theirs, ours)
    assert (accepted.find(found), found.is_tie) == ("", False)


@pytest.mark.parametrize(("score", "is_tie"), [(97, True), (96, False)])
def test_only_rounding_makes_a_tie(score: int, is_tie: bool) -> None:
    scores = {"a": {"NodeResourcesFit": 100}, "b": {"NodeResourcesFit": score}}
    assert replace(difference(placed("a"), placed("b")), scores=scores).is_tie == is_tie


def test_a_terminating_pod_excuses_fewer_evictions_but_not_more() -> None:
    leaving = pod("leaving", metadata={"deletionTimestamp": "now"}, nodeName="b")
    theirs = preempts("a", pod("one"))
    assert accepted.find(difference(theirs, preempts("b"), leaving)) == "fewer-evictions"
    assert accepted.find(difference(theirs, preempts("b", pod("two"), pod("three")), leaving)) == ""


@pytest.mark.parametrize(("retried", "verdict"), [(Placement("a"), "earlier-placement"), (Placement(), "")])
def test_an_earlier_placement_must_fit_on_kubernetes_too(retried: Placement, verdict: str) -> None:
    assert accepted.find(replace(difference(WAITS, placed("a")), retried=retried)) == verdict


@pytest.mark.parametrize(("mode", "verdict"), [("ReadWriteOnce", "read-write-once"), ("ReadWriteMany", "")])
def test_only_an_exclusive_claim_excuses_following_its_user(mode: str, verdict: str) -> None:
    volumes = [{"persistentVolumeClaim": {"claimName": "data"}}]
    found = difference(placed("a"), placed("b"), pod("user", nodeName="b", volumes=volumes), volumes=volumes)
    found.situation.others.append(manifest("PersistentVolumeClaim", "data", spec={"accessModes": [mode]}))
    assert accepted.find(found) == verdict


@pytest.mark.parametrize(("priority", "verdict"), [(10, "oldest-first"), (9, "")])
def test_only_a_younger_pod_of_equal_priority_may_lose_its_turn(priority: int, verdict: str) -> None:
    found = difference(WAITS, placed("a"), pod("younger", priority))
    found.before.placements["younger"] = Placement()
    found.their_placements.update(new=Placement(), younger=Placement("a"))
    assert accepted.find(found) == verdict


@pytest.mark.parametrize(("zone", "verdict"), [("y", "usable-node"), ("x", "")])
def test_only_a_node_outside_the_zone_of_a_static_volume_may_be_given_up(zone: str, verdict: str) -> None:
    found = difference(placed("a"), placed("b"), volumes=[{"persistentVolumeClaim": {"claimName": "data"}}])
    found.situation.nodes += [manifest("Node", "a", {"labels": {ZONE: zone}})]
    found.situation.others += [
        manifest("PersistentVolumeClaim", "data", spec={"accessModes": ["ReadWriteMany"]}),
        manifest("PersistentVolume", "disk", {"labels": {ZONE: "x"}}, spec={}),
    ]
    found = replace(found, their_volumes=("disk",))
    assert accepted.find(found) == verdict


@pytest.mark.parametrize(("selector", "verdict"), [({}, "budget-for-all-pods"), ({"matchLabels": {"app": "a"}}, "")])
def test_only_a_budget_with_an_empty_selector_excuses_other_victims(selector: dict, verdict: str) -> None:
    found = difference(preempts("a", pod("one")), preempts("a", pod("two")))
    found.situation.others.append(manifest("PodDisruptionBudget", "budget", spec={"selector": selector}))
    assert accepted.find(found) == verdict
