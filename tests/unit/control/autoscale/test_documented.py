"""The figures that Kubernetes publishes, one after the other: its documentation of the algorithm, KEP-853's user
stories, KEP-4951,
and what its own controller is known to answer for pods that are silent or not ready."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_control.autoscale.behaviour import ScaleEvent, decide, still_counted, still_needed
from steersman_control.autoscale.horizontal import History, evaluate, rules_of
from steersman_control.autoscale.proposals import Measurement, Scale
from steersman_control.autoscale.replicas import PodMetricsInfo, Sample, by_average, by_utilization

NOW = dt.datetime(2026, 3, 1, 12, tzinfo=dt.UTC)
LONG_AGO = NOW - dt.timedelta(hours=1)
MEMORY = {
    "type": "Resource",
    "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "100Mi"}},
}
PERCENT_900 = {"policies": [{"type": "Percent", "value": 900, "periodSeconds": 60}]}


def autoscaler(behavior: Any = None, *metrics: Any) -> HorizontalPodAutoscaler:
    spec = {"maxReplicas": 10_000, "metrics": list(metrics), "behavior": behavior}
    return HorizontalPodAutoscaler.from_dict({"metadata": {"name": "web"}, "spec": spec})


def replay(behavior: Any, start: int, wanted: list[int], every_s: float) -> list[int]:
    """How many pods there are after each round, when the metrics ask for `wanted`, one each round."""
    up, down = rules_of(autoscaler(behavior))
    history, current, found = History.before(start, NOW - dt.timedelta(seconds=every_s)), start, []
    for number, ask in enumerate(wanted):
        now = NOW + dt.timedelta(seconds=number * every_s)
        decision = decide(current, ask, (1, 10_000), history.recommendations, history.changes, now, up, down)
        recommended = (*history.recommendations, *History.before(ask, now).recommendations)
        changes = history.changes
        if decision.replicas != current:
            changes = (*changes, ScaleEvent(now, decision.replicas - current))
        history = History(still_needed(recommended, now, up, down), still_counted(changes, now, up, down))
        current = decision.replicas
        found.append(current)
    return found


@pytest.mark.parametrize(
    ("measured", "replicas"),
    [(200, 8), (50, 2), (100, 4), (109, 4), (111, 5), (91, 4), (89, 4), (74, 3)],
)
def test_the_number_of_pods_follows_the_ratio_but_for_a_tenth(measured: int, replicas: int) -> None:
    """Four pods that measure this many thousandths each where 100 are wanted."""
    pods = [PodMetricsInfo(f"p{number}", started=LONG_AGO, ready_changed=LONG_AGO) for number in range(4)]
    samples = {pod.name: Sample(measured, NOW) for pod in pods}
    assert by_average(4, 100, pods, samples, NOW).replicas == replicas


@pytest.mark.parametrize(("mebibytes", "replicas"), [(104, 20), (106, 22), (94, 20), (89, 18)])
def test_a_direction_can_have_a_tolerance_of_its_own(mebibytes: int, replicas: int) -> None:
    """KEP-4951: 100 MiB wanted, 5 % upwards: more pods from 105 MiB on; downwards the default of 10 % holds."""
    pods = tuple(PodMetricsInfo(f"p{number}", started=LONG_AGO, ready_changed=LONG_AGO) for number in range(20))
    measured = Measurement({pod.name: Sample((mebibytes << 20) * 1000, NOW) for pod in pods}, pods=pods)
    behavior = {"scaleUp": {"tolerance": "50m"}, "scaleDown": {"stabilizationWindowSeconds": 0}}
    outcome = evaluate(autoscaler(behavior, MEMORY), Scale(20, 20), [measured], None, NOW)
    assert (outcome.replicas or 20) == replicas


@pytest.mark.parametrize(
    ("behavior", "start", "wanted", "every_s", "replicas"),
    [
        pytest.param({"scaleUp": PERCENT_900}, 1, [1000] * 4, 60, [10, 100, 1000, 1000], id="story 1: up fast"),
        pytest.param(
            {"scaleUp": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 300}]}},
            1,
            [9] * 11,
            60,
            [2, 2, 2, 2, 2, 3, 3, 3, 3, 3, 4],
            id="story 3: up gradually",
        ),
        pytest.param({"scaleDown": {"selectPolicy": "Disabled"}}, 5, [1] * 9, 60, [5] * 9, id="story 4: never down"),
        pytest.param(
            {
                "scaleDown": {
                    "stabilizationWindowSeconds": 600,
                    "policies": [{"type": "Pods", "value": 5, "periodSeconds": 600}],
                }
            },
            10,
            [10, 9, 8, 9, 9, 8, 9, 8, 9, 8, 7],
            60,
            [10] * 10 + [9],
            id="story 5: steady before down",
        ),
        pytest.param(
            {
                "scaleUp": {
                    "stabilizationWindowSeconds": 300,
                    "policies": [{"type": "Pods", "value": 20, "periodSeconds": 60}],
                }
            },
            2,
            [2, 3, 19, 10, 3, 4, 7],
            59,
            [2] * 6 + [3],
            id="story 6: no false alarm",
        ),
        pytest.param(
            {
                "scaleDown": {
                    "stabilizationWindowSeconds": 0,
                    "policies": [
                        {"type": "Pods", "value": 4, "periodSeconds": 60},
                        {"type": "Percent", "value": 10, "periodSeconds": 60},
                    ],
                }
            },
            80,
            [10] * 15,
            60,
            [72, 64, 57, 51, 45, 40, 36, 32, 28, 24, 20, 16, 12, 10, 10],
            id="a tenth, then four at a time",
        ),
        pytest.param(
            {
                "scaleDown": {
                    "stabilizationWindowSeconds": 0,
                    "selectPolicy": "Min",
                    "policies": [
                        {"type": "Percent", "value": 10, "periodSeconds": 60},
                        {"type": "Pods", "value": 5, "periodSeconds": 60},
                    ],
                }
            },
            80,
            [10] * 3,
            60,
            [75, 70, 65],
            id="no more than five",
        ),
        pytest.param({"scaleUp": {}}, 3, [99] * 4, 15, [7, 14, 28, 56], id="defaults: four or as many again"),
        pytest.param(None, 10, [2] * 21, 15, [10] * 19 + [2, 2], id="down after five minutes"),
        pytest.param(
            {"scaleDown": {"stabilizationWindowSeconds": 60}}, 9, [2] * 5, 15, [9] * 3 + [2] * 2, id="one minute"
        ),
    ],
)
def test_behaviour(behavior: Any, start: int, wanted: list[int], every_s: float, replicas: list[int]) -> None:
    assert replay(behavior, start, wanted, every_s) == replicas


def test_story_2_goes_down_by_one_pod_in_ten_minutes() -> None:
    behavior = {"scaleDown": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 600}]}}
    found = replay(behavior, 1000, [1] * 40, 60)
    assert [found.count(number) for number in (999, 998, 997)] == [10, 10, 10]


@pytest.mark.parametrize(
    ("pods", "target", "utilization", "replicas"),
    [
        ("300 500 700", 30, 50, 5),
        ("300- 500 700", 30, 60, 4),
        ("400 500- 700-", 30, 40, 3),
        ("500 700 500x 700x", 30, 60, 4),
        ("100 300 500 250 250", 50, 28, 3),
        ("1000 ?", 100, 100, 2),
        ("1900 ?", 100, 190, 2),
        ("600 ?", 100, 60, 2),
        ("100- 450 ?", 50, 45, 3),
        ("100- 2000 ?", 50, 200, 4),
        ("100- 100 100 ?", 50, 10, 3),
    ],
)
def test_pods_that_are_silent_or_not_ready(pods: str, target: int, utilization: int, replicas: int) -> None:
    """Thousandths of a core used by pods that request one core; "-" is not ready yet, "x" failed, "?" was not measured."""
    facts, samples = [], {}
    for number, text in enumerate(pods.split()):
        ready, phase = not text.endswith("-"), "Failed" if text.endswith("x") else "Running"
        facts.append(PodMetricsInfo(f"p{number}", phase, False, ready, LONG_AGO, LONG_AGO, {"c": 1000}))
        if text != "?":
            samples[f"p{number}"] = Sample(int(text.rstrip("-x")), NOW)
    current = sum(1 for pod in facts if pod.phase == "Running")
    found = by_utilization(current, target, facts, samples, NOW, resource="cpu")
    assert (found.utilization, found.replicas) == (utilization, replicas)


@pytest.mark.parametrize(
    ("started", "changed", "ready", "counts"),
    [
        pytest.param(360, 340, False, False, id="unready since 20 s after its start: it never was"),
        pytest.param(360, 320, False, True, id="unready since 40 s after its start: it was, and works badly"),
        pytest.param(360, 10, True, True, id="ready again long after its start"),
        pytest.param(240, 180, True, True, id="young, ready and measured since"),
        pytest.param(240, 10, True, False, id="young, measured mostly before it was ready"),
        pytest.param(240, 60, False, False, id="young and not ready"),
    ],
)
def test_cpu_counts_once_a_pod_has_been_ready(started: int, changed: int, ready: bool, counts: bool) -> None:
    """Seconds ago. The initial readiness delay is 30 s, the CPU initialisation period 5 minutes; memory always counts."""
    ago = [NOW - dt.timedelta(seconds=seconds) for seconds in (started, changed)]
    steady = PodMetricsInfo("steady", "Running", False, True, LONG_AGO, LONG_AGO, {"c": 1000})
    pod = PodMetricsInfo("pod", "Running", False, ready, ago[1], ago[0], {"c": 1000})
    samples = {"steady": Sample(500, NOW), "pod": Sample(900, NOW)}
    for resource, utilization in (("cpu", 70 if counts else 50), ("memory", 70)):
        found = by_utilization(2, 50, [steady, pod], samples, NOW, resource=resource)
        assert found.utilization == utilization, resource
