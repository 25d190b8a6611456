"""Lists and removes the parts of a container in containerd.

Removing what is already gone succeeds, so a removal that a crash interrupted is simply repeated.
"""

from __future__ import annotations

import signal

import grpc
import grpc.aio

from steersman_node.runtime.client import CALL_S, Containerd, ignoring
from steersman_node.runtime.containerd import containers_pb2, snapshots_pb2, tasks_pb2
from steersman_node.runtime.containers.records import LABEL, is_instance


async def delete_task(client: Containerd, container_id: str) -> None:
    """Delete a container's task, killing it first if it is still running."""
    request = tasks_pb2.DeleteTaskRequest(container_id=container_id)
    try:
        await client.tasks.Delete(request, metadata=client.metadata, timeout=CALL_S)
    except grpc.aio.AioRpcError as error:
        if error.code() is grpc.StatusCode.NOT_FOUND:
            return
        if error.code() not in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.UNKNOWN):
            raise
        # The task of an interrupted start is still running, which only the shim's error message reveals. Kill it first.
        kill = tasks_pb2.KillRequest(container_id=container_id, signal=int(signal.SIGKILL), all=True)
        wait = tasks_pb2.WaitRequest(container_id=container_id)
        await ignoring(
            client.tasks.Kill(kill, metadata=client.metadata, timeout=CALL_S),
            grpc.StatusCode.NOT_FOUND,
            grpc.StatusCode.UNKNOWN,
        )
        await ignoring(client.tasks.Wait(wait, metadata=client.metadata, timeout=CALL_S), grpc.StatusCode.NOT_FOUND)
        await ignoring(
            client.tasks.Delete(request, metadata=client.metadata, timeout=CALL_S),
            grpc.StatusCode.NOT_FOUND,
        )


async def delete_record(client: Containerd, container_id: str) -> None:
    """Delete containerd's record of a container."""
    request = containers_pb2.DeleteContainerRequest(id=container_id)
    call = client.containers.Delete(request, metadata=client.metadata, timeout=CALL_S)
    await ignoring(call, grpc.StatusCode.NOT_FOUND)


async def remove_snapshot(client: Containerd, key: str) -> None:
    """Delete the snapshot that a container wrote to."""
    request = snapshots_pb2.RemoveSnapshotRequest(snapshotter=client.snapshotter, key=key)
    call = client.snapshots.Remove(request, metadata=client.metadata, timeout=CALL_S)
    await ignoring(call, grpc.StatusCode.NOT_FOUND)


async def leftovers(client: Containerd) -> set[str]:
    """Return the ids for which anything exists: a container, a task, a snapshot. Raises AioRpcError."""
    metadata = client.metadata
    tasks = await client.tasks.List(tasks_pb2.ListTasksRequest(), metadata=metadata, timeout=CALL_S)
    records = await client.containers.List(containers_pb2.ListContainersRequest(), metadata=metadata, timeout=CALL_S)
    ids = {record.id for record in records.containers} | {task.container_id or task.id for task in tasks.tasks}
    ids -= {record.id for record in records.containers if not is_instance(record)}
    request = snapshots_pb2.ListSnapshotsRequest(snapshotter=client.snapshotter)
    async for response in client.snapshots.List(request, metadata=metadata, timeout=CALL_S):
        ids |= {info.name.rpartition("/")[2] for info in response.info if LABEL + "pod-uid" in info.labels}
    return ids
