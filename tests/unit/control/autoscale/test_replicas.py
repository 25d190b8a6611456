"""The arithmetic of one metric, case by case from the documented algorithm."""

from __future__ import annotations

import datetime as dt
from dataclasses import replace

import pytest

from steersman_control.autoscale.replicas import (
    PodMetricsInfo,
    Sample,
    Tolerances,
    by_average,
    by_total,
    by_utilization,
    by_value,
)
from steersman_control.autoscale.steps import UnusableMetricError

NOW = dt.datetime(2026, 3, 1, 12, tzinfo=dt.UTC)
LONG_AGO = NOW - dt.timedelta(hours=1)
GONE, PENDING, SILENT, STARTING = "gone", "pending", "silent", "starting"


def cluster(*states: int | str, request: int | None = 1000) -> tuple[list[PodMetricsInfo], dict[str, Sample]]:
    """Pods by what they measure (thousandths), or by what is the matter with them."""
    pods, samples = [], {}
    for number, state in enumerate(states):
        pod = PodMetricsInfo(f"p{number}", "Running", False, True, LONG_AGO, LONG_AGO, {"c": request})
        match state:
            case "gone":
                pod = replace(pod, deleting=True)
                samples[pod.name] = Sample(10_000, NOW)
            case "pending":
                pod = replace(pod, phase="Pending", ready=False)
            case "silent":
                pass
            case "starting":
                recent = NOW - dt.timedelta(seconds=20)
                pod = replace(pod, ready=False, started=recent, ready_changed=recent)
                samples[pod.name] = Sample(5_000, NOW)
            case int():
                samples[pod.name] = Sample(state, NOW)
        pods.append(pod)
    return pods, samples


@pytest.mark.parametrize(
    ("states", "current", "target", "replicas", "utilization"),
    [
        ((900, 900, 900), 3, 50, 6, 90),  # 90 % where 50 % are wanted: × 1.8
        ((300, 500, 700), 3, 30, 5, 50),
        ((100, 300, 500, 250, 250), 5, 50, 3, 28),
        ((520, 540, 530), 3, 50, 3, 53),  # within a tenth: nothing changes
        ((540, 560, 570), 3, 50, 3, 55),  # percentages are whole numbers: 55.7 counts as 55, which is covered
        ((100, 100, 100), 3, 50, 1, 10),
        ((1000, 1000, SILENT), 3, 50, 4, 100),  # up: the silent one is taken to use nothing: 67 % of 3
        ((100, 100, SILENT), 3, 50, 3, 10),  # down: it is taken to use all it requests: 40 %, × 0.8 of 3 is 3
        ((100, 100, 100, SILENT), 4, 50, 3, 10),
        ((600, 600, SILENT), 3, 50, 3, 60),  # the direction would turn round: nothing changes
        ((1000, STARTING, STARTING), 3, 50, 3, 100),  # 33 % of 3: would turn round
        ((1500, 1500, STARTING), 3, 50, 6, 150),  # 100 % of 3
        ((200, 200, STARTING), 3, 50, 1, 20),  # down: pods that start are not counted
        ((900, GONE, 900), 3, 50, 4, 90),
        ((900, PENDING, 900), 3, 50, 4, 90),  # 60 % of 3: × 1.2
    ],
)
def test_utilization(states: tuple[int | str, ...], current: int, target: int, replicas: int, utilization: int) -> None:
    pods, samples = cluster(*states)
    found = by_utilization(current, target, pods, samples, NOW, resource="cpu")
    assert (found.replicas, found.utilization) == (replicas, utilization)


def test_memory_of_a_pod_that_starts_counts_because_it_is_not_that_of_starting() -> None:
    pods, samples = cluster(1000, STARTING)
    assert by_utilization(2, 100, pods, samples, NOW, resource="memory").utilization == 300


def test_cpu_measured_before_a_pod_was_ready_does_not_count() -> None:
    pods, samples = cluster(900)
    fresh = replace(pods[0], started=NOW - dt.timedelta(minutes=2), ready_changed=NOW - dt.timedelta(seconds=10))
    with pytest.raises(UnusableMetricError, match="did not receive metrics"):
        by_utilization(1, 50, [fresh], samples, NOW, resource="cpu")
    later = replace(fresh, ready_changed=NOW - dt.timedelta(seconds=40))
    assert by_utilization(1, 50, [later], samples, NOW, resource="cpu").replicas == 2


