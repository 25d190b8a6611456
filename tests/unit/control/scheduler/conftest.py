from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import pytest

from steersman.types import Node, Service
from steersman_control.scheduler.decide import Decision, FilterCache, Profile, place
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.pod import PodInfo, pod_info
from steersman_control.scheduler.siblings import SiblingLookup
from steersman_control.views.kinds import Pod
from tests.support.objects import stored_pod


def make_node(name: str, cpu: str = "4", memory: str = "8Gi", pods: str = "110", **more: Any) -> Node:
    return Node.from_dict(
        {
            "metadata": {"name": name, "labels": more.pop("labels", {})},
            "spec": more,
            "status": {"allocatable": {"cpu": cpu, "memory": memory, "pods": pods} | more.pop("extended", {})},
        }
    )


def make_pod(name: str = "p", cpu: str = "", memory: str = "", owner: str = "", **spec: Any) -> PodInfo:
    requests = {key: value for key, value in (("cpu", cpu), ("memory", memory)) if value} | spec.pop("requests", {})
    if spec.pop("deleting", False):
        spec["metadata"] = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
    if owner:
        spec["owner"] = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": owner, "uid": owner}
    container = {"resources": {"requests": requests}, "ports": spec.pop("ports", [])}
    return pod_info(Pod.from_dict(stored_pod(name, container=container, **spec)))


def schedule(
    nodes: NodeTable, pods: Sequence[PodInfo], profile: Profile, filter_cache: FilterCache | None = None
) -> list[Decision]:
    """Schedule the pods in order, and add each pod that gets a node to the table."""
    filter_cache = filter_cache or FilterCache()
    decisions = []
    for one in pods:
        decision = place(nodes, one, profile, filter_cache)
        if decision.node:
            nodes.place(one, decision.node)
        decisions.append(decision)
    return decisions


def service_of(selector: dict[str, str]) -> SiblingLookup:
    return SiblingLookup(lambda _pod: [Service.from_dict({"spec": {"selector": selector}})])


@pytest.fixture
def node() -> Callable[..., Node]:
    return make_node


@pytest.fixture
def pod() -> Callable[..., PodInfo]:
    return make_pod


@pytest.fixture
def table() -> Callable[..., NodeTable]:
    def build(*nodes: Node) -> NodeTable:
        found = NodeTable()
        for one in nodes:
            found.set_node(one)
        return found

    return build
