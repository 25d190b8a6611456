"""Uses the agents' request counts: as a metric in a cluster without Prometheus, and to protect a workload's last pod.

Every node's proxy is a source of every route's requests, because clients may all use one node. A node without counts
is an unreported source, and `gaps` decides what that means.

Envoy knows open requests only for each backend, not for each route. So a workload keeps its last pod while a request is
open to a Service that selects its pods, or to a Service of the routes whose rate its autoscaler follows. This holds
wherever the autoscaler's metrics come from, and does not restart the stabilization window.
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman.selectors import Selector, from_label_selector
from steersman.types import Node
from steersman.types.autoscaling import HorizontalPodAutoscaler, MetricSpec
from steersman.v1 import node_pb2
from steersman_common.cluster import versions
from steersman_common.network.proxymetrics import RATE_METRICS, CountedObject
from steersman_control.autoscale import gaps
from steersman_control.autoscale.proposals import Measurement
from steersman_control.autoscale.proxies import Proxies, Served
from steersman_control.autoscale.replicas import PodMetricsInfo
from steersman_control.autoscale.steps import Gap, Step

Counts = Mapping[str, node_pb2.RequestCounts]  # as `Proxies.latest` returns them

NO_ROUTES_YET: Final = Gap(Step.NO_COUNTS_YET, "the leader has not loaded the Ingresses and routes yet")
NOT_ASKED_YET: Final = Gap(Step.NO_COUNTS_YET, "the nodes have not been asked for their open requests yet")
NO_SUCH_ROUTE: Final = Gap(Step.NOT_SERVED, "the proxies serve no Ingress or route with that name or those labels")
NO_PROXY: Final = Gap(Step.NOT_SERVED, "no node runs a proxy")


class Watched(NamedTuple):
    """The traffic that keeps a workload's last pod: new requests for routes, and open requests to Services."""

    routes: Mapping[str, CountedObject]
    services: frozenset[str]


def is_request_rate(metric: MetricSpec) -> bool:
    """Return whether a metric is the request rate of Ingresses or routes."""
    source = metric.object or metric.external
    return source is not None and source.metric.name in RATE_METRICS


def routes_of(metric: MetricSpec, namespace: str, served: Served) -> dict[str, CountedObject]:
    """Return the Ingresses and routes whose requests a metric adds up. It selects them by Prometheus' labels."""
    source = metric.object or metric.external
    assert source is not None
    described = metric.object.described_object if metric.object else None
    if described is None or described.kind == "Namespace":
        names = [name for name in served.objects if name.split("/")[1] == namespace]
    else:
        names = [f"{described.kind.lower()}/{namespace}/{described.name}"]
    selector = from_label_selector(source.metric.selector) if source.metric.selector is not None else None
    return {name: served.objects[name] for name in names if name in served.objects and _matches(name, selector)}


def _matches(route: str, selector: Selector | None) -> bool:
    kind, namespace, name = route.split("/")[:3]
    return selector is None or selector.matches({"namespace": namespace, kind: name})


def gap_in(counts: Counts, keys: Collection[int], nodes: Iterable[Node], now: dt.datetime) -> Gap | None:
    """Return the gap that the nodes leave in the open requests, and in the rates of the routes with these keys."""
    sources = []
    for node in nodes:
        if node.name not in counts and not versions.of_agent(node.status.node_info.kubelet_version):
            continue  # another program's node, such as a virtual kubelet's, has no proxy
        failure = _failure(node.name, counts, keys)
        if failure or gaps.is_silent(node):
            sources.append(gaps.Unreported("its proxy", node, failure))
    return gaps.first_gap(sources, now)


def _failure(node: str, counts: Counts, keys: Collection[int]) -> Gap | None:
    if node not in counts:
        return Gap(Step.NO_COUNTS_YET, f"node {node} has not reported its requests yet")
    of_node = counts[node]
    if of_node.unreadable:
        return Gap(Step.NO_COUNTS_YET, f"the proxy of node {node} does not answer its agent")
    if not all(key in of_node.rates for key in keys):
        return Gap(Step.NO_COUNTS_YET, f"the proxy of node {node} has not counted for a whole interval yet")
    return None


def _rates(counts: Counts, key: int) -> list[float]:
    return [of_node.rates[key] for of_node in counts.values() if of_node is not None and key in of_node.rates]


def activity_in(counts: Counts, watched: Watched) -> Gap | None:
    """Describe the requests that a workload's last pod is kept for, if there are any."""
    for service in sorted(watched.services):
        if any(service in of_node.open for of_node in counts.values() if of_node is not None):
            return Gap(Step.OPEN_REQUESTS, f"Service {service} has open requests")
    for name, counted in sorted(watched.routes.items()):
        if any(_rates(counts, counted.key)):
            return Gap(Step.OPEN_REQUESTS, f"{name} has just received a request")
    return None


class RequestCounts:
    """Answers autoscalers from the agents' counts."""

    def __init__(self, proxies: Proxies, nodes: Callable[[], Iterable[Node]], clock: Clock) -> None:
        self._proxies = proxies
        self._nodes = nodes
        self._clock = clock

    def measure(self, metric: MetricSpec, namespace: str, pods: tuple[PodMetricsInfo, ...]) -> Measurement:
        """Measure a request rate. It is rounded up, so that one request is never 0."""

        def failed(gap: Gap) -> Measurement:
            return Measurement(problem=gap.message, pods=pods, step=gap.step)

        served = self._proxies.served
        if served is None:
            return failed(NO_ROUTES_YET)
        routes = routes_of(metric, namespace, served).values()
        if not routes:
            return failed(NO_SUCH_ROUTE)
        counts = self._proxies.latest()
        rates = [rate for counted in routes for rate in _rates(counts, counted.key)]
        gap = self._gap(counts, routes, served)
        if not rates:
            return failed(gap or NO_PROXY)
        return Measurement(value=math.ceil(sum(rates) * 1000), pods=pods, gap=gap)

    async def obstacle_to_zero(
        self, autoscaler: HorizontalPodAutoscaler, own_services: Collection[str], *, is_due: bool
    ) -> Gap | None:
        """Return why a workload must keep its last pod, if it must.

        The nodes are asked only if the step to zero `is_due`, and their latest counts do not forbid it anyway.
        """
        metrics = list(filter(is_request_rate, autoscaler.spec.metrics))
        served = self._proxies.served
        if served is None:
            return NO_ROUTES_YET if metrics or own_services else None
        routes: dict[str, CountedObject] = {}
        for metric in metrics:
            routes |= routes_of(metric, autoscaler.namespace, served)
        services = served.services.intersection(own_services).union(*(counted.services for counted in routes.values()))
        watched = Watched(routes, services)
        if not routes and not services:
            return None
        if not is_due:
            return NOT_ASKED_YET
        if obstacle := self._obstacle(self._proxies.latest(), watched, served):
            return obstacle
        return self._obstacle(await self._proxies.current(), watched, served)

    def _obstacle(self, counts: Counts, watched: Watched, served: Served) -> Gap | None:
        return activity_in(counts, watched) or self._gap(counts, watched.routes.values(), served)

    def _gap(self, counts: Counts, routes: Iterable[CountedObject], served: Served) -> Gap | None:
        nodes = (node for node in self._nodes() if node.name not in served.excluded)
        return gap_in(counts, [counted.key for counted in routes], nodes, self._clock.now())
