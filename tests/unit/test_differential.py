"""The list of accepted differences, and the comparison that uses it."""

from __future__ import annotations

import base64

import pytest

from tests.check.machine import ROOT
from tests.differential.engine import accepted
from tests.differential.engine.client import Response
from tests.differential.engine.differences import compare, unlisted
from tests.differential.engine.observations import Observer
from tests.differential.engine.runner import Run, run_sequence
from tests.differential.engine.shrinking import shrink
from tests.differential.engine.steps import Step, replay
from tests.differential.results import Result, passed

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


def test_accepted_difference_does_not_hide_a_later_one_in_its_field() -> None:
    def with_subjects(subjects: list | None) -> dict:
        return {"code": 200, "object": {"subjects": subjects}}

    steps = [Step("merge", DEPLOYMENT), Step("get", DEPLOYMENT)]
    steersman = Answering(lambda done: with_subjects([] if len(done) == 1 else [{"name": "x"}]))
    run = run_sequence(replay(steps), Answering(lambda _: with_subjects(None)), steersman)
    assert [difference.steersman for difference in unlisted(run.differences)] == [[{"name": "x"}]]


def test_no_entry_accepts_a_server_error() -> None:
    steps = [Step("apply", DEPLOYMENT, {"protocol": None})]
    assert unlisted(compare(steps, STORED, {"code": 500}))


def test_true_differs_from_one() -> None:
    assert compare([Step("get", DEPLOYMENT)], STORED, {"code": 200, "object": {"spec": {"replicas": True}}})


def test_server_error_is_not_a_successful_compilation() -> None:
    step = Step("create", observe="compilation", expressions=["1"])
    assert Observer().observe(step, Response(500, {}))["code"] == 500


def test_server_error_fails_even_if_it_does_not_repeat() -> None:
    differences = compare([Step("get", DEPLOYMENT)], STORED, {"code": 500})
    assert Result("apply", 0, unrepeated=differences).failed


def test_run_fails_if_many_differences_do_not_repeat() -> None:
    differences = compare([Step("get", DEPLOYMENT)], STORED, {"code": 404})
    unsteady = [Result("apply", seed, unrepeated=differences) for seed in range(10)]
    steady = [Result("patch", seed) for seed in range(190)]
    assert passed(unsteady + steady)
    assert not passed(unsteady + steady[:100])


def test_signed_tokens_are_not_compared() -> None:
    def observed(signature: str):
        token = base64.b64encode(f"eyJhbGciOiJFUzI1NiJ9.e30.{signature}".encode()).decode()
        return Observer().observe(Step("get", "/secrets/a"), Response(200, {"data": {"token": token}}))

    assert observed("a") == observed("b")


def test_a_consequence_is_accepted_only_together_with_its_cause() -> None:
    def snapshot(*, blocks: bool, **others: object) -> dict:
        return {"configmaps": {"b": [{"metadata": {"ownerReferences": [{"blockOwnerDeletion": blocks}]}}], **others}}

    steps = [Step("delete", "/api/v1/configmaps/a", {"propagationPolicy": "Foreground"}), Step("settle")]
    steersman = snapshot(blocks=True, a=[{}])
    assert not unlisted(compare(steps, snapshot(blocks=False), steersman))
    assert unlisted(compare(steps, snapshot(blocks=True), steersman))


@pytest.mark.parametrize(("fields", "is_accepted"), [("spec.replicas", True), ("spec.paused", False)])
def test_two_refusals_must_name_a_common_field(fields: str, is_accepted: bool) -> None:
    refusal = {"code": 422, "causes": "spec.replicas spec.selector", "message": "a is invalid: b"}
    differences = compare([Step("merge", DEPLOYMENT)], refusal, refusal | {"causes": fields})
    assert [bool(difference.accepted_as) for difference in differences] == [is_accepted]


