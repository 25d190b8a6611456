"""Starts the healthy but unusual applications of unusual.yaml, and collects the alarms of `steer why`."""

from __future__ import annotations

from typing import Final

import yaml

from steersman.document import Document
from steersman.types import Pod
from tests.e2e.diagnoses.cases import HERE
from tests.e2e.diagnoses.observer import ANSWER_TIMEOUT_S
from tests.e2e.diagnoses.shorthand import manifest
from tests.e2e.raised import Lab

ALARMS: Final = ("warning", "critical")


def load() -> dict[str, Document]:
    applications: dict[str, Document] = yaml.safe_load((HERE / "unusual.yaml").read_text())
    return applications


def documents(application: Document) -> list[Document]:
    return [manifest(reference, fields) for reference, fields in application.items() if "/" in reference]


def works(lab: Lab, namespace: str, application: Document) -> bool:
    """Whether as many pods as expected are ready or have succeeded."""
    pods = lab.client.list(Pod, namespace).items
    return bool(sum(pod.ready or pod.status.phase == "Succeeded" for pod in pods) == application.get("pods", 1))


def alarms(lab: Lab, namespace: str, application: Document) -> list[str]:
    """Ask about the namespace, and about each object. The load of the lab's nodes is not the application's."""
    problems = lab.client.problems(namespace, timeout=ANSWER_TIMEOUT_S).problems
    answers = [problem for problem in problems if problem.object.kind != "Node"]
    for document in documents(application):
        name = document["metadata"]["name"]
        answers.append(lab.client.why(document["kind"], name, namespace, timeout=ANSWER_TIMEOUT_S))
    return [f"{answer.severity}: {answer.answer}" for answer in answers if answer.severity in ALARMS]
