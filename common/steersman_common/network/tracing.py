"""Decides which Services may collect the proxies' traces, which contain the URLs of requests. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

# On a Service: "true", or the percentage of requests. On a Namespace: "true" lets its Services collect all traces.
LABEL: Final = "steersman.io/collects-traces"


def is_collector(service_labels: Mapping[str, str]) -> bool:
    return service_labels.get(LABEL, "") not in ("", "false")


def may_collect_all(namespace: str, namespace_labels: Mapping[str, str]) -> bool:
    """Whether a namespace may see other namespaces' requests. The roles `edit` and `admin` cannot label a Namespace."""
    return namespace == "kube-system" or namespace_labels.get(LABEL) == "true"
