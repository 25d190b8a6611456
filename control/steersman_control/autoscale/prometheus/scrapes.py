"""Finds the sources of a metric that Prometheus does not scrape now. `steersman_control.autoscale.gaps` decides what that means.

A target is a source of the series that it has had within `REMEMBERED`. Every node's proxy is a source of every Ingress'
requests, because clients may all use one node. Nodes' targets are in no namespace, so this module reads outside the
autoscaler's. It reveals only the node that is not scraped.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from typing import Final, Protocol

from steersman.document import Document
from steersman.types import Node
from steersman_control.autoscale import gaps
from steersman_control.autoscale.prometheus import promql
from steersman_control.autoscale.prometheus.idleness import address
from steersman_control.autoscale.prometheus.server import Series, Server
from steersman_control.autoscale.steps import Gap, Step, StepError
from steersman_control.promql.printer import duration

REMEMBERED: Final = duration(gaps.MAX_SILENCE)


class Objects(Protocol):
    """The cluster's objects and its time."""

    def now(self) -> dt.datetime: ...

    def find(self, kind: str, namespace: str, name: str) -> Document | None:
        """Return an object of a built-in kind, if it exists."""


class Scrapes:
    """The scrapes of one namespace's metrics. The methods that query Prometheus raise StepError."""

    def __init__(self, server: Server, objects: Objects, namespace: str) -> None:
        self._server = server
        self._objects = objects
        self._namespace = namespace

    async def gap(self, selector: str, *, rate_range: str = "", of_proxies: bool = False) -> Gap | None:
        """Return the gap in the total of some series or, with `rate_range`, in the total of their rates."""
        sources = await self._unscraped(selector, of_proxies=of_proxies)
        if rate_range:
            has_rate = f"count_over_time({selector}[{rate_range}]) > 1"
            for target in await self._server.query(
                f"count by (job, instance, pod) ({selector}) unless on (job, instance) {has_rate}"
            ):
                message = f"the rate of {_name(target)} needs two scrapes within {rate_range}"
                sources.append(gaps.Unreported(_name(target), None, Gap(Step.NO_VALUE, message)))
        return gaps.first_gap(sources, self._objects.now())

    def gap_among(self, up: Sequence[Series]) -> Gap | None:
        """Return the gap that those of the targets `up` leave that are down."""
        return gaps.first_gap((self._source(target) for target in up if not target.value), self._objects.now())

    def expected(self, up: Sequence[Series]) -> list[Series]:
        """Drop those of the targets `up` that are down and carry no load."""
        return [target for target in up if target.value or self.gap_among([target])]

    async def _unscraped(self, selector: str, *, of_proxies: bool) -> list[gaps.Unreported]:
        server = self._server
        up = promql.named("up")
        down = await server.query(f"{promql.series_in(self._namespace, up)} == 0 or {promql.series_in('', up)} == 0")
        if not self.gap_among(down):  # the usual case, in which the long range below is not read
            return []
        recent = f"count by (job, instance, pod, node) (last_over_time({selector}[{REMEMBERED}]))"
        ended = await server.query(f"{recent} unless on (job, instance) up == 1")
        addresses = {address(series) for series in ended}
        jobs = {address(series)[0] for series in await server.query(recent)} if of_proxies else set()
        failing = [target for target in down if address(target) in addresses or address(target)[0] in jobs]
        sources = [self._source(target, is_proxy=of_proxies) for target in failing]
        # A pod that is not ready may no longer be a target at all.
        addresses -= {address(target) for target in failing}
        vanished = [series for series in ended if address(series) in addresses and "pod" in series.labels]
        return sources + [gaps.Unreported(_name(series), self._node(self._pod(series))) for series in vanished]

    def _source(self, target: Series, *, is_proxy: bool = False) -> gaps.Unreported:
        """Describe a target that is down."""
        if "pod" not in target.labels:
            document = self._objects.find("Node", "", target.labels["node"]) if "node" in target.labels else None
            node = Node.from_dict(document) if document else None
            if is_proxy:
                message = (
                    f"Prometheus fails to scrape the proxy of a node: {target.labels.get('node') or _name(target)}"
                )
                return gaps.Unreported("its proxy", node, Gap(Step.PROXY_NOT_SCRAPED, message))
            return gaps.Unreported("its pods", node, _failure(target))
        pod = self._pod(target)
        # A target outlives its pod by a few seconds. Without the label `node`, it may not come from this cluster's pods.
        has_ended = bool(pod["metadata"].get("deletionTimestamp")) if pod else "node" in target.labels
        return gaps.Unreported(f"pod {target.labels['pod']}", self._node(pod), None if has_ended else _failure(target))

    def _pod(self, series: Series) -> Document | None:
        return self._objects.find("Pod", self._namespace, series.labels["pod"])

    def _node(self, pod: Document | None) -> Node | None:
        name = pod["spec"].get("nodeName") if pod else None
        document = self._objects.find("Node", "", name) if name else None
        return Node.from_dict(document) if document else None


def no_request_count(subject: str) -> StepError:
    """Return the error for an Ingress or route without a series."""
    message = f"Prometheus has no request count for {subject}: no proxy serves it, or none is scraped"
    return StepError(Step.PROXY_NOT_SCRAPED, message)


def _name(target: Series) -> str:
    return f"pod {target.labels['pod']}" if "pod" in target.labels else target.labels.get("instance", "a target")


def _failure(target: Series) -> Gap:
    place = f" at {target.labels.get('instance', 'an unknown address')}" if "pod" in target.labels else ""
    return Gap(Step.SCRAPE_FAILS, f"Prometheus fails to scrape {_name(target)}{place}")
