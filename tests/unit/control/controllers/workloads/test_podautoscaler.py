"""The autoscaler's rounds: what is written, and what is reported."""

from __future__ import annotations

import datetime as dt
from dataclasses import replace
from typing import Any

import pytest

from steersman._reconciliation.intents import Patch, RecordEvent, UpdateStatus
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_control.autoscale.horizontal import History
from steersman_control.autoscale.proposals import Measurement, Scale
from steersman_control.autoscale.replicas import PodMetricsInfo, Sample
from steersman_control.controllers.workloads.podautoscaler import View, metrics_info, reconcile
from steersman_control.views.kinds import Pod

NOW = dt.datetime(2026, 3, 1, 12, tzinfo=dt.UTC)
LONG_AGO = NOW - dt.timedelta(hours=1)
AUTOSCALER = HorizontalPodAutoscaler.from_dict(
    {
        "metadata": {"name": "web", "namespace": "shop", "uid": "u", "generation": 3},
        "spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
            "maxReplicas": 9,
            "metrics": [
                {
                    "type": "Resource",
                    "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}},
                }
            ],
        },
    }
)
POD = PodMetricsInfo("p", "Running", False, True, LONG_AGO, LONG_AGO, {"c": 1000})
BUSY = Measurement({"p": Sample(1000, NOW)}, pods=(POD,))


def parts(view: View) -> tuple[list[Patch], dict[str, Any], list[RecordEvent], History]:
    result, history = reconcile(view, NOW)
    assert result.requeue_after == view.sync_s
    patches = [one for one in result.intents if isinstance(one, Patch)]
    (status,) = [one.status for one in result.intents if isinstance(one, UpdateStatus)]
    return patches, status, [one for one in result.intents if isinstance(one, RecordEvent)], history


def test_a_busy_target_is_scaled_through_its_scale_and_that_is_reported() -> None:
    (patch,), status, events, history = parts(View(AUTOSCALER, Scale(1, 1, "app=web"), measured=(BUSY,)))
    assert (patch.kind, patch.name, patch.subresource) == ("apps/v1/Deployment", "web", "scale")
    assert patch.patch == {"spec": {"replicas": 2}}
    assert patch.done is not None
    assert patch.done.message == "New size: 2; reason: cpu resource utilization (percentage of request) above target"
    assert (status["currentReplicas"], status["desiredReplicas"], status["observedGeneration"]) == (1, 2, 3)
    assert status["lastScaleTime"] == "2026-03-01T12:00:00Z"
    assert events == []
    assert history.changes[0].pods == 1


def test_a_target_whose_scale_cannot_be_read_is_said_and_left_alone() -> None:
    patches, status, events, _ = parts(View(AUTOSCALER, None, problem='deployments.apps "web" not found'))
    assert patches == []
    assert [event.reason for event in events] == ["FailedGetScale"]
    assert {c["type"]: c["reason"] for c in status["conditions"]} == {"AbleToScale": "FailedGetScale"}


def test_a_metric_that_cannot_be_had_changes_nothing_and_is_reported() -> None:
    view = View(AUTOSCALER, Scale(4, 4, "app=web"), measured=(Measurement(problem="no metrics returned"),))
    patches, status, events, _ = parts(view)
    assert patches == []
    why = "failed to get cpu utilization: unable to get metrics for resource cpu: no metrics returned"
    assert {event.reason: event.message for event in events} == {
        "FailedGetResourceMetric": why,
        "FailedComputeMetricsReplicas": (
            f"invalid metrics (1 invalid out of 1), first error is: failed to get cpu resource metric value: {why}"
        ),
    }
    (active,) = (one for one in status["conditions"] if one["type"] == "ScalingActive")
    assert active["message"] == f"the HPA was unable to compute the replica count: {why}"
    assert status["currentMetrics"] == [{"type": ""}]


def test_a_scaling_that_was_refused_is_tried_again_and_reported() -> None:
    view = View(AUTOSCALER, Scale(1, 1, "app=web"), measured=(BUSY,), scale_error="a webhook said no")
    (patch,), status, _, _ = parts(view)
    assert patch.patch == {"spec": {"replicas": 2}}
    (able,) = [one for one in status["conditions"] if one["type"] == "AbleToScale"]
    assert (able["status"], able["reason"]) == ("False", "FailedUpdateScale")
    assert able["message"].endswith("a webhook said no")


def test_what_is_remembered_holds_the_next_round_back() -> None:
    _, _, _, history = parts(
        View(AUTOSCALER, Scale(4, 4, "app=web"), measured=(replace(BUSY, samples={"p": Sample(2000, NOW)}),))
    )
    idle = replace(BUSY, samples={"p": Sample(10, NOW)})
    patches, status, _, _ = parts(View(AUTOSCALER, Scale(4, 4, "app=web"), measured=(idle,), history=history))
    assert patches == []
    assert "ScaleDownStabilized" in {c["reason"] for c in status["conditions"]}


def test_a_pod_requests_what_its_containers_and_sidecars_request() -> None:
    pod = Pod.from_dict(
        {
            "metadata": {"name": "p"},
            "spec": {
                "containers": [{"name": "c", "resources": {"requests": {"cpu": "250m"}}}, {"name": "d"}],
                "initContainers": [
                    {"name": "setup", "resources": {"requests": {"cpu": "2"}}},
                    {"name": "proxy", "restartPolicy": "Always", "resources": {"requests": {"cpu": "50m"}}},
                ],
            },
            "status": {"phase": "Running", "startTime": "2026-03-01T11:00:00Z"},
        }
    )
    facts = metrics_info(pod, "cpu")
    assert facts.requests == {"c": 250, "d": None, "proxy": 50}
    assert (facts.ready, facts.started, facts.pod_request) == (None, LONG_AGO, None)
    whole = pod.to_dict()
    whole["spec"]["resources"] = {"requests": {"cpu": "3"}}
    assert metrics_info(Pod.from_dict(whole), "cpu").pod_request == 3000


def test_target_without_a_selector_is_still_kept_within_the_bounds() -> None:
    problem = ("SelectorRequired", "InvalidSelector", "the HPA target's scale is missing a selector")
    (patch,), *_ = parts(View(AUTOSCALER, Scale(12, 12, ""), selector_problem=problem))
    assert patch.patch == {"spec": {"replicas": 9}}


@pytest.mark.parametrize(
    ("replicas", "condition", "jobs", "patched"), [(1, "False", 0, []), (1, "True", 0, [0]), (0, "True", 1, [1])]
)
def test_no_failed_write_can_strand_a_target_at_zero(
    replicas: int, condition: str, jobs: int, patched: list[int]
) -> None:
    """Whenever the target may be at zero after a round, the condition is true both before and after it."""
    queue = {"type": "External", "external": {"metric": {"name": "q"}, "target": {"averageValue": "1"}}}
    document = AUTOSCALER.to_dict() | {"status": {"conditions": [{"type": "ScaledToZero", "status": condition}]}}
    document["status"]["currentReplicas"] = replicas
    document["spec"] |= {"minReplicas": 0, "metrics": [queue]}
    measured = (Measurement(value=jobs * 1000),)
    view = View(HorizontalPodAutoscaler.from_dict(document), Scale(replicas, replicas), "", measured, History())
    intents = reconcile(view, NOW)[0].intents
    assert [intent.patch["spec"]["replicas"] for intent in intents if isinstance(intent, Patch)] == patched
    (status,) = [intent.status for intent in intents if isinstance(intent, UpdateStatus)]
    assert {entry["type"]: entry["status"] for entry in status["conditions"]}["ScaledToZero"] == "True"
