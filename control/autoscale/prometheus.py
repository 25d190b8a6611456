"""Reads custom and external metrics from Prometheus, with queries that the operator configures.

The configuration (`--autoscaler-metrics FILE`, YAML) names the server and, for each metric, a query in which these
stand for what is asked: `$namespace`; `$names`, the objects' names as a regular expression; `$labels`, further matchers
from the metric's selector (each preceded by a comma, so that it can end a list of them):

    prometheus: http://172.29.0.3:9090
    custom:                     # custom.metrics.k8s.io: of pods and other objects
      - name: http_requests_per_second
        resource: pods          # which objects have it
        label: pod              # the label of the answer's series that names the object; default: the resource's singular
        query: sum by (pod) (rate(http_requests_total{namespace="$namespace",pod=~"$names"$labels}[1m]))
    external:                   # external.metrics.k8s.io
      - name: queue_messages
        query: sum by (queue) (queue_messages{namespace="$namespace"$labels})

A Prometheus that is dead, slow or answers nonsense is a metric without a value, never a zero; so is a query without
series.
"""

from __future__ import annotations

import datetime as dt
import math
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import aiohttp
import msgspec

from control.autoscale.replicas import Sample, UnusableMetricError
from control.http import body_of
from steersman import goyaml
from steersman.selectors import Selector
from steersman.texts import read_text

ANSWER_S: Final = 8.0  # less than the autoscaler waits for all its metrics
CONNECT_S: Final = 2.0  # a host that is off answers nothing: all autoscalers of a round wait this long
ANSWER_BYTES: Final = 8 << 20  # of one query; more is a query that forgot to sum
WINDOW: Final = dt.timedelta(minutes=1)  # what a series is taken to be averaged over: queries say it themselves

# URL and query parameters -> body; raises OSError, TimeoutError.
Fetch = Callable[[str, Mapping[str, str]], Awaitable[bytes]]


class ConfigurationError(ValueError):
    """The file cannot be used; the message says where and why."""


class CustomRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A metric of objects of one resource."""

    name: str
    query: str
    resource: str = "pods"
    label: str = ""

    @property
    def series_label(self) -> str:
        """The label of a series that names its object."""
        return self.label or _singular(self.resource.partition(".")[0])


def _singular(plural: str) -> str:
    """Of a resource's name.

    >>> _singular("pods"), _singular("ingresses"), _singular("networkpolicies")
    ('pod', 'ingress', 'networkpolicy')
    """
    if plural.endswith("ies"):
        return plural.removesuffix("ies") + "y"
    return plural.removesuffix("es" if plural.endswith("sses") else "s")


class ExternalRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A metric of something outside the cluster."""

    name: str
    query: str


