"""The autoscaler's metric sources in a running cluster: agents for resource metrics, and an adapter or Prometheus for
custom and external metrics. Without either, `requestcounts` provides the request rates of Ingresses and routes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Final
from weakref import WeakValueDictionary

from steersman.selectors import Selector
from steersman.types.autoscaling import CrossVersionObjectReference
from steersman_control.autoscale.adapters import Adapters
from steersman_control.autoscale.metrics_cache import MetricsCache
from steersman_control.autoscale.prometheus.source import NOT_CONNECTED, Prometheus
from steersman_control.autoscale.replicas import Sample
from steersman_control.autoscale.steps import PartialValueError, Step, StepError, UnusableMetricError

QUERIES_PER_NAMESPACE: Final = 4  # at one time; Prometheus runs 20, so slow queries cannot hold up other namespaces

PodNames = Callable[[str, Selector], Iterable[str]]


class ClusterSources:
    """Every kind of metric that an autoscaler can name.

    A source that has no value raises `UnusableMetricError`, whose message appears in the autoscaler's conditions. A total
    that lacks a share raises `PartialValueError`. Values are in thousandths of the metric's unit.

    Args:
        metrics_cache: the usage samples that agents send to the leader.
        prometheus: the source of custom and external metrics. A simulation has none.
        names: lists the pods in a namespace that match a selector.
        resource_of: maps an apiVersion and kind to a resource such as "deployments.apps". Raises UnusableMetricError.
        adapters: registered metrics adapters, which take precedence over Prometheus.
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
        self._query_slots: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()

    async def resource(
        self, namespace: str, selector: Selector, resource: str, container: str = ""
    ) -> Mapping[str, Sample]:
        """Return CPU or memory usage by pod name. Pods that lack the named container are omitted."""
        if resource not in ("cpu", "memory"):
            raise UnusableMetricError(f"no metrics for resource {resource}: only cpu and memory are measured")
        samples = {}
        for pod in self._metrics_cache.usage(namespace, selector):
            if container:
                usage = pod.containers.get(container)
                if usage is None:
                    continue
                value = usage.cpu_milli if resource == "cpu" else usage.memory_bytes * 1000
            else:
                value = pod.cpu_milli if resource == "cpu" else pod.memory_bytes * 1000
            samples[pod.name] = Sample(value, pod.at, pod.window)
        if not samples:
            raise UnusableMetricError("no metrics returned from resource metrics API")
        return samples

    async def pods(
        self, namespace: str, selector: Selector, metric: str, labels: Selector | None
    ) -> Mapping[str, Sample]:
        """A custom metric of pods."""
        samples = await self._adapters.of_objects(f"namespaces/{namespace}/pods/*", metric, selector, labels)
        if samples is None:
            names = list(self._names(namespace, selector))
            samples = await self._client().of_objects("pods", namespace, names, metric, labels)
        if not samples:
            raise UnusableMetricError(
                f"no metrics returned from custom metrics API: {metric} has no series for these pods"
            )
        return samples

    async def object(
        self, namespace: str, reference: CrossVersionObjectReference, metric: str, labels: Selector | None
    ) -> int:
        """A custom metric of one object. As in Kubernetes, a Namespace is the autoscaler's own, whatever its name."""
        resource = self._resource_of(reference.api_version, reference.kind)
        is_namespace = resource == "namespaces"
        name = namespace if is_namespace else reference.name
        path = f"namespaces/{name}/metrics" if is_namespace else f"namespaces/{namespace}/{resource}/{name}"
        samples = await self._adapters.of_objects(path, metric, None, labels)
        if samples is None:
            samples = await self._client().of_objects(resource, namespace, (name,), metric, labels)
        if name not in samples:
            raise UnusableMetricError(
                f"no metrics returned from custom metrics API: {metric} has no series for {reference.kind}/{name}"
            )
        sample = samples[name]
        if sample.gap:
            raise PartialValueError(sample.gap, sample.value)
        return sample.value

    async def external(self, namespace: str, metric: str, labels: Selector | None) -> int:
        """The sum of an external metric's series; having no series does not count as zero."""
        values = await self._adapters.external(namespace, metric, labels)
        if values is None:
            result = await self._client().external(namespace, metric, labels)
            values = [series.millis for series in result]
            if result and result[0].gap:
                raise PartialValueError(result[0].gap, sum(values))
        if not values:
            raise UnusableMetricError(f"no metrics returned from external metrics API: {metric} has no series")
        return sum(values)

    async def query_total(self, namespace: str, query: str) -> int:
        """The value of an autoscaler's own query. No adapter is asked."""
        async with self._query_slot(namespace):
            return await self._client().query_total(namespace, query)

    async def query_by_pod(self, namespace: str, selector: Selector, query: str) -> Mapping[str, Sample]:
        """The values of an autoscaler's own query by pod name."""
        async with self._query_slot(namespace):
            return await self._client().query_by_pod(namespace, query, list(self._names(namespace, selector)))

    def _query_slot(self, namespace: str) -> asyncio.Semaphore:
        return self._query_slots.setdefault(namespace, asyncio.Semaphore(QUERIES_PER_NAMESPACE))

    def _client(self) -> Prometheus:
        if self._prometheus is None:
            raise StepError(Step.NOT_CONNECTED, NOT_CONNECTED)
        return self._prometheus
