"""The interface of the autoscaler's metric sources.

A source that has no value raises `UnusableMetricError`, whose message appears in the autoscaler's conditions. Values are
in thousandths of the metric's unit.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from control.autoscale.replicas import Sample
from steersman.selectors import Selector
from steersman.types.autoscaling import CrossVersionObjectReference


class Sources(Protocol):
    """Every kind of metric that an autoscaler can name."""

    async def resource(
        self, namespace: str, selector: Selector, resource: str, container: str = ""
    ) -> Mapping[str, Sample]:
        """Return "cpu" or "memory" usage by pod name. With `container`, count only that container."""
        ...

    async def pods(
        self, namespace: str, selector: Selector, metric: str, labels: Selector | None
    ) -> Mapping[str, Sample]:
        """A metric that pods report about themselves, by pod (custom.metrics.k8s.io)."""
        ...

    async def object(
        self, namespace: str, reference: CrossVersionObjectReference, metric: str, labels: Selector | None
    ) -> int:
        """A metric of one object (custom.metrics.k8s.io)."""
        ...

    async def external(self, namespace: str, metric: str, labels: Selector | None) -> int:
        """The sum of a metric's series from outside the cluster (external.metrics.k8s.io)."""
        ...