@pytest.mark.parametrize(("repeated", "refused", "is_accepted"), [(2.0, 2, True), (2, 2.0, False)])
def test_a_repetition_is_judged_by_the_repeated_write(repeated: float, refused: float, is_accepted: bool) -> None:
    path = "/apis/$ID.example.test/v1/namespaces/$NS/things/a"
    steps = [*(Step("merge", path, {"spec": {"a": value}}) for value in (repeated, refused)), Step("again")]
    differences = compare(steps, {"noop": "writes"}, {"noop": "no-op", "repeated": accepted.describe(steps[0])})
    assert [bool(difference.accepted_as) for difference in differences] == [is_accepted]


def test_sequence_ends_when_a_repeated_apply_has_raised_kubernetes_generation() -> None:
    path = "/apis/$ID.example.test/v1/namespaces/$NS/things/a"
    steps = [Step("apply", path), Step("again"), Step("get", path)]
    warning = '299 - "unknown field \\"spec.a.b\\""'
    kubernetes = Answering(lambda done: {"noop": "writes"} if len(done) == 2 else STORED)
    steersman = Answering(lambda done: {"noop": "no-op", "message": warning} if len(done) == 2 else STORED)
    run = run_sequence(replay(steps), kubernetes, steersman)
    assert (run.steps, unlisted(run.differences)) == (steps[:2], [])


@pytest.mark.parametrize(("amounts", "is_accepted"), [({}, True), ({"cpu": "1"}, False)])
def test_only_an_empty_map_may_leave_the_limits_with_their_owner(amounts: dict, is_accepted: bool) -> None:
    edit = {"at": ["spec", "limits", 0, "min"], "to": amounts}
    steps = [Step("edit", "/api/v1/namespaces/$NS/limitranges/a", [edit])]
    kubernetes, steersman = ({"code": 200, "owners": {name: {"spec/limits": True}}} for name in "ba")
    assert [bool(difference.accepted_as) for difference in compare(steps, kubernetes, steersman)] == [is_accepted] * 2


@pytest.mark.parametrize(("amount", "is_accepted"), [("0.5", True), ("0.55", False), ("600m", False)])
def test_only_an_equal_quantity_may_leave_the_limits_with_their_owner(amount: str, is_accepted: bool) -> None:
    path = "/api/v1/namespaces/$NS/limitranges/a"
    edit = {"at": ["spec", "limits", 0, "default", "cpu"], "to": amount}
    steps = [Step("apply", path, {"spec": {"limits": [{"default": {"cpu": "500m"}}]}}), Step("edit", path, [edit])]
    kubernetes, steersman = ({"code": 200, "owners": {name: {"spec/limits": True}}} for name in "ba")
    assert [bool(difference.accepted_as) for difference in compare(steps, kubernetes, steersman)] == [is_accepted] * 2


@pytest.mark.parametrize("is_changed", [False, True])
@pytest.mark.parametrize(
    ("error", "change"),
    [
        ('status.a: Invalid value: "object": no such key: a', {"status": {"a": {}}}),
        ("spec.d: Invalid date-time formatted string 2024-01-02t03:04:05z", {"spec": {"d": "2024-01-02t03:04:05z"}}),
    ],
)
def test_a_rule_error_may_be_skipped_only_for_an_unchanged_value(error: str, change: dict, is_changed: bool) -> None:
    path = "/apis/$ID.example.test/v1/namespaces/$NS/things/a"
    definition = Step("merge", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.$ID.example.test")
    steps = [Step("apply", path), definition, Step("merge", path, change if is_changed else {"spec": {"b": True}})]
    refusal = {"code": 422, "message": f'Thing "a" is invalid: {error} evaluating rule: self == self'}
    assert bool(unlisted(compare(steps, refusal, STORED))) == is_changed


@pytest.mark.parametrize(("key", "is_accepted"), [("replicas", True), ("paused", False)])
def test_a_policy_may_find_only_the_zero_replicas_that_kubernetes_omits(key: str, is_accepted: bool) -> None:
    steps = [Step("merge", f"{DEPLOYMENT}/scale", {"spec": {"replicas": 0}})]
    refusal = {"code": 422, "message": f"ValidatingAdmissionPolicy 'a' denied request: no such key: {key}"}
    assert [bool(difference.accepted_as) for difference in compare(steps, refusal, STORED)] == [is_accepted]
