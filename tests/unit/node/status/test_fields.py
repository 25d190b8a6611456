"""Every field in the schemas of a pod's and a node's status is reported, or listed as a difference in the manual."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from steersman.types import Pod
from steersman_common.kubelet.devices import Allocation, Settings
from steersman_common.kubelet.state import ContainerLocal, PodLocal, ProcessUser, Running, Terminated, Waiting
from steersman_common.kubelet.status import pod_status
from steersman_control.registry.schemas import Schema, published
from steersman_node.settings.pressure import PressureSettings
from steersman_node.settings.registration import Registration
from steersman_node.status.nodestatus import HostFacts, NodeStatus
from tests.unit.node.conftest import make_pod

NOW = "2026-01-01T00:00:00Z"
DIFFERENCES = Path(__file__).parents[4] / "docs/reference/differences.md"
OTHER_WRITERS = {"Pod": {"nominatedNodeName"}, "Node": set()}  # fields that the control plane writes
# Fields that one function builds, by the field that stands for them.
ALIASES = {
    "initContainerStatuses": "containerStatuses",
    "ephemeralContainerStatuses": "containerStatuses",
    "lastState": "state",
}


def pod_statuses() -> Iterator[dict[str, Any]]:
    """Yield the statuses of a pod that uses every feature, with its container in each state."""
    resources = {"requests": {"cpu": "1"}, "limits": {"cpu": "1"}}
    mount = {"name": "data", "mountPath": "/data", "readOnly": True}
    pod = Pod.from_dict(make_pod(containers=[{"name": "main", "resources": resources, "volumeMounts": [mount]}]))
    devices = {"main": {"example.com/gpu": Allocation({"gpu-0": "Healthy"}, Settings(), "boot", pre_start=False)}}
    for state, ended in (
        (Waiting("ErrImagePull", "not found"), None),
        (Running(NOW), None),
        (Terminated(137, "Error", NOW, NOW, "killed", 9, "id"), ("Evicted", "the disk is full")),
    ):
        main = ContainerLocal("main", container_id="id", state=state, user=ProcessUser(1, 1), stop_signal="SIGTERM")
        local = PodLocal("u", "default", "web", NOW, "10.0.0.2", ended=ended, containers={"main": main})
        local.devices = devices
        yield pod_status(pod, local, host_ip="192.0.2.1", now=NOW)


def node_statuses() -> Iterator[dict[str, Any]]:
    facts = HostFacts(4, 8 << 30, 100 << 30, "m", "s", "b", "6.8", "Debian", "amd64", swap=1 << 30)
    status = NodeStatus("node-1", "192.0.2.1", facts, "containerd://2", PressureSettings(), Registration())
    image: Any = SimpleNamespace(name="busybox", repo_digest="busybox@sha256:1", size_bytes=1)
    yield status.document((), [image], problem="", now=NOW)[0]


def schema_paths(schema: Schema, prefix: str = "") -> Iterator[str]:
    """Yield the paths of the fields that have no fields of their own."""
    if schema.type == "array" and schema.item is not None:
        yield from schema_paths(schema.item, prefix)
    elif schema.fields:
        for name, field in schema.fields.items():
            yield from schema_paths(field.schema, f"{prefix}{ALIASES.get(name, name)}.")
    else:
        yield prefix.rstrip(".")


def document_paths(value: Any, prefix: str = "") -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from document_paths(item, prefix)
    elif isinstance(value, dict):
        for name, child in value.items():
            path = prefix + ALIASES.get(name, name)
            yield path
            yield from document_paths(child, f"{path}.")


def listed(kind: str) -> set[str]:
    section = DIFFERENCES.read_text().partition("### Status fields")[2].partition("\n#")[0]
    cells = re.findall(rf"^\| {kind} \|([^|]+)", section, re.MULTILINE)
    return set(re.findall(r"`([^`]+)`", " ".join(cells)))


def unreported(kind: str) -> set[str]:
    statuses = list(pod_statuses() if kind == "Pod" else node_statuses())
    fields = set(schema_paths(published().schema(f"io.k8s.api.core.v1.{kind}Status")))
    return fields - set(document_paths(statuses)) - OTHER_WRITERS[kind]


def is_within(path: str, field: str) -> bool:
    return f"{path}.".startswith(f"{field}.")


@pytest.mark.parametrize("kind", ["Pod", "Node"])
def test_every_status_field_is_reported_or_listed_as_a_difference(kind: str) -> None:
    differences = listed(kind)
    assert {path for path in unreported(kind) if not any(is_within(path, field) for field in differences)} == set()


@pytest.mark.parametrize("kind", ["Pod", "Node"])
def test_no_reported_field_is_listed_as_a_difference(kind: str) -> None:
    missing = unreported(kind)
    assert {field for field in listed(kind) if not any(is_within(path, field) for path in missing)} == set()
