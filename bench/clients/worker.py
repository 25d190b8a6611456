"""Measures one library in a new process, and prints JSON: `worker.py LIBRARY GETS PODS EVENTS REVISION`.

Each library uses its synchronous client, its own object classes and its default settings.
"""
# mypy: allow-untyped-calls
# ruff: noqa: PLC0415 - the imports are measured

from __future__ import annotations

import itertools
import json
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

SECONDS: dict[str, dict[str, float]] = {}


class Calls(NamedTuple):
    get: Callable[[str], Any]
    list: Callable[[], Iterable[Any]]
    watch: Callable[[str], Iterable[Any]]


@contextmanager
def measuring(task: str) -> Iterator[None]:
    wall, cpu = time.perf_counter(), time.process_time()
    yield
    SECONDS[task] = {"wall": time.perf_counter() - wall, "client CPU": time.process_time() - cpu}


def steersman() -> Calls:
    with measuring("import"):
        from steersman import Client
        from steersman.models import Pod
    client = Client.connect()
    return Calls(
        lambda name: client.get(Pod, name),
        lambda: client.list(Pod, "default"),
        lambda revision: (event.object for event in client.watch(Pod, "default", revision=int(revision))),
    )


def lightkube() -> Calls:
    with measuring("import"):
        from lightkube import Client
        from lightkube.resources.core_v1 import Pod
    client = Client()
    return Calls(
        lambda name: client.get(Pod, name),
        lambda: client.list(Pod),
        lambda revision: (pod for _, pod in client.watch(Pod, resource_version=revision)),
    )


def kr8s() -> Calls:
    with measuring("import"):
        from kr8s import api
        from kr8s.objects import Pod
    client = api()

    def get(name: str) -> Any:
        pod = Pod(name, namespace="default", api=client)
        pod.refresh()  # one GET; `Pod.get` sends a slower list request
        return pod

    return Calls(
        get, lambda: client.get(Pod), lambda revision: (pod for _, pod in client.watch("pods", since=revision))
    )


def kubernetes() -> Calls:
    with measuring("import"):
        from kubernetes import config, watch
        from kubernetes.client import CoreV1Api
    config.load_kube_config()
    core = CoreV1Api()
    return Calls(
        lambda name: core.read_namespaced_pod(name, "default"),
        lambda: core.list_namespaced_pod("default").items,
        lambda revision: (
            event["object"]
            for event in watch.Watch().stream(core.list_namespaced_pod, "default", resource_version=revision)
        ),
    )


LIBRARIES = {connect.__name__: connect for connect in (steersman, lightkube, kr8s, kubernetes)}


def read(pods: Iterable[Any], count: int) -> None:
    """Read and check four fields of each pod, so that lazy parsing is measured too."""
    rows = {
        pod.metadata.name: (pod.metadata.labels["app"], pod.spec.containers[0].image, pod.status.phase) for pod in pods
    }
    assert len(rows) == count
    assert set(rows.values()) == {("web", "nginx", "Pending")}


def main(library: str, gets: int, pods: int, events: int, revision: int) -> None:
    with measuring("start"):
        calls = LIBRARIES[library]()
        read([calls.get("web-0")], 1)
    with measuring("get"):
        read((calls.get(f"web-{number}") for number in range(gets)), gets)
    with measuring("watch"):
        read(itertools.islice(calls.watch(str(revision)), events), events)
    with measuring("list"):
        read(calls.list(), pods)
    print(json.dumps(SECONDS))


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
