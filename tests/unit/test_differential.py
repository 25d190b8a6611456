"""The list of accepted differences, and the comparison that uses it."""

from __future__ import annotations

import pytest

from tests.check.parts import ROOT
from tests.differential.engine import accepted
from tests.differential.engine.client import Response
from tests.differential.engine.differences import compare, unlisted
from tests.differential.engine.runner import Run, run_sequence
from tests.differential.engine.shrinking import shrink
from tests.differential.engine.steps import Step, replay

ROWS = [line for line in (ROOT / "docs/reference/differences.md").read_text().splitlines() if line.startswith("|")]
DOCUMENTED = [name for name, entry in accepted.entries().items() if entry.category == "documented"]
DEPLOYMENT = "/apis/apps/v1/namespaces/$NS/deployments/$ID"
STORED = {"code": 200, "object": {"spec": {"replicas": 1}}}


class Answering:
    """A cluster whose observations are a function of the steps so far."""

    def __init__(self, observe) -> None:
        self._observe = observe
        self._steps: list[Step] = []

    def perform(self, step: Step):
        self._steps.append(step)
        return Response(200), self._observe(self._steps)


@pytest.mark.parametrize("name", DOCUMENTED)
def test_documented_difference_has_exactly_one_row(name: str) -> None:
    text = accepted.entries()[name].row
    assert len([row for row in ROWS if text in row]) == 1


def test_every_other_difference_has_a_reason() -> None:
    assert [name for name, entry in accepted.entries().items() if name not in DOCUMENTED and not entry.reason] == []


@pytest.mark.parametrize("verb", ["create", "apply", "merge", "strategic", "edit", "delete", "get"])
@pytest.mark.parametrize(
    "observation",
    [
        {"code": 200, "object": {"spec": {}}},
        {"code": 200, "object": {"spec": {"replicas": 2}}},
        {"code": 422, "message": "invalid"},
        {"code": 500, "message": "internal error"},
    ],
)
def test_no_entry_accepts_a_changed_field_or_verdict(verb: str, observation: dict) -> None:
    steps = [Step(verb, DEPLOYMENT)]
    assert unlisted(compare(steps, STORED, observation))
    assert unlisted(compare(steps, observation, STORED))


def test_sequence_ends_when_only_one_cluster_accepts_a_write() -> None:
    steps = [Step("merge", DEPLOYMENT), Step("get", DEPLOYMENT)]
    run = run_sequence(replay(steps), Answering(lambda _: STORED), Answering(lambda _: {"code": 422}))
    assert run.steps == steps[:1]


def test_shrinking_keeps_only_the_steps_and_fields_that_cause_the_difference() -> None:
    def faulty(steps: list[Step]) -> dict:
        return {"code": 500} if steps[-1].verb == "get" and "cause" in str(steps) else STORED

    def run(steps: list[Step]) -> Run:
        return run_sequence(replay(steps), Answering(lambda _: STORED), Answering(faulty))

    steps = [
        Step("merge", DEPLOYMENT, {"other": 1}),
        Step("merge", DEPLOYMENT, {"spec": {"cause": 1, "other": 1}}),
        Step("get", DEPLOYMENT),
        Step("delete", DEPLOYMENT),
    ]
    shrunk = shrink(steps, run(steps).differences[0].signature, run, seconds=3600)
    assert shrunk == [Step("merge", DEPLOYMENT, {"spec": {"cause": 1}}), Step("get", DEPLOYMENT)]
