"""Drops the series that report a quantity a second time. No I/O.

Prometheus may scrape one pod in several ways: in two jobs, through two Services, or once for each of its containers.
The copies can differ in any label, so only the series `up`, which has exactly a target's labels, shows which labels
belong to the scrape and which to the application. For each pod:

- the series of one target add up, and so do the ports that one job scrapes;
- of several targets for one port, and of several jobs, the largest counts.

A replaced pod that kept its name has another address and the same port, so it is not added to its predecessor.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Final

from steersman_control.autoscale.prometheus import promql
from steersman_control.autoscale.prometheus.idleness import address
from steersman_control.autoscale.prometheus.server import Series

# `metrics_path` tells a kubelet's pages apart, whose `up` is in no application's namespace.
SCRAPE_LABELS: Final = ("pod", "job", "instance", "metrics_path")
WHOLE_POD: Final = ("", "POD")  # cAdvisor's `container` for a pod's total and its sandbox


class Targets:
    """The scrape targets in a namespace, from their `up` series."""

    def __init__(self, up: Sequence[Series]) -> None:
        self.up = up
        self._pods = {_label(target, "instance"): target.labels["pod"] for target in up if "pod" in target.labels}
        self._differences = {key: _differing(targets) for key, targets in grouped(up, address).items()}

    def labels(self) -> set[str]:
        """Return the labels that `once` needs."""
        return set(SCRAPE_LABELS).union(*self._differences.values())

    def pod_of(self, series: Series) -> str:
        """Return a series' pod, also if only another job's target for the same address names it."""
        return _label(series, "pod") or self._pods.get(_label(series, "instance"), "")

    def once(self, series: Iterable[Series]) -> list[Series]:
        """Return the series that remain if each pod is counted once."""
        kept = []
        for of_source in grouped(series, self._source).values():
            jobs = grouped(of_source, lambda entry: _label(entry, "job")).values()
            kept += _largest(self._once_in_job(of_job) for of_job in jobs)
        return kept

    def _once_in_job(self, series: Iterable[Series]) -> list[Series]:
        kept = []
        for of_port in grouped(series, _port).values():
            kept += _largest(grouped(of_port, self._target).values())
        return kept

    def _source(self, series: Series) -> Hashable:
        if "instance" not in series.labels:  # pushed or recorded, so different jobs are different sources
            return _label(series, "pod"), _label(series, "job")
        return self.pod_of(series) or series.labels["instance"]

    def _target(self, series: Series) -> Hashable:
        differences = self._differences.get(address(series), ())
        return tuple(_label(series, name) for name in (*SCRAPE_LABELS, *differences))


def without_pod_totals(series: Sequence[Series]) -> list[Series]:
    """Drop cAdvisor's total of each pod whose containers have series too."""
    itemized = {_label(entry, "pod") for entry in series if _label(entry, "container") not in WHOLE_POD}
    return [
        entry for entry in series if _label(entry, "container") not in WHOLE_POD or _label(entry, "pod") not in itemized
    ]


def grouped(series: Iterable[Series], key: Callable[[Series], Hashable]) -> dict[Hashable, list[Series]]:
    """Group series by a key."""
    groups = defaultdict(list)
    for entry in series:
        groups[key(entry)].append(entry)
    return dict(groups)


def _differing(targets: Sequence[Series]) -> list[str]:
    """Return the labels in which some targets differ."""
    names = {name for target in targets for name in target.labels if promql.LABEL_NAME.fullmatch(name)}
    return [name for name in names if len({_label(target, name) for target in targets}) > 1]


def _largest(alternatives: Iterable[list[Series]]) -> list[Series]:
    return max(alternatives, key=lambda series: sum(entry.value for entry in series))


def _port(series: Series) -> str:
    return _label(series, "instance").rpartition(":")[2]


def _label(series: Series, name: str) -> str:
    return series.labels.get(name, "")
