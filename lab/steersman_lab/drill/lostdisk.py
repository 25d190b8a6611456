"""The drill `lost-disk`: a node comes back without the data of a volume.

Only the drill's own volume is lost. The node's record of that volume goes with it, as after a
reinstallation, so only the control plane can know that there was data.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from steersman import ApiError, Client
from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.document import Document
from steersman.types import Pod
from steersman.v1 import streams_pb2 as pb
from steersman_cli.machine.progress import Progress
from steersman_common.volumes import local as localvolumes
from steersman_common.volumes.listing import MISSING
from steersman_lab import faults
from steersman_lab.drill.applications import stateful_set
from steersman_lab.drill.verdict import Promise, Verdict
from steersman_lab.patience import patience
from steersman_lab.topology import LabError, Topology
from steersman_node.volumes.pods.volumes import PROVISIONED_RECORDS
from steersman_storage.volumes import loss, orphaned
from steersman_storage.volumes.listing import list_volumes

NAME: Final = "lost-disk"
ROWS: Final = 1000
POLL_S: Final = 0.25
POD, CLAIM = "db-0", "data-db-0"
# At each start, the script prints how many rows it finds. It writes the rows if there are none.
DATABASE: Final = (
    f"n=$(cat /data/rows 2>/dev/null | wc -l); [ $n != 0 ] || seq {ROWS} >/data/rows; sync /data/rows /data; "
    "echo found $n; exec sleep 86400"
)
CLOCK = SystemClock()


def database(image: str) -> Document:
    """Return a StatefulSet whose single pod runs DATABASE on a local volume."""
    mounts = [{"name": "data", "mountPath": "/data"}]
    container = {"name": "c", "image": image, "command": ["sh", "-c", DATABASE], "volumeMounts": mounts}
    document = stateful_set("db", 1, containers=[container])
    claim = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "local",
        "resources": {"requests": {"storage": "16Mi"}},
    }
    document["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    return document


def eventually(condition: Callable[[], object]) -> bool:
    """Poll until the condition is true, ignoring API errors. Return False on timeout."""
    deadline = CLOCK.monotonic() + patience(60.0)
    while CLOCK.monotonic() < deadline:
        with suppress(ApiError):
            if condition():
                return True
        time.sleep(POLL_S)
    return False


class _LostDisk:
    """One run of the drill, in its own namespace."""

    def __init__(self, topology: Topology, client: Client, namespace: str) -> None:
        self._topology = topology
        self._client = client
        self._namespace = namespace
        self._container = ""  # the ID of the last container that reported its rows

    def _rows_found(self) -> int | None:
        """Return how many rows a new container found in the volume, or None until a new container has reported."""
        status = next(iter(self._client.get(Pod, POD, self._namespace).status.container_statuses), None)
        if status is None or status.state.running is None or status.container_id == self._container:
            return None
        words = b"".join(self._client.logs(pb.LogsRequest(namespace=self._namespace, pod=POD))).split()
        return int(words[1]) if words else None

    def _next_start(self) -> int | None:
        """Wait for a new container, and return how many rows it found."""
        if not eventually(lambda: self._rows_found() is not None):
            return None
        rows = self._rows_found()
        self._container = str(self._client.get(Pod, POD, self._namespace).status.container_statuses[0].container_id)
        return rows

    def _reported(self) -> bool:
        claim = self._client.get("persistentvolumeclaims", CLAIM, self._namespace)
        return any(
            condition["type"] == localvolumes.DATA_MISSING for condition in claim["status"].get("conditions", ())
        )

    def _pod_waits(self) -> bool:
        events = self._client.list("events", self._namespace).items
        return any(event["reason"] == "FailedMount" and "accept-loss" in event["message"] for event in events)

    def _lose(self, node: str, volume: str) -> None:
        """Delete the volume and the node's records of it while the node is powered off."""
        host = self._topology.host(node)
        state = self._topology.host_directory(host) / "state"
        with faults.powered_off(self._topology, host):
            shutil.rmtree(state / "volumes" / volume, ignore_errors=True)
            for file in (f"volumes/{volume}.img", f"volumes/.{volume}.json", f"{PROVISIONED_RECORDS}/{volume}"):
                (state / file).unlink(missing_ok=True)

    async def _accept_loss(self, client: AsyncClient) -> bool:
        volume = orphaned.select((await list_volumes(client)).volumes, CLAIM, self._namespace, orphans_first=False)
        if volume.status == MISSING:
            await loss.accept_loss(client, volume, lambda _warning: None)
        return volume.status == MISSING

    def run(self, image: str, progress: Progress) -> Verdict:
        self._client.apply([database(image)], namespace=self._namespace, check=True)
        if self._next_start() is None:
            raise LabError(f"the drill's pod did not start: steer why -n {self._namespace} pod/{POD}")
        node = self._client.get(Pod, POD, self._namespace).spec.node_name
        volume = self._client.get("persistentvolumeclaims", CLAIM, self._namespace)["spec"]["volumeName"]
        eventually(
            lambda: localvolumes.LAYOUT in self._client.get("persistentvolumes", volume)["metadata"]["annotations"]
        )
        progress(f"a StatefulSet has written {ROWS} rows to its volume on {node}")

        began = CLOCK.monotonic()
        self._lose(node, volume)
        fault = f"{node} is restarted without that volume and without its record of it"
        progress(fault)
        eventually(lambda: self._rows_found() is not None or (self._reported() and self._pod_waits()))
        reported, seconds = self._reported(), round(CLOCK.monotonic() - began, 1)
        started = False
        with suppress(ApiError):  # the pod has no container whose log could be read
            started = self._rows_found() is not None
        waits = self._pod_waits() and not started

        accepted = self._client.call(self._accept_loss)
        progress("the loss is accepted" if accepted else "there is no loss to accept")
        rows = self._next_start() if accepted else None
        resumed = rows == 0 and eventually(lambda: not self._reported())
        promises = (
            Promise(
                "no pod starts on an empty volume",
                waits,
                "the pod waited" if waits else "the pod did not wait for its data",
                {"started": started},
            ),
            Promise(
                "the claim reports the loss",
                reported,
                f"{'' if reported else 'not '}within {seconds} s of the power cut",
                {"seconds": seconds},
            ),
            Promise(
                "accepting the loss starts the pod",
                resumed,
                "it did not start" if rows is None else f"it found {rows} rows",
                {"rows": rows},
            ),
        )
        return Verdict(NAME, self._topology.name, fault, round(CLOCK.monotonic() - began, 1), False, promises)


def run(topology: Topology, client: Client, namespace: str, image: str, progress: Progress) -> Verdict:
    return _LostDisk(topology, client, namespace).run(image, progress)
