"""The autoscaler's metric sources in a running cluster: agents for resource metrics, and an adapter or Prometheus for
custom and external metrics.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from control.autoscale.adapters import Adapters
from control.autoscale.metrics_cache import MetricsCache
from control.autoscale.prometheus import Prometheus
from control.autoscale.replicas import Sample, UnusableMetricError
from steersman.selectors import Selector
from steersman.types.autoscaling import CrossVersionObjectReference

NOT_CONFIGURED: Final = (
    "no Prometheus is configured for custom and external metrics (steer-control run --autoscaler-metrics)"
)

PodNames = Callable[[str, Selector], Iterable[str]]


class ClusterSources:
    """The implementation of `sources.Sources` for a running cluster.

    Args:
        metrics_cache: what agents send; on the leader.
        prometheus: custom and external metrics; None: there are none.
        names: the pods of a namespace that a selector finds.
        resource_of: the resource of a kind, as rules of custom metrics name it ("deployments.apps" of a Deployment).
            Raises UnusableMetricError.
        adapters: other servers that have custom or external metrics; they are asked first.
    """

    def __init__(
        self,
        metrics_cache: MetricsCache,
        prometheus: Prometheus | None,
        names: PodNames,
        resource_of: Callable[[str, str], str],
        adapters: Adapters,
    ) -> None:
        self._adapters = adapters
        self._metrics_cache = metrics_cache
        self._prometheus = prometheus
        self._names = names
        self._resource_of = resource_of

    async def resource(
        self, namespace: str, selector: Selector, resource: str, container: str = ""
    ) -> Mapping[str, Sample]:
        """What pods use of cpu or memory, by pod. A pod without the container has no sample."""
        if resource not in ("cpu", "memory"):
            raise UnusableMetricError(f"no metrics for resource {resource}: only cpu and memory are measured")
        found = {}
        for pod in self._metrics_cache.usage(namespace, selector):
            if container:
                usage = pod.containers.get(container)
                if usage is None:
                    continue
                value = usage.cpu_milli if resource == "cpu" else usage.memory_bytes * 1000
            else:
                value = pod.cpu_milli if resource == "cpu" else pod.memory_bytes * 1000
            found[pod.name] = Sample(value, pod.at, pod.window)
        if not found:
            raise UnusableMetricError("no metrics returned from resource metrics API")
        return found

    async def pods(
        self, namespace: str, selector: Selector, metric: str, labels: Selector | None
    ) -> Mapping[str, Sample]:
        """A custom metric of pods."""
        found = await self._adapters.of_objects(f"namespaces/{namespace}/pods/*", metric, selector, labels)
        if found is None:
            names = list(self._names(namespace, selector))
            found = await self._client().of_objects("pods", namespace, names, metric, labels)
        if not found:
            raise UnusableMetricError(
                f"no metrics returned from custom metrics API: {metric} has no series for these pods"
            )
        return found

    async def object(
        self, namespace: str, reference: CrossVersionObjectReference, metric: str, labels: Selector | None
    ) -> int:
        """A custom metric of one object."""
        resource, name = self._resource_of(reference.api_version, reference.kind), reference.name
        own = resource == "namespaces"
        place = f"namespaces/{name}/metrics" if own else f"namespaces/{namespace}/{resource}/{name}"
        found = await self._adapters.of_objects(place, metric, None, labels)
        if found is None:
            found = await self._client().of_objects(resource, "" if own else namespace, (name,), metric, labels)
        if reference.name not in found:
            raise UnusableMetricError(
                f"no metrics returned from custom metrics API: {metric} has no series for "
                f"{reference.kind}/{reference.name}"
            )
        return found[reference.name].value

    async def external(self, namespace: str, metric: str, labels: Selector | None) -> int:
        """The sum of an external metric's series; having no series does not count as zero."""
        found = await self._adapters.external(namespace, metric, labels)
        if found is None:
            found = [series.value for series in await self._client().external(namespace, metric, labels)]
        if not found:
            raise UnusableMetricError(f"no metrics returned from external metrics API: {metric} has no series")
        return sum(found)

    def _client(self) -> Prometheus:
        if self._prometheus is None:
            raise UnusableMetricError(NOT_CONFIGURED)
        return self._prometheus