class Configuration(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The file."""

    prometheus: str
    custom: tuple[CustomRule, ...] = ()
    external: tuple[ExternalRule, ...] = ()


def read_configuration(path: Path) -> Configuration:
    """Read the file. Raises ConfigurationError."""
    try:
        found = msgspec.convert(goyaml.load(read_text(path)), Configuration)
    except OSError as error:
        raise ConfigurationError(f"{path}: {error.strerror}") from None
    except ValueError as error:
        raise ConfigurationError(f"{path}: {' '.join(str(error).split())}") from None
    if not found.prometheus.startswith(("http://", "https://")):
        raise ConfigurationError(
            f"{path}: prometheus must be a URL such as http://127.0.0.1:9090, not {found.prometheus!r}"
        )
    rules = Counter((rule.name, rule.resource) for rule in found.custom)
    rules.update((rule.name, "external") for rule in found.external)
    twice = {name for (name, _), count in rules.items() if count > 1}
    if twice:
        raise ConfigurationError(f"{path}: duplicate rules for {', '.join(sorted(twice))}")
    return found


@dataclass(frozen=True, slots=True)
class Series:
    """One series of an answer: its labels, thousandths, and its timestamp."""

    labels: Mapping[str, str]
    value: int
    at: dt.datetime


@dataclass(frozen=True, slots=True)
class Prometheus:
    """The metrics that the configuration describes."""

    configuration: Configuration
    fetch: Fetch

    async def of_objects(
        self, resource: str, namespace: str, names: Iterable[str], metric: str, labels: Selector | None = None
    ) -> Mapping[str, Sample]:
        """A metric of some objects, by name; those without a series are missing. Raises UnusableMetricError."""
        rule = next((one for one in self.configuration.custom if (one.name, one.resource) == (metric, resource)), None)
        if rule is None:
            raise UnusableMetricError(f"--autoscaler-metrics has no rule for the metric {metric} of {resource}")
        wanted = "|".join(re.escape(name) for name in names) or "^$"
        series = await self.ask(_filled(rule.query, namespace, wanted, labels))
        return {
            one.labels[rule.series_label]: Sample(one.value, one.at, WINDOW)
            for one in series
            if rule.series_label in one.labels
        }

    async def external(self, namespace: str, metric: str, labels: Selector | None = None) -> Sequence[Series]:
        """The series of an external metric, if there are any. Raises UnusableMetricError."""
        rule = next((one for one in self.configuration.external if one.name == metric), None)
        if rule is None:
            raise UnusableMetricError(f"--autoscaler-metrics has no rule for the external metric {metric}")
        return await self.ask(_filled(rule.query, namespace, ".*", labels))

    async def ask(self, query: str) -> Sequence[Series]:
        """The series of an instant query. Raises UnusableMetricError."""
        url = f"{self.configuration.prometheus.rstrip('/')}/api/v1/query"
        try:
            body = await self.fetch(url, {"query": query})
            answer = msgspec.json.decode(body)
            if answer.get("status") != "success":
                raise UnusableMetricError(
                    f"Prometheus at {self.configuration.prometheus} rejected the query: {answer.get('error')}"
                )
            return _series(answer["data"])
        except (OSError, TimeoutError) as error:
            why = str(error) or "timed out"
            raise UnusableMetricError(f"cannot query Prometheus at {self.configuration.prometheus}: {why}") from None
        except (msgspec.DecodeError, KeyError, TypeError, ValueError, AttributeError) as error:
            if isinstance(error, UnusableMetricError):
                raise
            raise UnusableMetricError(
                f"invalid response from Prometheus at {self.configuration.prometheus}: {error!r}"
            ) from None


def prometheus_of(path: Path | None) -> Prometheus | None:
    """The Prometheus that a file describes, asked over HTTP; None without a file. Raises ConfigurationError."""
    return Prometheus(read_configuration(path), fetch) if path is not None else None


async def fetch(url: str, parameters: Mapping[str, str]) -> bytes:
    """The body of a GET. Raises OSError, TimeoutError; an answer that is too long is an OSError, too."""
    try:
        limits = aiohttp.ClientTimeout(total=ANSWER_S, sock_connect=CONNECT_S)
        async with aiohttp.ClientSession(timeout=limits) as session, session.get(url, params=parameters) as response:
            return await body_of(response, ANSWER_BYTES)
    except aiohttp.ClientError as error:
        raise OSError(str(error)) from None


def _series(data: Mapping[str, Any]) -> Sequence[Series]:
    """A vector or a scalar; NaN and infinite values are dropped."""
    rows = [{"metric": {}, "value": data["result"]}] if data["resultType"] == "scalar" else data["result"]
    if data["resultType"] not in ("scalar", "vector"):
        raise UnusableMetricError(
            f"the query returns a {data['resultType']}: it must return a scalar or an instant vector"
        )
    found = []
    for row in rows:
        at, text = row["value"]
        value = float(text)
        if math.isfinite(value):
            found.append(Series(row["metric"], round(value * 1000), dt.datetime.fromtimestamp(at, dt.UTC)))
    return found


def _filled(query: str, namespace: str, names: str, labels: Selector | None) -> str:
    values = {"namespace": _quoted(namespace), "names": _quoted(names), "labels": matchers(labels)}
    return re.sub(r"\$(namespace|names|labels)\b", lambda found: values[found[1]], query)


def matchers(labels: Selector | None) -> str:
    """A selector as PromQL's matchers, each preceded by a comma. Raises UnusableMetricError for what PromQL cannot say."""
    terms = []
    for requirement in labels.requirements if labels is not None else ():
        name = requirement.key
        if not re.fullmatch(r"[a-zA-Z_][a-zA-Z0-9_]*", name):
            raise UnusableMetricError(f"the selector key {name!r} is not a valid Prometheus label name")
        values = "|".join(re.escape(value) for value in sorted(requirement.values))
        match requirement.operator:
            case "=" | "in":
                terms.append(f',{name}=~"{_quoted(values)}"')
            case "!=" | "notin":
                terms.append(f',{name}!~"{_quoted(values)}"')
            case "exists":
                terms.append(f',{name}!=""')
            case "!":
                terms.append(f',{name}=""')
            case other:
                raise UnusableMetricError(f"the selector's operator {other!r} cannot be used with Prometheus")
    return "".join(terms)


def _quoted(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"')
