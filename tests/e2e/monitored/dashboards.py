"""Evaluates dashboards against a Prometheus. Grafana's own library turns a number panel's series into text and colour."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from steersman.document import Document
from steersman_lab.topology import STATE_ROOT
from tests.e2e.monitored.prometheus import Prometheus, has_data
from tests.e2e.raised import ROOT

OURS = ROOT / "monitoring" / "grafana" / "dashboards"
HOME = "cluster"
TIME_RANGE_S = 1800  # as the dashboards have it
INTERVALS = {
    "__rate_interval": "1m",
    "__interval": "15s",
    "__range": f"{TIME_RANGE_S}s",
    "__range_s": str(TIME_RANGE_S),
}
ALARMING = ("red", "orange")


class Number(NamedTuple):
    """What a number panel shows. `value` is None if it shows a text for missing data."""

    text: str
    value: float | None
    color: str


def _is_this_machines_full_disk(number: Number) -> bool:
    """A lab's hosts share this machine's disk, whose panel turns orange at 80 %."""
    disk = shutil.disk_usage(STATE_ROOT)
    used = 1 - disk.free / disk.total
    return used > 0.79 and number.value is not None and abs(number.value - used) < 0.01


def panels_of(parent: Document) -> Iterator[Document]:
    """The panels of a dashboard, including those in collapsed rows."""
    for panel in parent.get("panels", ()):
        yield panel
        yield from panels_of(panel)


def interpolate(query: str, variables: Mapping[str, str]) -> str:
    """Replace a query's variables. Those without a value are set to "All"."""
    values = {**INTERVALS, **variables}
    return re.sub(r"\$\{?([A-Za-z_]\w*)(?::\w+)?\}?", lambda match: values.get(match[1], ".*"), query)


class Dashboards:
    """The dashboards of a directory, by the name of their file."""

    def __init__(self, prometheus: Prometheus, grafana: subprocess.Popen[str], directory: Path) -> None:
        self._prometheus = prometheus
        self._grafana = grafana
        self.documents = {file.stem: json.loads(file.read_text()) for file in sorted(directory.glob("*.json"))}

    def panel(self, dashboard: str, title: str) -> Document:
        return next(panel for panel in panels_of(self.documents[dashboard]) if panel["title"] == title)

    def series(self, target: Document, **variables: str) -> list[dict[str, Any]]:
        query = interpolate(target["expr"], variables)
        if target.get("instant"):
            return self._prometheus.instant(query)
        return self._prometheus.range(query, TIME_RANGE_S)

    def lines(self, dashboard: str, title: str, **variables: str) -> dict[str, float]:
        """The current value of each line of a graph, by its legend."""
        lines = {}
        for target in self.panel(dashboard, title)["targets"]:
            for series in self.series(target | {"instant": True}, **variables):
                lines[legend(target, series["metric"])] = float(series["values"][-1][1])
        return lines

    def numbers(self, dashboard: str, **variables: str) -> dict[str, Number]:
        """What the number panels of a dashboard show, by title."""
        panels = [panel for panel in panels_of(self.documents[dashboard]) if panel["type"] == "stat"]
        return {panel["title"]: self._display(panel, variables) for panel in panels}

    def alarms(self, dashboard: str = HOME) -> dict[str, str]:
        """The text of each number that is red or orange, by title. A true warning about this machine is left out."""
        alarms = {title: number for title, number in self.numbers(dashboard).items() if number.color in ALARMING}
        if "Fullest disk" in alarms and _is_this_machines_full_disk(alarms["Fullest disk"]):
            del alarms["Fullest disk"]
        return {title: number.text for title, number in alarms.items()}

    def rows(self, dashboard: str, title: str) -> list[dict[str, str]]:
        """The labels of a table's rows, which its first query selects."""
        return [series["metric"] for series in self.series(self.panel(dashboard, title)["targets"][0])]

    def without_data(self, dashboard: str, **variables: str) -> Iterator[tuple[str, str]]:
        """Yield the panel's title and the query, for each query without data.

        A panel's text for that case, such as "No pods are running", could hide a broken query. So could the note
        that a table shows while it has no rows, whose own query is left out.
        """
        for panel in panels_of(self.documents[dashboard]):
            for target in panel.get("targets", ()):
                if '"note"' not in target["expr"] and not has_data(self.series(target, **variables)):
                    yield panel["title"], target["expr"]

    def _display(self, panel: Document, variables: Mapping[str, str]) -> Number:
        series = [one for target in panel["targets"] for one in self.series(target, **variables)]
        print(json.dumps({"panel": panel, "series": series}), file=self._grafana.stdin, flush=True)
        assert self._grafana.stdout is not None
        (shown,) = json.loads(self._grafana.stdout.readline())
        return Number(**shown)


def legend(target: Document, labels: Mapping[str, str]) -> str:
    return re.sub(r"{{\s*(\w+)\s*}}", lambda match: labels.get(match[1], ""), target["legendFormat"])


@contextmanager
def opened(prometheus: Prometheus, directory: Path = OURS) -> Iterator[Dashboards]:
    command = ["node", Path(__file__).with_name("display.mjs"), ROOT / ".tools" / "grafana-data"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as node:
        yield Dashboards(prometheus, node, directory)
