"""The custom.metrics.k8s.io and external.metrics.k8s.io APIs, served from the configured Prometheus.

There are no kinds behind these groups: a path names an object and a metric, and every rule of `--autoscaler-metrics` is
a "resource":

    /apis/custom.metrics.k8s.io/v1beta1/namespaces/NS/pods/NAME/METRIC   a namespaced object
    /apis/custom.metrics.k8s.io/v1beta1/nodes/NAME/METRIC                a cluster-scoped object
    /apis/custom.metrics.k8s.io/v1beta1/namespaces/NS/metrics/METRIC     a namespace
    /apis/external.metrics.k8s.io/v1beta1/namespaces/NS/METRIC           an external metric

The NAME `*` means all objects that match `labelSelector`. Series are selected by `metricLabelSelector` for custom
metrics, and by `labelSelector` for external metrics. Any member answers, using the same queries as the autoscaler
(`control.autoscale.prometheus`). A group without rules is not served: clients take an empty one for a broken server.
Source: k8s.io/metrics, and the answers of prometheus-adapter.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from control.api.context import ApiContext
from control.api.selection import Selection
from control.autoscale.adapters import CUSTOM, EXTERNAL, VERSIONS
from control.autoscale.prometheus import CustomRule, ExternalRule, Prometheus, matchers
from control.autoscale.replicas import Sample, UnusableMetricError
from control.ca import identity
from control.registry import Resource
from steersman import quantity, selectors
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import ApiError, bad_request, unavailable
from steersman.selectors import Selector

if TYPE_CHECKING:
    from control.api.reads.objects import ObjectReader
    from control.api.requestinfo import RequestInfo

ALL: Final = "*"
# The identity that lists objects by label, so that the caller needs permission only for the metrics.
OBJECT_LISTER: Final = identity.member("measurements")


class CustomMetrics:
    """Serves custom and external metrics, if a Prometheus is configured."""

    def __init__(self, context: ApiContext, reads: ObjectReader, prometheus: Prometheus | None) -> None:
        self._context = context
        self._reads = reads
        self._prometheus = prometheus
        rules = prometheus.configuration if prometheus is not None else None
        self._custom = {(rule.resource, rule.name): rule for rule in rules.custom} if rules is not None else {}
        self._external = {rule.name: rule for rule in rules.external} if rules is not None else {}

    def kinds(self) -> Mapping[tuple[str, str], list[Document]]:
        """Return an APIResource for each metric, by group and version, for discovery."""
        custom = [
            _resource(f"{resource}/{name}", "MetricValueList", namespaced=self._namespaced(resource))
            for resource, name in sorted(self._custom)
        ]
        external = [_resource(name, "ExternalMetricValueList", namespaced=True) for name in sorted(self._external)]
        by_group = {CUSTOM: custom, EXTERNAL: external}
        return {
            (group, version): by_group[group] for group in by_group if by_group[group] for version in VERSIONS[group]
        }

    def serves(self, info: RequestInfo) -> bool:
        """Return whether a path belongs to a metrics group that has rules."""
        return info.version in VERSIONS.get(info.group, ()) and bool(
            self._custom if info.group == CUSTOM else self._external
        )

    def rule(self, info: RequestInfo) -> CustomRule | ExternalRule:
        """Return the rule that provides the metric for a path. Raises ApiError 404."""
        rule: CustomRule | ExternalRule | None
        if info.group == EXTERNAL:
            rule = self._external.get(info.plural) if info.namespace and not info.name else None
            description = f"metric {info.plural}"
        else:
            resource, metric, _, namespace = _metric_target(info)
            rule = self._custom.get((resource, metric))
            if rule is not None and self._namespaced(resource) != bool(namespace):
                rule = None
            description = f"metric {metric} for {resource}"
        if rule is None:
            raise ApiError("NotFound", f"the server could not find the {description}")
        return rule

    async def answer(self, info: RequestInfo, query: Mapping[str, str]) -> Document:
        """Return the list of values that a path asks for. Raises ApiError."""
        rule = self.rule(info)
        try:
            if isinstance(rule, ExternalRule):
                return await self._external_values(info, rule, _selector(query, "labelSelector"))
            return await self._object_values(info, rule, query)
        except UnusableMetricError as error:
            raise unavailable(str(error), retry_after=0) from None

    async def _external_values(self, info: RequestInfo, rule: ExternalRule, labels: Selector) -> Document:
        assert self._prometheus is not None
        items = [
            {
                "metricName": rule.name,
                "metricLabels": dict(series.labels),
                "timestamp": rfc3339(series.at),
                "value": quantity.canonical(f"{series.value}m"),
            }
            for series in await self._prometheus.external(info.namespace, rule.name, labels)
        ]
        return _list("ExternalMetricValueList", info, items)

    async def _object_values(self, info: RequestInfo, rule: CustomRule, query: Mapping[str, str]) -> Document:
        assert self._prometheus is not None
        resource, metric, name, namespace = _metric_target(info)
        labels = _selector(query, "metricLabelSelector")
        kind = self._kind(resource)
        if name == ALL:
            selection = Selection(kind, query.get("labelSelector", ""), "")
            listing = await self._reads.collect(kind, namespace, OBJECT_LISTER, selection, stale_ok=True)
            names = [kv.key.rpartition("/")[2] for kv in listing.kvs]
        else:
            names = [name]
        samples = await self._prometheus.of_objects(resource, namespace, names, metric, labels) if names else {}
        if name != ALL and name not in samples:
            raise ApiError("NotFound", f"the server could not find the metric {metric} for {resource} {name}")
        items = [
            _value(info, rule, kind, namespace, object_name, samples[object_name], labels)
            for object_name in names
            if object_name in samples
        ]
        return _list("MetricValueList", info, items)

    def _kind(self, resource: str) -> Resource:
        """Return the storage version of a rule's resource. Raises ApiError 404."""
        kind = self._context.registry.find(name=resource)
        return kind.hub or kind

    def _namespaced(self, resource: str) -> bool:
        """Return whether a resource is namespaced. A custom kind that does not exist yet counts as namespaced."""
        try:
            return self._kind(resource).namespaced
        except ApiError:
            return True


