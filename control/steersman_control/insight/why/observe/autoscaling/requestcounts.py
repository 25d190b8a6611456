"""Explains why the agents' request counts give an autoscaler no value, or make it keep the last pod."""

from __future__ import annotations

from typing import Final

from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.meta import Condition
from steersman_control.autoscale.steps import Step
from steersman_control.insight.health import State
from steersman_control.insight.health.autoscalers import of_autoscaler
from steersman_control.insight.why.cause import quoted
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Grade, label, note, waiting, wrong
from steersman_control.insight.why.fixes import Fix

STEPS: Final = (Step.NOT_SERVED, Step.NO_COUNTS_YET)
OBSTACLES: Final = (Step.OPEN_REQUESTS, Step.NO_COUNTS_YET)  # reasons of the condition ScalingLimited
CHECK_NODE: Final = "if this lasts, check that node's events and its agent's log"


def explain(view: View, autoscaler: HorizontalPodAutoscaler, failed: Condition, state: str) -> Explanation:
    """Explain one of `STEPS`. `state` says what the missing metric means for the autoscaler."""
    if failed.reason == Step.NOT_SERVED:
        fix = Fix("correct the name of the Ingress or route, or check its events", label("hpa", autoscaler.name))
        return wrong(state, quoted("metric-route-not-served", failed.message), fix)
    cause = quoted("request-counts-missing", failed.message)
    is_waiting = of_autoscaler(autoscaler, cluster_of(view)).state is State.WAITING
    return (waiting if is_waiting else wrong)(state, cause, CHECK_NODE)


def explain_last_pod(limited: Condition, state: str) -> Explanation:
    """Explain one of `OBSTACLES`."""
    if limited.reason == Step.OPEN_REQUESTS:
        return Explanation(grade=Grade.FINE, state=state, cause=quoted("requests-open", limited.message))
    return note(state, quoted("request-counts-missing", limited.message), CHECK_NODE)
