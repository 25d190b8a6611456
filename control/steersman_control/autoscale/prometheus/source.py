"""Decides which Prometheus answers a metric, and how.

A rule of `--autoscaler-metrics` answers its own metric, from the file's Prometheus. An autoscaler's own query and a
lookup by name go to the Prometheus that the cluster's Secret names or, without that Secret, to the file's. These two read
no sample from before their namespace was created.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, Protocol

from steersman._wallclock import is_future
from steersman.clock import parse_time
from steersman.document import Document
from steersman.selectors import Selector
from steersman_common import prometheusconnection
from steersman_common.prometheusconnection import Connection, InvalidConnectionError
from steersman_control.autoscale.prometheus import names as metric_names
from steersman_control.autoscale.prometheus import promql
from steersman_control.autoscale.prometheus.lookup import Lookup, Scope, series_names
from steersman_control.autoscale.prometheus.ownquery import OwnQuery
from steersman_control.autoscale.prometheus.rules import Configuration, CustomRule, ExternalRule, substitute
from steersman_control.autoscale.prometheus.scrapes import Objects, Scrapes
from steersman_control.autoscale.prometheus.server import Series, Server
from steersman_control.autoscale.replicas import Sample
from steersman_control.autoscale.steps import PartialValueError, Step, StepError
from steersman_control.promql.history import LOOKBACK

WINDOW: Final = dt.timedelta(minutes=1)  # the assumed averaging window; the real one is part of the query
SECRET: Final = f"Secret {prometheusconnection.NAMESPACE}/{prometheusconnection.NAME}"
NOT_CONNECTED: Final = "no Prometheus is connected to the autoscaler (steer monitoring install)"
TIMESTAMP_PRECISION: Final = dt.timedelta(seconds=1)  # a creationTimestamp is rounded down
OTHER_LABELS: Final = {"jobs.batch": "job_name"}  # as in kube-state-metrics; `job` is the scrape's


class Cluster(Objects, Protocol):
    """What a member knows and can reach."""

    def secret(self) -> Document | None:
        """Return the Secret that names a Prometheus, if it exists. Raises InvalidConnectionError."""

    def pods_behind(self, namespace: str, service: str) -> Sequence[str]:
        """Return the names of a Service's pods."""

    async def fetch(self, connection: Connection, route: str, parameters: Mapping[str, str]) -> tuple[int, bytes]:
        """Send a request to Prometheus. Return the status and the body. Raises OSError, TimeoutError."""


