"""The kinds of claims that a history uses, and what their classes promise."""

from __future__ import annotations

from typing import NamedTuple

from steersman.document import Document
from steersman_common.volumes import local

SAFE_PARENT = f"{local.DEFAULT_PARENT}/safe"
RESERVED, SAFE, SHARED, HAND_MADE = "reserved", "safe", "shared", "hand-made"
REPLICATED = "replicated"
REPLICATED_RESERVED = "replicated-reserved"
OLD_IMAGE = "old-image"  # a claim of the default class, with the sparse image that 0.9.0 gave it
WITH_FAILOVER = (REPLICATED, REPLICATED_RESERVED)
OF_DIRECTORIES = ("local", "local-path", SAFE)


class Kind(NamedTuple):
    storage_class: str
    volume_mode: str = "Filesystem"


KINDS = {
    "local": Kind("local"),
    OLD_IMAGE: Kind("local"),
    "directory": Kind("local-path"),
    "block": Kind("local", "Block"),
    RESERVED: Kind(RESERVED),
    SAFE: Kind(SAFE),
    SHARED: Kind(SHARED),
    HAND_MADE: Kind(HAND_MADE),
    REPLICATED: Kind(REPLICATED),
    REPLICATED_RESERVED: Kind(REPLICATED_RESERVED),
}
PARENTS = {
    "local": local.DEFAULT_PARENT,
    "local-path": local.DEFAULT_PARENT,
    RESERVED: local.DEFAULT_PARENT,
    REPLICATED: local.DEFAULT_PARENT,
    REPLICATED_RESERVED: local.DEFAULT_PARENT,
    SAFE: SAFE_PARENT,
    SHARED: local.SHARED_PATH,
}


def storage_classes() -> list[Document]:
    """The classes that a lab lacks."""
    return [
        local.shared_class() | {"metadata": {"name": RESERVED}, "parameters": {"size": local.RESERVED}},
        local.shared_class()
        | {"metadata": {"name": SAFE}, "parameters": {"path": SAFE_PARENT}, "reclaimPolicy": "Retain"},
        local.shared_class()
        | {"metadata": {"name": REPLICATED_RESERVED}, "parameters": {"replicated": "true", "size": local.RESERVED}},
    ]


def claim(name: str, kind: str, size: str, **spec: object) -> Document:
    spec |= {
        "accessModes": ["ReadWriteMany" if kind == SHARED else "ReadWriteOnce"],
        "resources": {"requests": {"storage": size}},
        "storageClassName": KINDS[kind].storage_class,
        "volumeMode": KINDS[kind].volume_mode,
    }
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


def kind_of(document: Document) -> str:
    """The kind of a claim; "local" if it is none of `KINDS`."""
    kind = Kind(document["spec"].get("storageClassName", ""), document["spec"]["volumeMode"])
    default = "block" if kind.volume_mode == "Block" else "local"
    return next((name for name, each in KINDS.items() if each == kind), default)


def hand_made_volume(name: str, node: str, path: str) -> Document:
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "16Mi"},
        "storageClassName": HAND_MADE,
        "persistentVolumeReclaimPolicy": "Retain",
        "local": {"path": path},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}