def test_a_pod_that_stopped_being_ready_long_after_its_start_counts() -> None:
    pods, samples = cluster(1000)
    broken = replace(pods[0], ready=False, ready_changed=NOW - dt.timedelta(minutes=1))
    assert by_utilization(1, 50, [broken], samples, NOW, resource="cpu").replicas == 2


@pytest.mark.parametrize(
    ("states", "request_", "message"),
    [
        ((), 1000, "no pods returned by selector"),
        ((SILENT, SILENT), 1000, "did not receive metrics"),
        ((GONE,), 1000, "did not receive metrics"),
        ((500,), None, "missing request for cpu in container c of Pod p0"),
        ((500,), 0, "request 0 cpu"),
    ],
)
def test_what_says_nothing_is_refused_instead_of_guessed(
    states: tuple[int | str, ...], request_: int | None, message: str
) -> None:
    pods, samples = cluster(*states, request=request_)
    with pytest.raises(UnusableMetricError, match=message):
        by_utilization(2, 50, pods, samples, NOW, resource="cpu")


def test_one_container_can_be_the_measure() -> None:
    pods, samples = cluster(800)
    pods = [replace(pods[0], requests={"c": 1000, "sidecar": None})]
    assert by_utilization(1, 50, pods, samples, NOW, resource="cpu", container="c").replicas == 2
    with pytest.raises(UnusableMetricError, match="container nosuch not found in Pod p0"):
        by_utilization(1, 50, pods, samples, NOW, resource="cpu", container="nosuch")


@pytest.mark.parametrize(
    ("states", "current", "target", "replicas"),
    [
        ((20_000, 10_000, 30_000), 3, 15_000, 4),
        ((10_000, 10_000, 10_000), 3, 10_500, 3),
        ((20_000, 10_000, SILENT), 3, 15_000, 3),
        ((30_000, 30_000, SILENT), 3, 10_000, 6),
        ((10_000, 10_000, 10_000, 10_000, SILENT), 5, 20_000, 3),  # (4 × 10 + 20) / 5 = 12: × 0.6
    ],
)
def test_average(states: tuple[int | str, ...], current: int, target: int, replicas: int) -> None:
    pods, samples = cluster(*states)
    assert by_average(current, target, pods, samples, NOW).replicas == replicas


@pytest.mark.parametrize(
    ("current", "target", "measured", "ready", "replicas"),
    [
        (3, 20_000, 33_000, 3, 5),
        (3, 20_000, 20_500, 3, 3),
        (5, 20_000, 8_000, 3, 2),  # only ready pods did what was measured
        (0, 10_000, 25_000, 0, 3),
        (0, 10_000, 0, 0, 0),
    ],
)
def test_value(current: int, target: int, measured: int, ready: int, replicas: int) -> None:
    pods, _ = cluster(*[1] * ready, *[PENDING] * (current - ready))
    assert by_value(current, target, measured, pods).replicas == replicas


@pytest.mark.parametrize(
    ("there", "target", "measured", "replicas"),
    [(3, 10_000, 66_000, 7), (3, 10_000, 31_000, 3), (4, 10_000, 12_000, 2), (0, 10_000, 5_000, 1), (0, 10_000, 0, 0)],
)
def test_total(there: int, target: int, measured: int, replicas: int) -> None:
    assert by_total(there, target, measured).replicas == replicas


def test_tolerances_can_differ_by_direction() -> None:
    pods, samples = cluster(550, 550)
    assert by_utilization(2, 50, pods, samples, NOW, resource="cpu").replicas == 2
    assert by_utilization(2, 50, pods, samples, NOW, resource="cpu", tolerances=Tolerances(up=0.05)).replicas == 3


@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
def test_a_finished_pod_without_requests_is_ignored(phase: str) -> None:
    pods, samples = cluster(200, 200)
    pods.append(PodMetricsInfo("migrate", phase, False, False, LONG_AGO, LONG_AGO, {"c": None}))
    assert by_utilization(2, 50, pods, samples, NOW, resource="cpu").replicas == 1
