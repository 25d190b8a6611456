"""The definition of a benchmark row, and the sizes of its workload."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

from bench.peers import images
from bench.peers.systems.system import System


@dataclass(frozen=True, slots=True)
class Size:
    """The amount of work. Every figure is the median of `rounds` measurements, unless its row says otherwise."""

    rounds: int
    many_pods: int
    updated_pods: int
    requests: int
    stream_mb: int
    image_mb: int
    dns_queries: int
    services: int
    chart_objects: int
    applied_objects: int
    settle_s: float  # the pause after a change before memory is measured
    idle_s: float  # how long the writes of an idle cluster are counted


FULL: Final = Size(3, 50, 10, 5_000, 250, 1_000, 50_000, 5_000, 100, 500, 20.0, 120.0)
SMALL: Final = Size(1, 3, 2, 100, 8, 8, 500, 20, 10, 20, 1.0, 1.0)  # shows that the rows work; the figures mean little


@dataclass(frozen=True, slots=True)
class Measure:
    """One line of the table. `title` may name fields of `Size`. `goal` is the lead over Kubernetes that we aim for."""

    title: str
    unit: str
    goal: float = 1.0

    @property
    def more_is_better(self) -> bool:
        return self.unit.endswith("/s")


@dataclass(frozen=True, slots=True)
class Row:
    """One benchmark. `run` returns a value for each of `measures`, and removes its workload afterwards."""

    name: str
    run: Callable[[Any, Size], tuple[float, ...]]
    measures: tuple[Measure, ...]
    feature: str = ""  # see `System.lacks`
    program: str = ""  # a program that must be on the PATH


def wait_for_replicas(system: System, count: int) -> None:
    """Wait until `count` replicas run, according to the host's processes instead of the API."""
    system.host.wait_for(lambda: len(system.replicas()) == count, f"{count} replicas run")


def remove(system: System) -> None:
    system.remove()
    wait_for_replicas(system, 0)


@contextmanager
def deployed(system: System, replicas: int, image: str = images.SMALL) -> Iterator[None]:
    try:
        system.deploy(replicas, image)
        wait_for_replicas(system, replicas)
        yield
    finally:
        remove(system)
