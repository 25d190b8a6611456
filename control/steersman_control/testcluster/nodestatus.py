"""The labels and the status that a simulated node reports about itself. Pure."""

from __future__ import annotations

from typing import Final

from steersman._testing.protocol import LOST
from steersman.document import Document
from steersman.types import Node
from steersman.version import KUBERNETES_VERSION, VERSION
from steersman_common.kubelet.nodeconditions import node_conditions
from steersman_common.wellknown import ARCH_LABEL, BETA_ARCH_LABEL, BETA_OS_LABEL, CACHE_TTL, HOSTNAME, OS_LABEL

# Large, so that a chart with a production's requests fits.
CAPACITY: Final = {"cpu": "32", "memory": "128Gi", "ephemeral-storage": "500Gi", "pods": "250"}
SILENT_REASONS: Final = ("NodeStatusUnknown", "NodeStatusNeverUpdated")  # written by the node lifecycle controller


def is_lost(node: Node) -> bool:
    return node.metadata.annotations.get(LOST) == "true"


def must_report(node: Node) -> bool:
    """Whether a node is new, or has returned. A condition that a test has written is left alone."""
    ready = node.condition("Ready")
    return ready is None or ready.reason in SILENT_REASONS or not node.internal_ip


def completed(document: Document, address: str, now: str) -> Document:
    """Return a Node with everything that an agent would add. What the Node already has is kept."""
    metadata, status = document["metadata"], document.get("status", {})
    name = metadata["name"]
    labels = {
        HOSTNAME: name,
        OS_LABEL: "linux",
        ARCH_LABEL: "amd64",
        BETA_OS_LABEL: "linux",
        BETA_ARCH_LABEL: "amd64",
        **metadata.get("labels", {}),
    }
    node_info = {
        "osImage": "Simulated",
        "containerRuntimeVersion": f"simulated://{VERSION}",
        "kubeletVersion": f"{KUBERNETES_VERSION}+steersman.{VERSION}",
        "operatingSystem": labels[OS_LABEL],
        "architecture": labels[ARCH_LABEL],
    }
    node_info |= {key: value for key, value in status.get("nodeInfo", {}).items() if value}
    conditions = {
        condition["type"]: condition | {"lastHeartbeatTime": now, "lastTransitionTime": now}
        for condition in node_conditions((), "")
    }
    for condition in status.get("conditions", ()):
        if condition.get("reason") not in SILENT_REASONS:
            conditions[condition["type"]] = condition
    addresses = list(status.get("addresses", ()))
    for kind, value in (("InternalIP", address), ("Hostname", name)):
        if all(entry["type"] != kind for entry in addresses):
            addresses.append({"type": kind, "address": value})
    capacity = CAPACITY | status.get("capacity", {})
    own_status = {
        "capacity": capacity,
        "allocatable": capacity | status.get("allocatable", {}),
        "conditions": list(conditions.values()),
        "addresses": addresses,
        "nodeInfo": node_info,
    }
    own_metadata = {"labels": labels, "annotations": {CACHE_TTL: "0", **metadata.get("annotations", {})}}
    return document | {"metadata": metadata | own_metadata, "status": status | own_status}
