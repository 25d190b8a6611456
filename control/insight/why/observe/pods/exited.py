"""Explains the replicas that a Deployment lacks because their Compose containers have exited for good."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from control.insight.why.cause import Cause
from control.insight.why.explanation import Explanation, note, symptom
from steersman.types import KubeObject, Pod
from steersman_common.pods import exits

RUN_AGAIN: Final = "to run it again, use `steer compose start`"


def unreplaced(owners: Iterable[KubeObject], pods: Sequence[Pod]) -> dict[str, int]:
    """Return the exit codes of the pods that are gone and will not be replaced, by name."""
    active = {pod.name for pod in pods if not (pod.deleting or pod.finished)}
    codes: dict[str, int] = {}
    for owner in owners:
        codes |= exits.recorded(owner.metadata.annotations)
    return {name: code for name, code in codes.items() if name not in active}


def explain(codes: dict[str, int], state: str) -> Explanation:
    """Explain the worst of these exits."""
    name = max(codes, key=lambda name: codes[name] != 0)
    cause = Cause(
        "compose-container-exited",
        "the container of pod {pod} exited with code {code}, and its Compose restart policy leaves it exited",
        pod=name,
        code=codes[name],
    )
    return (symptom if codes[name] else note)(state, cause, RUN_AGAIN)
