"""What an autoscaler decides, and what it says about it."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_control.autoscale.behaviour import Recommendation, ScaleEvent
from steersman_control.autoscale.horizontal import History, Outcome, evaluate
from steersman_control.autoscale.proposals import Measurement, Scale
from steersman_control.autoscale.replicas import PodMetricsInfo, Sample

NOW = dt.datetime(2026, 3, 1, 12, tzinfo=dt.UTC)
LONG_AGO = NOW - dt.timedelta(hours=1)
CPU = {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}}
QUEUE = {
    "type": "External",
    "external": {"metric": {"name": "queue"}, "target": {"type": "AverageValue", "averageValue": "30"}},
}


def autoscaler(*metrics: dict[str, Any], low: int = 1, high: int = 10, **spec: Any) -> HorizontalPodAutoscaler:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    document = {
        "metadata": {"name": "web", "namespace": "default", "uid": "u", "generation": 1},
        "spec": {
            "scaleTargetRef": target,
            "minReplicas": low,
            "maxReplicas": high,
            "metrics": list(metrics or (CPU,)),
            **spec,
        },
    }
    return HorizontalPodAutoscaler.from_dict(document)


def use(*millis: int) -> Measurement:
    """Pods that request a core each, and what they use of it."""
    pods = tuple(
        PodMetricsInfo(f"p{i}", "Running", False, True, LONG_AGO, LONG_AGO, {"c": 1000}) for i in range(len(millis))
    )
    return Measurement({f"p{i}": Sample(used, NOW) for i, used in enumerate(millis)}, pods=pods)


def conditions(outcome: Outcome) -> dict[str, tuple[bool, str]]:
    return {one.type: (one.status, one.reason) for one in outcome.conditions}


def test_a_loaded_target_gets_more_pods_and_the_status_says_why() -> None:
    outcome = evaluate(autoscaler(), Scale(2, 2), [use(900, 900)], History(), NOW)
    assert (outcome.replicas, outcome.desired) == (4, 4)
    assert outcome.why == "cpu resource utilization (percentage of request) above target"
    assert outcome.metrics == (
        {
            "type": "Resource",
            "resource": {"name": "cpu", "current": {"averageUtilization": 90, "averageValue": "900m"}},
        },
    )
    assert conditions(outcome) == {
        "AbleToScale": (True, "SucceededRescale"),
        "ScalingActive": (True, "ValidMetricFound"),
        "ScalingLimited": (False, "DesiredWithinRange"),
    }
    assert outcome.history == History((Recommendation(NOW, 4),), (ScaleEvent(NOW, 2),))


def test_the_metric_that_asks_for_most_counts() -> None:
    outcome = evaluate(
        autoscaler(CPU, QUEUE), Scale(3, 3), [use(500, 500, 500), Measurement(value=150_000)], History(), NOW
    )
    assert (outcome.replicas, outcome.why) == (5, "external metric queue above target")


def test_a_metric_that_is_missing_never_lowers_the_number() -> None:
    missing = Measurement(problem="no metrics returned from the query")
    down = evaluate(autoscaler(CPU, QUEUE), Scale(4, 4), [use(10, 10, 10, 10), missing], History(), NOW)
    assert (down.replicas, conditions(down)["ScalingActive"]) == (None, (False, "FailedGetExternalMetric"))
    up = evaluate(autoscaler(CPU, QUEUE), Scale(2, 2), [use(900, 900), missing], History(), NOW)
    assert up.replicas == 4
    assert up.metrics[1] == {"type": ""}, "the place of the second metric"
    why = "unable to get external metric queue: no metrics returned from the query"
    assert up.problems == (("FailedGetExternalMetric", why, "queue external metric value", None),)


@pytest.mark.parametrize("measured", [Measurement(problem="the Prometheus at … does not answer"), use()])
def test_without_any_measurement_nothing_changes(measured: Measurement) -> None:
    outcome = evaluate(autoscaler(), Scale(3, 3), [measured], History(), NOW)
    assert (outcome.replicas, outcome.metrics) == (None, ({"type": ""},))
    assert conditions(outcome)["ScalingActive"] == (False, "FailedGetResourceMetric")


def test_a_target_that_was_scaled_to_nothing_by_hand_is_left_alone() -> None:
    outcome = evaluate(autoscaler(), Scale(0, 0), [use()], History(), NOW)
    assert (outcome.replicas, conditions(outcome)["ScalingActive"]) == (None, (False, "ScalingDisabled"))


def test_new_pods_that_are_not_ready_do_not_lead_back_to_zero() -> None:
    backlog = {
        "type": "External",
        "external": {"metric": {"name": "queue"}, "target": {"type": "Value", "value": "30"}},
    }
    starting = (PodMetricsInfo("p", "Pending", False, False, LONG_AGO, LONG_AGO, {}),)
    outcome = evaluate(
        autoscaler(backlog, low=0), Scale(1, 1), [Measurement(value=70_000, pods=starting)], History(), NOW
    )
    assert outcome.replicas is None


def test_an_external_metric_can_wake_a_target_from_nothing() -> None:
    status = {"conditions": [{"type": "ScaledToZero", "status": "True"}]}
    idle = HorizontalPodAutoscaler.from_dict(autoscaler(QUEUE, low=0).to_dict() | {"status": status})
    outcome = evaluate(idle, Scale(0, 0), [Measurement(value=70_000)], History(), NOW)
    assert outcome.replicas == 3


@pytest.mark.parametrize(
    ("there", "replicas", "side"), [(12, 10, "above Spec.MaxReplicas"), (1, 3, "below Spec.MinReplicas")]
)
def test_a_target_outside_the_bounds_is_brought_back_whatever_is_measured(there: int, replicas: int, side: str) -> None:
    outcome = evaluate(autoscaler(low=3), Scale(there, there), [Measurement(problem="dead")], History(), NOW)
    assert (outcome.replicas, outcome.why) == (replicas, f"Current number of replicas {side}")


def test_requests_of_zero_scale_nowhere_and_say_so() -> None:
    idle = use(500)
    free = Measurement(idle.samples, pods=(PodMetricsInfo("p0", "Running", False, True, LONG_AGO, LONG_AGO, {"c": 0}),))
    outcome = evaluate(autoscaler(), Scale(1, 1), [free], History(), NOW)
    assert outcome.replicas is None
    assert "request 0" in outcome.problems[0][1]


def test_scaling_down_waits_for_the_window_and_says_so() -> None:
    history = History((Recommendation(NOW - dt.timedelta(seconds=100), 4),))
    outcome = evaluate(autoscaler(), Scale(4, 4), [use(10, 10, 10, 10)], history, NOW)
    assert (outcome.replicas, conditions(outcome)["AbleToScale"]) == (None, (True, "ScaleDownStabilized"))
    fast = {"behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}}
    assert evaluate(autoscaler(**fast), Scale(4, 4), [use(10, 10, 10, 10)], history, NOW).replicas == 1


def test_a_new_leader_does_not_scale_down_before_a_whole_window_has_passed() -> None:
    idle = [use(10, 10, 10, 10)]
    first = evaluate(autoscaler(), Scale(4, 4), idle, None, NOW)
    assert (first.replicas, conditions(first)["AbleToScale"]) == (None, (True, "ScaleDownStabilized"))
    soon = evaluate(autoscaler(), Scale(4, 4), idle, first.history, NOW + dt.timedelta(seconds=299))
    assert soon.replicas is None
    assert evaluate(autoscaler(), Scale(4, 4), idle, soon.history, NOW + dt.timedelta(seconds=300)).replicas == 1


@pytest.mark.parametrize(("behavior", "replicas"), [(None, 4), ({"scaleUp": {}}, 5)])
def test_without_behavior_scaling_up_doubles_or_makes_four(behavior: Any, replicas: int) -> None:
    """As Kubernetes' controller has it; the defaults of `behavior` add four."""
    outcome = evaluate(autoscaler(behavior=behavior), Scale(1, 1), [use(9_000)], History(), NOW)
    assert (outcome.replicas, conditions(outcome)["ScalingLimited"]) == (replicas, (True, "ScaleUpLimit"))


@pytest.mark.parametrize("earlier", [0, 5])
def test_without_metrics_the_last_desired_count_stays(earlier: int) -> None:
    document = autoscaler().to_dict() | {"status": {"desiredReplicas": earlier}}
    missing = Measurement(problem="no metrics returned")
    outcome = evaluate(HorizontalPodAutoscaler.from_dict(document), Scale(3, 3), [missing], History(), NOW)
    assert (outcome.replicas, outcome.desired) == (None, earlier)


def test_a_return_to_the_bounds_sets_no_condition_about_recommendations() -> None:
    outcome = evaluate(autoscaler(), Scale(500, 500), [use(900)], History(), NOW)
    assert conditions(outcome) == {"AbleToScale": (True, "SucceededRescale")}
