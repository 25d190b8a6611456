"""Runs the queries of dashboards that others have written for Kubernetes, with the variables that a user would select."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from steersman.document import Document
from tests.e2e.monitored.applications import SHOP
from tests.e2e.monitored.dashboards import TIME_RANGE_S, interpolate, panels_of
from tests.e2e.monitored.prometheus import Prometheus, has_data

# The metrics of node-exporter and of Windows' exporter, and the rules that are computed from them.
OTHER_EXPORTERS = re.compile(r"(?<![\w$])node_(?!namespace_pod)[a-z]|windows|:node_(cpu|memory)")
# Agents do not report pressure stall information.
PRESSURE = "container_pressure_"
QUERY_RESULT = re.compile(r"query_result\((count by \((\w+)\).*)\)")
LABEL_VALUES = re.compile(r"label_values\((.*),\s*(\w+)\)")
PREFERRED = (SHOP, "db-0", "db")


class Query(NamedTuple):
    dashboard: str
    panel: str
    text: str
    has_data: bool


def queries(prometheus: Prometheus, directory: Path) -> Iterator[Query]:
    """Yield the queries on Kubernetes' own metrics and recording rules."""
    for file in sorted(directory.glob("*.json")):
        dashboard = json.loads(file.read_text())
        variables = _selection(prometheus, dashboard)
        for panel in panels_of(dashboard):
            for target in panel.get("targets", ()):
                if not target.get("expr") or OTHER_EXPORTERS.search(target["expr"]) or PRESSURE in target["expr"]:
                    continue
                text = interpolate(target["expr"], variables)
                is_instant = target.get("instant") and not target.get("range")
                series = prometheus.instant(text) if is_instant else prometheus.range(text, TIME_RANGE_S)
                yield Query(file.stem, panel["title"], " ".join(text.split()), has_data(series))


def _selection(prometheus: Prometheus, dashboard: Document) -> dict[str, str]:
    """A value for each variable. As in Grafana, a variable without options is empty."""
    variables: dict[str, str] = {}
    for variable in dashboard["templating"]["list"]:
        query = variable.get("query", "")
        options = _options(prometheus, query["query"] if isinstance(query, dict) else query, variables)
        if options is None:
            variables[variable["name"]] = str(variable.get("current", {}).get("value", ""))
            continue
        if variable.get("includeAll") and options and variable["name"] != "pod":  # some panels show only a single pod
            value = variable.get("allValue") or f"({'|'.join(options)})"
        else:
            value = next((option for option in (*PREFERRED, *options) if option in options), "")
        variables[variable["name"]] = value
    return variables


def _options(prometheus: Prometheus, query: str, variables: dict[str, str]) -> list[str] | None:
    """Return the values that a variable offers, or None if they do not come from Prometheus."""
    if match := LABEL_VALUES.fullmatch(query):
        return prometheus.get(f"label/{match[2]}/values", **{"match[]": interpolate(match[1], variables)})
    if match := QUERY_RESULT.fullmatch(query):
        return [series["metric"][match[2]] for series in prometheus.instant(interpolate(match[1], variables))]
    return None
