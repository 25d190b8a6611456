"""The queries that an operator configures for custom and external metrics.

The YAML file of `--autoscaler-metrics` names the server, and has a query for each rule. A query can use three
placeholders: `$namespace`, `$names` (the object names as a regular expression), and `$labels` (matchers from the
metric's selector, each preceded by a comma, so that they can follow other matchers):

    prometheus: http://172.29.0.3:9090
    custom:                     # custom.metrics.k8s.io: of pods and other objects
      - name: http_requests_per_second
        resource: pods          # which objects have it
        label: pod              # the label of the answer's series that names the object; default: the resource's singular
        query: sum by (pod) (rate(http_requests_total{namespace="$namespace",pod=~"$names"$labels}[1m]))
    external:                   # external.metrics.k8s.io
      - name: queue_messages
        query: sum by (queue) (queue_messages{namespace="$namespace"$labels})

A rule takes precedence for its own metric, in all namespaces. Its query runs as it is written, so it must handle failed
scrapes and recreated namespaces itself.
"""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import msgspec

from steersman import goyaml
from steersman.selectors import Selector
from steersman.texts import read_text
from steersman_control.autoscale.prometheus import promql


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
        return self.label or promql.label_of(self.resource)


class ExternalRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A metric of something outside the cluster."""

    name: str
    query: str


class Configuration(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The contents of the `--autoscaler-metrics` file."""

    prometheus: str
    custom: tuple[CustomRule, ...] = ()
    external: tuple[ExternalRule, ...] = ()


def read_configuration(path: Path) -> Configuration:
    """Read the file. Raises ConfigurationError."""
    try:
        configuration = msgspec.convert(goyaml.load(read_text(path)), Configuration)
    except OSError as error:
        raise ConfigurationError(f"{path}: {error.strerror}") from None
    except ValueError as error:
        raise ConfigurationError(f"{path}: {' '.join(str(error).split())}") from None
    if not configuration.prometheus.startswith(("http://", "https://")):
        raise ConfigurationError(f"{path}: prometheus must be a URL such as http://127.0.0.1:9090")
    rules = Counter((rule.name, rule.resource) for rule in configuration.custom)
    rules.update((rule.name, "external") for rule in configuration.external)
    duplicates = {name for (name, _), count in rules.items() if count > 1}
    if duplicates:
        raise ConfigurationError(f"{path}: duplicate rules for {', '.join(sorted(duplicates))}")
    return configuration


def substitute(query: str, namespace: str, names: str, labels: Selector | None) -> str:
    """Fill in a query's placeholders. Raises StepError."""
    values = {"namespace": promql.escaped(namespace), "names": promql.escaped(names), "labels": promql.matchers(labels)}
    return re.sub(r"\$(namespace|names|labels)\b", lambda match: values[match[1]], query)
