"""The custom.metrics.k8s.io and external.metrics.k8s.io APIs, served from the connected Prometheus.

There are no kinds behind these groups: a path names an object and a metric, and every metric is a "resource":

    /apis/custom.metrics.k8s.io/v1beta1/namespaces/NS/pods/NAME/METRIC   a namespaced object
    /apis/custom.metrics.k8s.io/v1beta1/nodes/NAME/METRIC                a cluster-scoped object
    /apis/custom.metrics.k8s.io/v1beta1/namespaces/NS/metrics/METRIC     a namespace
    /apis/external.metrics.k8s.io/v1beta1/namespaces/NS/METRIC           an external metric

The NAME `*` means all objects that match `labelSelector`. Series are selected by `metricLabelSelector` for custom
metrics, and by `labelSelector` for external metrics. Any member answers, using the same queries as the autoscaler
(`steersman_control.autoscale.prometheus`). Without a Prometheus, the groups are not served.
Source: k8s.io/metrics, and the answers of prometheus-adapter.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from steersman import quantity, selectors
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import ApiError, bad_request, unavailable
from steersman.selectors import Selector
from steersman_control.api.context import ApiContext
from steersman_control.api.metrics.catalog import ALWAYS_LISTED, Catalog
from steersman_control.api.selection import Selection
from steersman_control.autoscale.adapters import EXTERNAL, VERSIONS
from steersman_control.autoscale.prometheus.promql import matchers
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.replicas import Sample
from steersman_control.autoscale.steps import Step, StepError
from steersman_control.ca import identity
from steersman_control.registry import Resource

if TYPE_CHECKING:
    from steersman_control.api.reads.objects import ObjectReader
    from steersman_control.api.requestinfo import RequestInfo

ALL: Final = "*"
# The identity that lists objects by label, so that the caller needs permission only for the metrics.
OBJECT_LISTER: Final = identity.member("measurements")
UNKNOWN_METRIC: Final = (Step.NOT_SCRAPED, Step.SCRAPE_FAILS, Step.NO_SUCH_NAME)
NO_SERIES: Final = (Step.NO_MATCH, Step.NO_VALUE, Step.EMPTY_RULE)


class CustomMetrics:
    """Serves custom and external metrics, while a Prometheus is connected."""

    def __init__(self, context: ApiContext, reads: ObjectReader, prometheus: Prometheus) -> None:
        self._context = context
        self._reads = reads
        self._prometheus = prometheus
        self.catalog = Catalog(context, prometheus)

    def serves(self, info: RequestInfo) -> bool:
        """Return whether a path belongs to a metrics group that is served."""
        return info.version in VERSIONS.get(info.group, ()) and self._prometheus.is_connected()

    def has_rule(self, info: RequestInfo) -> bool:
        """Return whether the operator has defined the metric of a path."""
        if info.group == EXTERNAL:
            return self._prometheus.external_rule(info.plural) is not None
        resource, metric, _, _ = _metric_target(info)
        return self._prometheus.custom_rule(resource, metric) is not None

    async def answer(self, info: RequestInfo, query: Mapping[str, str]) -> Document:
        """Return the list of values that a path asks for. Raises ApiError."""
        if info.group == EXTERNAL:
            return _list("ExternalMetricValueList", info, await self._external_values(info, query))
        return _list("MetricValueList", info, await self._object_values(info, query))

    async def _external_values(self, info: RequestInfo, query: Mapping[str, str]) -> list[Document]:
        metric = info.plural
        not_found = f"the server could not find the metric {metric}"
        if not info.namespace or info.name:
            raise ApiError("NotFound", not_found)
        try:
            result = await self._prometheus.external(info.namespace, metric, _selector(query, "labelSelector"))
        except StepError as error:
            if _is_empty_list(error, metric):
                return []
            raise _api_error(error, not_found) from None
        return [
            {
                "metricName": metric,
                "metricLabels": dict(series.labels),
                "timestamp": rfc3339(series.at),
                "value": quantity.canonical(f"{series.millis}m"),
            }
            for series in result
        ]

    async def _object_values(self, info: RequestInfo, query: Mapping[str, str]) -> list[Document]:
        resource, metric, name, namespace = _metric_target(info)
        not_found = f"the server could not find the metric {metric} for {resource}"
        kind = self._context.registry.find(name=resource)
        kind = kind.hub or kind
        if not metric or kind.namespaced != bool(namespace):
            raise ApiError("NotFound", not_found)
        labels = _selector(query, "metricLabelSelector")
        if name == ALL:
            selection = Selection(kind, query.get("labelSelector", ""), "")
            listing = await self._reads.collect(kind, namespace, OBJECT_LISTER, selection, stale_ok=True)
            names = [kv.key.rpartition("/")[2] for kv in listing.kvs]
        else:
            names = [name]
            not_found += f" {name}"
        try:
            scope = name if resource == "namespaces" else namespace
            samples = await self._prometheus.of_objects(resource, scope, names, metric, labels)
        except StepError as error:
            if name == ALL and (_is_empty_list(error, metric) or (not names and error.step in UNKNOWN_METRIC)):
                return []
            raise _api_error(error, not_found) from None
        if name != ALL and name not in samples:
            raise ApiError("NotFound", not_found)
        return [
            _value(info, metric, kind, namespace, object_name, samples[object_name], labels)
            for object_name in names
            if object_name in samples
        ]


def _is_empty_list(error: StepError, metric: str) -> bool:
    """Return whether a metric exists, and only lacks a value."""
    return error.step in NO_SERIES or (error.step in UNKNOWN_METRIC and metric == ALWAYS_LISTED)


def _api_error(error: StepError, not_found: str) -> ApiError:
    if error.step in (*UNKNOWN_METRIC, *NO_SERIES):
        return ApiError("NotFound", f"{not_found}: {error}")
    return unavailable(str(error), retry_after=0)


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


def _list(kind: str, info: RequestInfo, items: list[Document]) -> Document:
    return {"kind": kind, "apiVersion": f"{info.group}/{info.version}", "metadata": {}, "items": items}


def _value(
    info: RequestInfo, metric_name: str, kind: Resource, namespace: str, name: str, sample: Sample, labels: Selector
) -> Document:
    reference = {"kind": kind.kind, "name": name, "apiVersion": kind.api_version}
    if namespace:
        reference["namespace"] = namespace
    selector = _label_selector(labels) if labels else None
    metric: Document = (
        {"metricName": metric_name, "selector": selector}
        if info.version == "v1beta1"
        else {"metric": {"name": metric_name, "selector": selector}}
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