@dataclass(frozen=True, slots=True)
class Prometheus:
    """The custom and external metrics of a cluster. A method that has no value to return raises StepError."""

    cluster: Cluster
    configuration: Configuration | None = None

    def is_connected(self) -> bool:
        """Return whether a Prometheus is named, even if its URL is invalid."""
        try:
            return self.configuration is not None or self.cluster.secret() is not None
        except InvalidConnectionError:
            return True

    def custom_rule(self, resource: str, metric: str) -> CustomRule | None:
        """Return the operator's rule for a metric of a resource, if there is one."""
        rules = self.configuration.custom if self.configuration is not None else ()
        return next((rule for rule in rules if (rule.name, rule.resource) == (metric, resource)), None)

    def external_rule(self, metric: str) -> ExternalRule | None:
        """Return the operator's rule for an external metric, if there is one."""
        rules = self.configuration.external if self.configuration is not None else ()
        return next((rule for rule in rules if rule.name == metric), None)

    async def of_objects(
        self, resource: str, namespace: str, names: Sequence[str], metric: str, labels: Selector | None = None
    ) -> Mapping[str, Sample]:
        """Return a custom metric by object name, omitting objects without a series.

        For the resource "namespaces", the only name is `namespace`.
        """
        if rule := self.custom_rule(resource, metric):
            return await self._by_rule(rule, namespace, names, labels)
        if resource == "services":
            return await self._of_services(namespace, names, metric, labels)
        label = OTHER_LABELS.get(resource) or promql.label_of(resource)
        if resource == "namespaces":
            scope = Scope.of_namespace(namespace)
        else:
            scope = Scope(namespace, _subject(label, names), label, names, is_total=label != "pod")
        return await self._by_label(scope, metric, labels)

    async def external(self, namespace: str, metric: str, labels: Selector | None = None) -> Sequence[Series]:
        """Return the series of an external metric."""
        rule = self.external_rule(metric)
        if rule is None:
            series, targets = await self._lookup(Scope.of_namespace(namespace), metric, labels).series(itemized=True)
            return targets.once(series)
        series = await self._server_of_rules().query(substitute(rule.query, namespace, ".*", labels))
        if not series:
            raise _empty(rule)
        return series

    async def query_total(self, namespace: str, query: str) -> int:
        """Return the value of an autoscaler's own query, in thousandths. Raises PartialValueError if it has a gap."""
        series = await self._own_query(namespace, query).total()
        if series.gap:
            raise PartialValueError(series.gap, series.millis)
        return series.millis

    async def query_by_pod(self, namespace: str, query: str, pods: Sequence[str]) -> Mapping[str, Sample]:
        """Return the values of an autoscaler's own query by pod name, omitting pods without one."""
        by_pod = await self._own_query(namespace, query).by_pod(pods)
        return {pod: _sum([series]) for pod, series in by_pod.items()}

    async def values_over_time(self, query: str, start: int, end: int, step_s: int) -> dict[int, float]:
        """Return the values of one of the member's own queries by time. The query is not confined to a namespace."""
        return await self._server().values_over_time(query, start, end, step_s)

    async def available(self, namespaces: Collection[str] | None, label: str) -> set[str]:
        """Return the metrics that need no rule, of the series that have a label. None stands for all namespaces."""
        labelled = promql.matcher(label, "!=", "")
        new = {name for name in namespaces or () if (age := self._age(name)) is not None and age < LOOKBACK}
        within = ".+" if namespaces is None else promql.any_of(name for name in namespaces if name not in new)
        existing: set[str] = set()
        if within:
            terms = promql.matcher("namespace", "=~", within) + labelled
            existing.update(await series_names(self._server(), f"{{{terms.removeprefix(',')}}}"))
        for name in new:
            existing.update(await series_names(self._server(name), promql.series_in(name, labelled)))
        return metric_names.offered(existing, aliases=True)

    async def _by_rule(
        self, rule: CustomRule, namespace: str, names: Sequence[str], labels: Selector | None
    ) -> Mapping[str, Sample]:
        if rule.resource == "namespaces":
            namespace = ""  # a Namespace is not in a namespace
        query = substitute(rule.query, namespace, promql.any_of(names) or "^$", labels)
        samples = {
            series.labels[rule.series_label]: _sum([series])
            for series in await self._server_of_rules().query(query)
            if rule.series_label in series.labels
        }
        if samples.keys().isdisjoint(names):
            raise _empty(rule)
        return samples

    async def _by_label(self, scope: Scope, metric: str, labels: Selector | None) -> dict[str, Sample]:
        series, targets = await self._lookup(scope, metric, labels).series()
        by_object: dict[str, list[Series]] = {}
        for entry in series:
            by_object.setdefault(entry.labels.get(scope.label, scope.namespace), []).append(entry)
        return {name: _sum(targets.once(entries)) for name, entries in by_object.items()}

    async def _of_services(
        self, namespace: str, names: Sequence[str], metric: str, labels: Selector | None
    ) -> Mapping[str, Sample]:
        """Use the series that name a Service. If a Service has none, add up the series of its pods."""
        subject = _subject("service", names)
        samples: dict[str, Sample] = {}
        failure = None
        try:
            samples = await self._by_label(Scope(namespace, subject, "service", names), metric, labels)
        except StepError as error:
            if error.step is not Step.NO_SUCH_NAME:
                raise
            failure = error
        backends = {name: self.cluster.pods_behind(namespace, name) for name in names if name not in samples}
        pods = sorted({pod for of_service in backends.values() for pod in of_service})
        by_pod: dict[str, Sample] = {}
        if pods:
            try:
                by_pod = await self._by_label(Scope(namespace, f"the pods of {subject}", "pod", pods), metric, labels)
            except StepError as error:
                if not samples or error.step in (Step.UNREACHABLE, Step.QUERY_FAILED):
                    raise
        elif failure is not None:
            raise failure
        for name, of_service in backends.items():
            if measured := [by_pod[pod] for pod in set(of_service) if pod in by_pod]:
                samples[name] = replace(measured[0], value=sum(sample.value for sample in measured))
        return samples

    def _lookup(self, scope: Scope, metric: str, labels: Selector | None) -> Lookup:
        server = self._server(scope.namespace)
        return Lookup(server, Scrapes(server, self.cluster, scope.namespace), scope, metric, labels)

    def _own_query(self, namespace: str, query: str) -> OwnQuery:
        server = self._server(namespace)
        return OwnQuery(server, Scrapes(server, self.cluster, namespace), namespace, query)

    def _age(self, namespace: str) -> dt.timedelta | None:
        """Return the time for which a namespace has certainly existed. A wrong clock must not hide it for years."""
        document = self.cluster.find("Namespace", "", namespace) if namespace else None
        if document is None:
            return None
        created = parse_time(document["metadata"]["creationTimestamp"])
        now = self.cluster.now()
        return None if is_future(created, now) else now - created - TIMESTAMP_PRECISION

    def _server(self, namespace: str = "") -> Server:
        try:
            secret = self.cluster.secret()
            connection = self._connection_of_rules() if secret is None else prometheusconnection.from_secret(secret)
        except InvalidConnectionError as error:
            raise StepError(Step.INVALID_CONNECTION, f"{SECRET} is invalid: {error}") from None
        return Server(connection, self.cluster.fetch, namespace, self._age(namespace))

    def _server_of_rules(self) -> Server:
        return Server(self._connection_of_rules(), self.cluster.fetch)

    def _connection_of_rules(self) -> Connection:
        if self.configuration is None:
            raise StepError(Step.NOT_CONNECTED, NOT_CONNECTED)
        try:
            return prometheusconnection.parse(self.configuration.prometheus)
        except InvalidConnectionError as error:
            raise StepError(Step.INVALID_CONNECTION, f"--autoscaler-metrics is invalid: {error}") from None


def _subject(label: str, names: Sequence[str]) -> str:
    if label == "pod":
        return "the selected pods"
    return f"{label} {names[0]}" if len(names) == 1 else "the selected objects"


def _sum(series: Sequence[Series]) -> Sample:
    return Sample(sum(entry.millis for entry in series), series[0].at, WINDOW, series[0].gap)


def _empty(rule: CustomRule | ExternalRule) -> StepError:
    api = "custom" if isinstance(rule, CustomRule) else "external"
    message = f"no metrics returned from {api} metrics API: the rule {rule.name} of --autoscaler-metrics has no series"
    return StepError(Step.EMPTY_RULE, message)
