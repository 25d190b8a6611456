"""Writable layers that outlive a container's instances, and last until their pod is removed.

Such a layer is a snapshot that is no root for containerd's garbage collector. A container record without a task, its
*holder*, refers to it. The holder is created first and deleted last, so a crash never leaves a layer that nothing finds.

An agent that knows no holders takes one for an interrupted start, and deletes it. The layer then lasts as long as the
instance that runs on it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final

import grpc
import grpc.aio

from steersman_node.runtime.client import CALL_S, Containerd, ignoring, wrap
from steersman_node.runtime.containerd import containers_pb2, snapshots_pb2, types_pb2
from steersman_node.runtime.containers import removal
from steersman_node.runtime.containers.records import HOLDER_LABEL, LABEL, OCI_SPEC
from steersman_node.runtime.interface import ContainerSpec

_POD_LABEL: Final = LABEL + "pod-uid"
_SUFFIX: Final = "-layer"  # the snapshot with a record's own ID is deleted together with the record


def snapshot_key(container_id: str, spec: ContainerSpec) -> str:
    """Return the name of the snapshot that an instance writes to."""
    return _holder_id(spec) + _SUFFIX if spec.keeps_layer else container_id


def _holder_id(spec: ContainerSpec) -> str:
    identity = f"{spec.key.pod_uid}/{spec.key.container}/{spec.image.chain_id}"
    return "kept-" + hashlib.sha256(identity.encode()).hexdigest()[:48]


async def prepare(client: Containerd, spec: ContainerSpec) -> Sequence[types_pb2.Mount]:
    """Return the mounts of a container's layer, which is new for a new image. Raises AioRpcError."""
    holder_id = _holder_id(spec)
    key = holder_id + _SUFFIX
    for earlier in await _holders(client):
        is_own = earlier.labels[_POD_LABEL] == spec.key.pod_uid and earlier.labels[HOLDER_LABEL] == spec.key.container
        if is_own and earlier.id != holder_id:
            await _remove(client, earlier)
    holder = containers_pb2.Container(
        id=holder_id,
        labels={_POD_LABEL: spec.key.pod_uid, HOLDER_LABEL: spec.key.container},
        runtime=containers_pb2.Container.Runtime(name="none"),
        spec=wrap(OCI_SPEC, b"{}"),
        snapshotter=client.snapshotter,
        snapshot_key=key,
    )
    create = containers_pb2.CreateContainerRequest(container=holder)
    await ignoring(
        client.containers.Create(create, metadata=client.metadata, timeout=CALL_S), grpc.StatusCode.ALREADY_EXISTS
    )
    request = snapshots_pb2.PrepareSnapshotRequest(snapshotter=client.snapshotter, key=key, parent=spec.image.chain_id)
    try:
        return list((await client.snapshots.Prepare(request, metadata=client.metadata, timeout=CALL_S)).mounts)
    except grpc.aio.AioRpcError as error:
        if error.code() is grpc.StatusCode.NOT_FOUND:  # the image is gone, and there is no layer to hold
            await removal.delete_record(client, holder_id)
        if error.code() is not grpc.StatusCode.ALREADY_EXISTS:
            raise
    mounts = snapshots_pb2.MountsRequest(snapshotter=client.snapshotter, key=key)
    return list((await client.snapshots.Mounts(mounts, metadata=client.metadata, timeout=CALL_S)).mounts)


async def pods(client: Containerd) -> list[str]:
    """Return the UIDs of the pods that have a layer. Raises AioRpcError."""
    return sorted({holder.labels[_POD_LABEL] for holder in await _holders(client)})


async def remove(client: Containerd, pod_uid: str) -> None:
    """Delete a pod's layers. Raises AioRpcError."""
    for holder in await _holders(client):
        if holder.labels[_POD_LABEL] == pod_uid:
            await _remove(client, holder)


async def _holders(client: Containerd) -> Sequence[containers_pb2.Container]:
    request = containers_pb2.ListContainersRequest(filters=[f'labels."{HOLDER_LABEL}"'])
    return list((await client.containers.List(request, metadata=client.metadata, timeout=CALL_S)).containers)


async def _remove(client: Containerd, holder: containers_pb2.Container) -> None:
    await removal.remove_snapshot(client, holder.snapshot_key)
    await removal.delete_record(client, holder.id)
