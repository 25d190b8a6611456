"""What keeps a workload's controller from its next step. `steer why` runs the controller's decision again to quote it."""

from __future__ import annotations

from typing import NamedTuple

from steersman._reconciliation.intents import Result


class Wait(NamedTuple):
    """The reason for a wait, as a clause.

    Attributes:
        setting: the field of the workload's spec that makes it wait.
        pod, claim: the object that it waits for.
    """

    reason: str
    setting: str = ""
    pod: str = ""
    claim: str = ""


class Decision(NamedTuple):
    result: Result
    wait: Wait | None = None


def min_ready(seconds: int, pod: str = "") -> Wait:
    subject = f"pod {pod}" if pod else "a new pod"
    return Wait(f"{subject} counts as available only after {seconds} s of being ready", "minReadySeconds", pod)


def on_delete(pod: str) -> Wait:
    return Wait("its updateStrategy is OnDelete", "updateStrategy.type", pod)