def _metric_target(info: RequestInfo) -> tuple[str, str, str, str]:
    """Return the resource, metric, name and namespace in a path. A namespace's own metrics use another layout."""
    if info.plural == "metrics" and info.namespace and not info.subresource:
        return "namespaces", info.name, info.namespace, ""
    return info.plural, info.subresource, info.name, info.namespace


def _selector(query: Mapping[str, str], name: str) -> Selector:
    """Parse a selector of series. Raises ApiError 400 if it is malformed or cannot be expressed in a Prometheus query."""
    try:
        selector = selectors.parse(query.get(name, ""))
        matchers(selector)
    except ValueError as error:
        raise bad_request(f"{name}: {error}") from None
    return selector


def _resource(name: str, kind: str, *, namespaced: bool) -> Document:
    return {"name": name, "singularName": "", "namespaced": namespaced, "kind": kind, "verbs": ["get"]}


def _list(kind: str, info: RequestInfo, items: list[Document]) -> Document:
    return {"kind": kind, "apiVersion": f"{info.group}/{info.version}", "metadata": {}, "items": items}


def _value(
    info: RequestInfo, rule: CustomRule, kind: Resource, namespace: str, name: str, sample: Sample, labels: Selector
) -> Document:
    reference = {"kind": kind.kind, "name": name, "apiVersion": kind.api_version}
    if namespace:
        reference["namespace"] = namespace
    selector = _label_selector(labels) if labels else None
    metric: Document = (
        {"metricName": rule.name, "selector": selector}
        if info.version == "v1beta1"
        else {"metric": {"name": rule.name, "selector": selector}}
    )
    value = quantity.canonical(f"{sample.value}m")
    return {"describedObject": reference, **metric, "timestamp": rfc3339(sample.at), "value": value}


def _label_selector(labels: Selector) -> Document:
    """Convert a selector to a LabelSelector document."""
    match_labels, expressions = {}, []
    operators = {"in": "In", "notin": "NotIn", "!=": "NotIn", "exists": "Exists", "!": "DoesNotExist"}
    for requirement in labels.requirements:
        if requirement.operator == "=":
            match_labels[requirement.key] = next(iter(requirement.values))
        else:
            expression = {"key": requirement.key, "operator": operators[requirement.operator]}
            expressions.append(
                {**expression, "values": sorted(requirement.values)} if requirement.values else expression
            )
    return {
        **({"matchLabels": match_labels} if match_labels else {}),
        **({"matchExpressions": expressions} if expressions else {}),
    }
