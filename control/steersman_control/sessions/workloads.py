"""Finds the workload above a pod's ReplicaSet or Job. Its node files the pod's logs under it, and cannot look it up."""

from __future__ import annotations

from typing import Final

import msgspec

from steersman.types import KubeObject
from steersman.v1 import node_pb2
from steersman_control.store.encryption import DecryptionError
from steersman_control.store.interface import Store

PREFIXES: Final = {("apps/v1", "ReplicaSet"): "/apps/replicasets/", ("batch/v1", "Job"): "/batch/jobs/"}
_metadata: Final = msgspec.json.Decoder(KubeObject)


def workload_of(store: Store, pod_json: bytes) -> node_pb2.Workload | None:
    """Return the controller of a pod's controller, if both exist."""
    pod = _metadata.decode(pod_json)
    reference = pod.metadata.controller
    if reference is None or (prefix := PREFIXES.get((reference.api_version, reference.kind))) is None:
        return None
    try:
        stored = store.peek(f"{prefix}{pod.namespace}/{reference.name}")
    except DecryptionError:
        return None
    owner = _metadata.decode(stored.value) if stored is not None else None
    if owner is None or owner.uid != reference.uid or (workload := owner.metadata.controller) is None:
        return None
    return node_pb2.Workload(kind=workload.kind, name=workload.name, uid=workload.uid)
