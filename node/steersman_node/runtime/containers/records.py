"""The container metadata that the next agent adopts: labels on containerd's record, and small files.

The labels identify the container's pod, and never change. The files `started` and `exit`, in the container's directory,
record its start time and its exit.
"""

from __future__ import annotations

import datetime as dt
import json
from pathlib import Path
from typing import Any

import msgspec
from google.protobuf.timestamp_pb2 import Timestamp

from steersman._files import write_atomically
from steersman.clock import Clock
from steersman_node.runtime.containerd import containers_pb2
from steersman_node.runtime.containers import signals
from steersman_node.runtime.interface import Container, ContainerKey, ContainerSpec, ProcessUser

LABEL = "steersman/"  # the prefix of our labels on containers and snapshots
USER_LABEL = LABEL + "label."
HOLDER_LABEL = LABEL + "layer-of"  # of a record that only holds the layer of the container with this name
OCI_SPEC = "types.containerd.io/opencontainers/runtime-spec/1/Spec"


def is_instance(record: containers_pb2.Container) -> bool:
    """Whether a record is that of a pod's container, and not a layer's holder, or made by hand with `ctr`."""
    return LABEL + "pod-uid" in record.labels and HOLDER_LABEL not in record.labels


def labels(spec: ContainerSpec) -> dict[str, str]:
    """Return the labels of a container's record; `container` reads them."""
    key = spec.key
    return {
        LABEL + "pod-uid": key.pod_uid,
        LABEL + "namespace": key.namespace,
        LABEL + "pod": key.pod,
        LABEL + "container": key.container,
        LABEL + "attempt": str(key.attempt),
        LABEL + "log-path": spec.log_path,
        LABEL + "image-id": spec.image.repo_digest,
        LABEL + "stop-signal": spec.stop_signal or spec.image.stop_signal,
        **{USER_LABEL + name: value for name, value in spec.labels},
    }


def container(record: containers_pb2.Container, started: dict[str, Any] | None, pid: int, clock: Clock) -> Container:
    """Return a container as its record and its `started` file describe it; `pid` is 0 when it does not run."""
    record_labels = record.labels
    return Container(
        id=record.id,
        key=ContainerKey(
            pod_uid=record_labels[LABEL + "pod-uid"],
            namespace=record_labels[LABEL + "namespace"],
            pod=record_labels[LABEL + "pod"],
            container=record_labels[LABEL + "container"],
            attempt=int(record_labels[LABEL + "attempt"]),
        ),
        image=record.image,
        image_id=record_labels[LABEL + "image-id"],
        log_path=record_labels[LABEL + "log-path"],
        pid=pid,
        started_at=dt.datetime.fromisoformat(started["at"]) if started else to_datetime(record.created_at, clock),
        labels=tuple(
            (name.removeprefix(USER_LABEL), value)
            for name, value in record_labels.items()
            if name.startswith(USER_LABEL)
        ),
        user=user_of(msgspec.json.decode(record.spec.value)) if record.spec.value else None,
        stop_signal=signals.canonical_name(record_labels[LABEL + "stop-signal"]),
    )


def user_of(oci_spec: dict[str, Any]) -> ProcessUser:
    """Return the user in an OCI runtime spec."""
    user = oci_spec["process"]["user"]
    return ProcessUser(user["uid"], user["gid"], tuple(user.get("additionalGids") or ()))


def to_datetime(stamp: Timestamp, clock: Clock) -> dt.datetime:
    return stamp.ToDatetime(tzinfo=dt.UTC) if stamp.seconds > 0 else clock.now()


def write(path: Path, document: dict[str, Any]) -> None:
    """Write a file atomically."""
    write_atomically(path, msgspec.json.encode(document))


def read(path: Path) -> dict[str, Any] | None:
    try:
        return dict(json.loads(path.read_bytes()))
    except (FileNotFoundError, ValueError):
        return None
