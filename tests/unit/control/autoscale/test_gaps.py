"""A source that does not report is unknown: the other sources may scale a workload up, but not down."""

import datetime as dt

import pytest
from msgspec.structs import replace

from steersman.clock import rfc3339
from steersman.types import Node
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_common.nodes.recovery import RECOVERED_OUTAGE
from steersman_control.autoscale.gaps import MAX_SILENCE, Unreported, first_gap
from steersman_control.autoscale.horizontal import History, evaluate
from steersman_control.autoscale.proposals import Measurement, Scale
from steersman_control.autoscale.steps import Gap, Step

SINCE = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
SECOND = dt.timedelta(seconds=1)
FAILURE = Gap(Step.SCRAPE_FAILS, "it fails")
SILENCE = Gap(Step.NODE_SILENT, "node a is silent, so the load of its proxy is unknown")
OUT_OF_SERVICE = {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}


def node(status="Unknown", recovered=None, taints=()):
    ready = {"type": "Ready", "status": status, "lastTransitionTime": rfc3339(SINCE)}
    metadata = {"name": "a", "annotations": {RECOVERED_OUTAGE: rfc3339(recovered)} if recovered else {}}
    return Node.from_dict({"metadata": metadata, "spec": {"taints": list(taints)}, "status": {"conditions": [ready]}})


@pytest.mark.parametrize(
    ("host", "after", "gap"),
    [
        pytest.param(node("True"), 2 * MAX_SILENCE, FAILURE, id="ready"),
        pytest.param(None, SECOND, FAILURE, id="unknown node"),
        pytest.param(node(), MAX_SILENCE - SECOND, SILENCE, id="silent"),
        pytest.param(node(), MAX_SILENCE, None, id="silent for too long"),
        pytest.param(node(recovered=SINCE), SECOND, None, id="recovered"),
        pytest.param(node(recovered=SINCE - SECOND), SECOND, SILENCE, id="recovered in an earlier outage"),
        pytest.param(node(taints=[OUT_OF_SERVICE]), SECOND, None, id="out of service"),
    ],
)
def test_source_leaves_a_gap_while_it_may_serve(host, after, gap):
    assert first_gap([Unreported("its proxy", host, FAILURE)], SINCE + after) == gap


def autoscaler(min_replicas, window_s=0):
    metric = {"metric": {"name": "requests"}, "target": {"type": "AverageValue", "averageValue": "1"}}
    spec = {
        "scaleTargetRef": {"kind": "Deployment", "name": "web"},
        "minReplicas": min_replicas,
        "maxReplicas": 9,
        "metrics": [{"type": "External", "external": metric}],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": window_s}},
    }
    return HorizontalPodAutoscaler.from_dict(
        {"spec": spec, "status": {"conditions": [{"type": "ScaledToZero", "status": "True"}]}}
    )


def decide(gap, load, current, min_replicas=0):
    measured = [Measurement(value=1000 * load, gap=gap)]
    return evaluate(autoscaler(min_replicas), Scale(current, current), measured, History(), SINCE)


@pytest.mark.parametrize("gap", [SILENCE, FAILURE])
def test_gap_never_lowers_the_count_and_never_delays_a_rise(gap):
    for current in range(5):
        for load in range(6):
            complete = decide(None, load, current).desired
            assert decide(gap, load, current).replicas == (complete if complete > current else None)


@pytest.mark.parametrize(
    ("gap", "current", "min_replicas", "active", "limited"),
    [
        (SILENCE, 3, 1, True, "NodeSilent"),
        (SILENCE, 0, 0, True, "NodeSilent"),
        (SILENCE, 1, 1, True, "TooFewReplicas"),
        (FAILURE, 3, 1, False, None),
        (FAILURE, 0, 0, False, None),
        (Gap(Step.NO_VALUE, "it is new"), 3, 0, False, None),
        (Gap(Step.NO_VALUE, "it is new"), 0, 0, True, "DesiredWithinRange"),
    ],
)
def test_silent_node_limits_an_autoscaler_and_a_failure_stops_it(gap, current, min_replicas, active, limited):
    conditions = {condition.type: condition for condition in decide(gap, 0, current, min_replicas).conditions}
    assert conditions["ScalingActive"].status == active
    assert getattr(conditions.get("ScalingLimited"), "reason", None) == limited


def test_first_low_value_after_a_silence_waits_for_the_window():
    scaler, scale = autoscaler(0, window_s=60), Scale(3, 3)
    scaler = replace(scaler, status=replace(scaler.status, current_replicas=3))
    history = evaluate(scaler, scale, [Measurement(gap=SILENCE)], History(), SINCE).history
    assert evaluate(scaler, scale, [Measurement()], history, SINCE + 59 * SECOND).replicas is None
    assert evaluate(scaler, scale, [Measurement()], history, SINCE + 61 * SECOND).replicas == 0
