"""Lets a sudden rise in CPU usage cause a scaling decision, without waiting for the next measurement and round.

Each round of an autoscaler sets a threshold for each of its pods. Agents get them in answer to their measurements, and
report the pods that stay above them (`steersman_node.metrics.surges`). A report starts a round, in which the surges can replace
the averages. All of this is in the leader's memory, and a new leader rebuilds it within one measurement.

A surge is usage above the target, and above 1.5 times the pod's last average, for three seconds. A shorter burst counts
only towards the average, as in Kubernetes. The policies of `spec.behavior` apply to surges too.

A pod's first 15 seconds after it becomes ready do not count. A pod whose start-up takes longer needs a readiness probe.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from steersman import quantity
from steersman.clock import Clock
from steersman.types.autoscaling import MetricTarget
from steersman.v1 import node_pb2
from steersman_common.pods import surges
from steersman_control.autoscale.proposals import Measurement
from steersman_control.autoscale.replicas import CPU_INITIALIZATION, Sample, group, request_of
from steersman_control.autoscale.steps import UnusableMetricError

RISE: Final = 1.5  # a surge is this far above the pod's average too, so that noise around the target is not one
WARM_UP_S: Final = 15.0  # for this long after a pod becomes ready, its CPU usage is taken for its start-up
SURGE_AGE: Final = dt.timedelta(seconds=WARM_UP_S + surges.READINGS)  # how long a pod must have been ready
EXPIRY_S: Final = 20.0  # an agent repeats its report after each measurement, and the last one can be lost

Autoscaler = tuple[str, str]  # namespace and name


def without_start_ups(measured: Measurement, sync_s: float) -> Measurement:
    """Drop the samples that overlap a warm-up. Pods without a sample cause neither a scale-up nor a scale-down."""
    samples, warm_up = dict(measured.samples), dt.timedelta(seconds=min(WARM_UP_S, sync_s))
    for pod in measured.pods:
        if (sample := samples.get(pod.name)) and pod.ready and pod.ready_changed and pod.started:
            began = min(pod.ready_changed, pod.started + CPU_INITIALIZATION)  # an old pod may flap from overload
            if began <= sample.at < began + warm_up + sample.window:
                del samples[pod.name]
    return replace(measured, samples=samples)


def thresholds_of(
    measured: Measurement, target: MetricTarget, container: str, tolerance: float
) -> Iterator[tuple[str, int]]:
    """Yield the key of each pod of a CPU metric, and the millicores above which it has a surge."""
    for pod in measured.pods:
        with suppress(UnusableMetricError):  # the autoscaler's status reports a missing request
            if target.average_utilization is None:
                wanted = quantity.millis(target.average_value or "0")
            else:
                wanted = request_of(pod, "cpu", container) * target.average_utilization // 100
            average = sample.value if (sample := measured.samples.get(pod.name)) else 0
            yield surges.key(pod.uid, container), round(min(max(wanted * (1 + tolerance), average * RISE), 1e9))


class Surges:
    """The autoscalers' thresholds, and the surges that agents report. `on_surge` is called when one begins."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.clear()

    def clear(self) -> None:
        """Forget everything. Call this when the member loses leadership."""
        self.on_surge: Callable[[Autoscaler], None] = lambda _: None
        self._keys: dict[Autoscaler, list[str]] = {}
        self._thresholds: dict[str, tuple[Autoscaler, int]] = {}
        self._reports: dict[str, tuple[float, Mapping[str, int]]] = {}  # by node: the expiry, and the surges

    def watch(self, autoscaler: Autoscaler, thresholds: Mapping[str, int]) -> None:
        """Replace an autoscaler's thresholds."""
        for key in self._keys.pop(autoscaler, ()):
            self._thresholds.pop(key, None)
        if thresholds:
            self._keys[autoscaler] = list(thresholds)
            self._thresholds.update((key, (autoscaler, limit)) for key, limit in thresholds.items())

    def thresholds_for(self, samples: node_pb2.ResourceSamples) -> node_pb2.CpuRates | None:
        """Return the thresholds for the pods of a node's measurement, if there are any."""
        pods = samples.pods if self._thresholds else ()
        keys = (surges.key(pod.uid, name) for pod in pods for name in ("", *(each.name for each in pod.containers)))
        limits = {key: self._thresholds[key][1] for key in keys if key in self._thresholds}
        return node_pb2.CpuRates(millicores=limits) if limits else None

    def report(self, node: str, rates: node_pb2.CpuRates) -> None:
        """Replace a node's surges."""
        now = self._clock.monotonic()
        self._reports = {name: report for name, report in self._reports.items() if report[0] > now}
        _, before = self._reports.get(node, (0, {}))
        current = {key: rate for key, rate in rates.millicores.items() if key in self._thresholds}
        self._reports[node] = now + EXPIRY_S, current
        for autoscaler in {self._thresholds[key][0] for key in current.keys() - before.keys()}:
            self.on_surge(autoscaler)

    def applied(self, measured: Measurement, container: str) -> Measurement:
        """Return a CPU measurement with the rates of the current surges. Only a pod's own node is believed.

        The other pods then count as idle, because their load may have moved to those with a surge. So the surges are
        used only if they alone exceed the sum of all averages.
        """
        samples = {name: replace(sample, value=0) for name, sample in measured.samples.items()}
        for pod in measured.pods:
            expires_at, rates = self._reports.get(pod.node, (0, {}))
            rate = rates.get(surges.key(pod.uid, container), 0)
            is_warm = pod.ready and pod.ready_changed and pod.ready_changed + SURGE_AGE <= self._clock.now()
            if rate and is_warm and self._clock.monotonic() < expires_at:
                samples[pod.name] = Sample(rate, self._clock.now(), dt.timedelta(seconds=surges.READINGS))
        surged = replace(measured, samples=samples)
        return surged if self._total(surged) > self._total(measured) else measured

    def _total(self, measured: Measurement) -> int:
        counted = group(measured.pods, measured.samples, self._clock.now(), cpu=True).ready
        return sum(measured.samples[name].value for name in counted)
