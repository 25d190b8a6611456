"""The custom.metrics.k8s.io and external.metrics.k8s.io APIs, served from the configured Prometheus.

There are no kinds behind these groups: a path names an object and a metric, and every rule of `--autoscaler-metrics` is
a "resource":

    /apis/custom.metrics.k8s.io/v1beta1/namespaces/NS/pods/NAME/METRIC      one object's; `*` for NAME: all of a `labelSelector`
    /apis/custom.metrics.k8s.io/v1beta1/nodes/NAME/METRIC                   of an object without a namespace
    /apis/custom.metrics.k8s.io/v1beta1/namespaces/NS/metrics/METRIC        of a namespace itself
    /apis/external.metrics.k8s.io/v1beta1/namespaces/NS/METRIC              of something outside; `labelSelector` selects series

`metricLabelSelector` selects series of custom metrics. Any member answers, using the same queries as the autoscaler
(`control.autoscale.prometheus`). A group without rules is not served: clients take an empty one for a broken server.
Source: k8s.io/metrics, and the answers of prometheus-adapter.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from control import identity
from control.api.context import ApiContext
from control.api.selection import Selection
from control.autoscale.adapters import CUSTOM, EXTERNAL, VERSIONS
from control.autoscale.prometheus import CustomRule, ExternalRule, Prometheus, matchers
from control.autoscale.replicas import Sample, UnusableMetricError
from control.registry import Resource
from steersman import quantity, selectors
from steersman.clock import rfc3339
from steersman.errors import ApiError, bad_request, unavailable
from steersman.selectors import Selector

if TYPE_CHECKING:
    from control.api.reads.objects import ObjectReader
    from control.api.requestinfo import RequestInfo

ALL: Final = "*"
# Lists objects by their labels: the caller needs permission only for their metrics.
OBJECT_LISTER: Final = identity.member("measurements")

Document = dict[str, Any]


class CustomMetrics:
    """Both groups; neither is served without a Prometheus."""

    def __init__(self, context: ApiContext, reads: ObjectReader, prometheus: Prometheus | None) -> None:
        self._context = context
        self._reads = reads
        self._prometheus = prometheus
        rules = prometheus.configuration if prometheus is not None else None
        self._custom = {(rule.resource, rule.name): rule for rule in rules.custom} if rules is not None else {}
        self._external = {rule.name: rule for rule in rules.external} if rules is not None else {}

    def kinds(self) -> Mapping[tuple[str, str], list[Document]]:
        """For discovery: an APIResource for each metric, by group and version."""
        custom = [
            _resource(f"{resource}/{name}", "MetricValueList", namespaced=self._namespaced(resource))
            for resource, name in sorted(self._custom)
        ]
        external = [_resource(name, "ExternalMetricValueList", namespaced=True) for name in sorted(self._external)]
        found = {CUSTOM: custom, EXTERNAL: external}
        return {(group, version): found[group] for group in found if found[group] for version in VERSIONS[group]}

    def serves(self, place: RequestInfo) -> bool:
        """Whether a path is of these groups."""
        return place.version in VERSIONS.get(place.group, ()) and bool(
            self._custom if place.group == CUSTOM else self._external
        )

    def rule(self, place: RequestInfo) -> CustomRule | ExternalRule:
        """The rule that provides the metric for a path. Raises ApiError 404."""
        found: CustomRule | ExternalRule | None
        if place.group == EXTERNAL:
            found = self._external.get(place.plural) if place.namespace and not place.name else None
            what = f"metric {place.plural}"
        else:
            resource, metric, _, namespace = _object(place)
            found = self._custom.get((resource, metric))
            if found is not None and self._namespaced(resource) != bool(namespace):
                found = None
            what = f"metric {metric} for {resource}"
        if found is None:
            raise ApiError("NotFound", f"the server could not find the {what}")
        return found

    async def answer(self, place: RequestInfo, query: Mapping[str, str]) -> Document:
        """The list of values that a path asks for. Raises ApiError."""
        rule = self.rule(place)
        try:
            if isinstance(rule, ExternalRule):
                return await self._outside(place, rule, _selector(query, "labelSelector"))
            return await self._of_objects(place, rule, query)
        except UnusableMetricError as error:
            raise unavailable(str(error), retry_after=0) from None

    async def _outside(self, place: RequestInfo, rule: ExternalRule, labels: Selector) -> Document:
        assert self._prometheus is not None
        items = [
            {
                "metricName": rule.name,
                "metricLabels": dict(series.labels),
                "timestamp": rfc3339(series.at),
                "value": quantity.canonical(f"{series.value}m"),
            }
            for series in await self._prometheus.external(place.namespace, rule.name, labels)
        ]
        return _list("ExternalMetricValueList", place, items)

    async def _of_objects(self, place: RequestInfo, rule: CustomRule, query: Mapping[str, str]) -> Document:
        assert self._prometheus is not None
        resource, metric, name, namespace = _object(place)
        labels = _selector(query, "metricLabelSelector")
        kind = self._kind(resource)
        if name == ALL:
            selection = Selection(kind, query.get("labelSelector", ""), "")
            found = await self._reads.collect(kind, namespace, OBJECT_LISTER, selection, stale_ok=True)
            names = [kv.key.rpartition("/")[2] for kv in found.kvs]
        else:
            names = [name]
        samples = await self._prometheus.of_objects(resource, namespace, names, metric, labels) if names else {}
        if name != ALL and name not in samples:
            raise ApiError("NotFound", f"the server could not find the metric {metric} for {resource} {name}")
        items = [_value(place, rule, kind, namespace, one, samples[one], labels) for one in names if one in samples]
        return _list("MetricValueList", place, items)

    def _kind(self, resource: str) -> Resource:
        """The kind that a rule's resource means, as it is stored. Raises ApiError 404."""
        kind = self._context.registry.find(name=resource)
        return kind.hub or kind

    def _namespaced(self, resource: str) -> bool:
        """Whether metrics of a resource are asked for in a namespace; a custom kind that is not there yet is taken
        to be in one.
        """
        try:
            return self._kind(resource).namespaced
        except ApiError:
            return True


