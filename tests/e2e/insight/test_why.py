"""`steer why` names the cause, and its fix repairs the application. `bench/run why-score` runs many more cases."""

from __future__ import annotations

import json
import shlex

import pytest

from steersman.document import Document
from tests.e2e.diagnoses.cases import HERE, generate, load_changes
from tests.e2e.diagnoses.judge import Judge, Result
from tests.e2e.diagnoses.scoring import Verdict, verdict
from tests.e2e.diagnoses.shorthand import manifest
from tests.e2e.raised import Lab, eventually

SAMPLE = {"unknown-flag": True, "env-from-reference": False}  # whether the application runs first


def why(lab: Lab, namespace: str, *question: str) -> Document:
    answer: Document = json.loads(lab.steer("-n", namespace, "why", *question, "-o", "json"))
    return answer


def follow(lab: Lab, answer: Document) -> str:
    """Run an answer's commands as they are printed."""
    return "".join(lab.steer(*shlex.split(command)[1:]) for command in answer["command"].split(" && "))


@pytest.mark.release
def test_generated_faults_are_named_and_repaired(lab: Lab, namespace: str) -> None:
    cases = [
        generate(change, 1, f"{namespace}-{number}", has_run=SAMPLE[change.name])
        for number, change in enumerate(load_changes(HERE / "changes" / "development.yaml"))
        if change.name in SAMPLE
    ]

    def right_answers() -> list[Result]:
        results = judge.ask(cases)
        for result in results:
            assert result.answer, f"{result.case} does no harm"
            assert verdict(result.case, result.answer) == Verdict.RIGHT, f"{result.case}: {result.answer.answer}"
        assert any(result.answer.patch for result in results), [result.answer.fix for result in results]
        return results

    with Judge(lab, f"{namespace}-judge") as judge:
        judge.start(cases)
        fixed = judge.fix(eventually(right_answers, "every answer is right, and one has a patch", every=2))
        eventually(lambda: judge.check_repairs(fixed), "every fix repairs its application", every=2)


@pytest.mark.release
def test_a_fix_waits_until_the_replacement_of_a_pod_works(lab: Lab, namespace: str) -> None:
    web = manifest("deploy/web", {"envFrom": [{"configMapRef": {"name": "setings"}}]})
    lab.apply(manifest("cm/settings", {}), web, namespace=namespace)
    (pod,) = eventually(lambda: lab.pods(namespace), "the pod exists")
    eventually(lambda: lab.client.why("Pod", pod.name, namespace).patch, "a fix is offered", every=1)
    assert lab.steer("-n", namespace, "why", f"pod/{pod.name}", "--fix", "--yes").endswith("The problem is gone.\n")
    assert any(pod.ready for pod in lab.pods(namespace))


def test_the_error_in_a_log_is_quoted(lab: Lab, namespace: str) -> None:
    fields = {"sh": "echo ERROR: relation users does not exist; exit 1", "spec": {"backoffLimit": 0}}
    lab.apply(manifest("job/migrate", fields), namespace=namespace)
    eventually(lambda: "relation users" in lab.client.why("Job", "migrate", namespace).cause, "the quote", every=1)
    assert "relation users" in follow(lab, why(lab, namespace, "job/migrate"))


@pytest.mark.release
@pytest.mark.parametrize("request_", ["list secrets", "patch deployments", "list nodes"])
def test_the_suggested_role_grants_the_right(lab: Lab, namespace: str, request_: str) -> None:
    question = (*request_.split(), "--as", f"system:serviceaccount:{namespace}:default")
    follow(lab, why(lab, namespace, *question))
    eventually(lambda: why(lab, namespace, *question)["state"] == "fine", "the right is granted")