def _object(place: RequestInfo) -> tuple[str, str, str, str]:
    """Resource, metric, name and namespace of a custom metric's path: a namespace's own metrics have a different path
    layout.
    """
    if place.plural == "metrics" and place.namespace and not place.subresource:
        return "namespaces", place.name, place.namespace, ""
    return place.plural, place.subresource, place.name, place.namespace


def _selector(query: Mapping[str, str], name: str) -> Selector:
    """Parse a selector of series. Raises ApiError 400 if it is malformed or cannot be expressed in a Prometheus query."""
    try:
        found = selectors.parse(query.get(name, ""))
        matchers(found)
    except ValueError as error:
        raise bad_request(f"{name}: {error}") from None
    return found


def _resource(name: str, kind: str, *, namespaced: bool) -> Document:
    return {"name": name, "singularName": "", "namespaced": namespaced, "kind": kind, "verbs": ["get"]}


def _list(kind: str, place: RequestInfo, items: list[Document]) -> Document:
    return {"kind": kind, "apiVersion": f"{place.group}/{place.version}", "metadata": {}, "items": items}


def _value(
    place: RequestInfo, rule: CustomRule, kind: Resource, namespace: str, name: str, sample: Sample, labels: Selector
) -> Document:
    about = {"kind": kind.kind, "name": name, "apiVersion": kind.api_version}
    if namespace:
        about["namespace"] = namespace
    selector = _label_selector(labels) if labels else None
    metric: Document = (
        {"metricName": rule.name, "selector": selector}
        if place.version == "v1beta1"
        else {"metric": {"name": rule.name, "selector": selector}}
    )
    value = quantity.canonical(f"{sample.value}m")
    return {"describedObject": about, **metric, "timestamp": rfc3339(sample.at), "value": value}


def _label_selector(labels: Selector) -> Document:
    """A selector as a document."""
    equal, others = {}, []
    words = {"in": "In", "notin": "NotIn", "!=": "NotIn", "exists": "Exists", "!": "DoesNotExist"}
    for one in labels.requirements:
        if one.operator == "=":
            equal[one.key] = next(iter(one.values))
        else:
            expression = {"key": one.key, "operator": words[one.operator]}
            others.append({**expression, "values": sorted(one.values)} if one.values else expression)
    return {**({"matchLabels": equal} if equal else {}), **({"matchExpressions": others} if others else {})}
