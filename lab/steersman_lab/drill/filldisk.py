"""The second half of the drill `full-node`: a pod fills a node's disk, beside a pod that writes to a persistent volume.

The node's data directory is moved to a small disk in memory for the duration, so the machine's own disk never fills.
The node's power is cut before and after. The rows are checked last, so they must survive both the full disk and a cut.
"""

from __future__ import annotations

import hashlib
from typing import Final

from steersman import Client
from steersman.document import Document
from steersman.types import Pod
from steersman.v1 import streams_pb2 as pb
from steersman_cli.machine.progress import Progress
from steersman_common.wellknown import HOSTNAME
from steersman_lab import faults
from steersman_lab.drill.lostdisk import CLOCK, POD, database, eventually
from steersman_lab.drill.trash import trash_at_risk
from steersman_lab.drill.verdict import Promise
from steersman_lab.topology import Host, LabError, Topology

DISK_HEADROOM_BYTES: Final = 200 << 20  # well above a lab's eviction threshold
ROW_BYTES: Final = 4096
# At each start, the script prints the checksum of every row. Then it adds rows, and acknowledges each one after its
# fsync. BusyBox's `head` cannot write them, because it exits with 0 on a full disk.
WRITER: Final = f"""
mkdir -p /data/rows; cd /data/rows; n=0
for row in $(ls | sort -n); do echo found $row $(md5sum <$row); n=$row; done
echo ready
while sleep 0.5; do
  n=$((n + 1))
  yes $n | dd of=$n bs={ROW_BYTES} count=1 iflag=fullblock 2>/dev/null && sync $n . .. && echo ack $n
done"""
# The pod retries, because the node first frees space by erasing its trash.
HOG_MIB: Final = (DISK_HEADROOM_BYTES + faults.MAX_STATE_BYTES) >> 20
HOG: Final = (
    f"until dd if=/dev/zero of=/data/fill bs=1M count={HOG_MIB} conv=notrunc; do sleep 1; done; exec sleep 86400"
)


def is_evicted(pod: Pod) -> bool:
    return pod.status.reason == "Evicted" and pod.condition("DisruptionTarget") is not None


def has_condition(client: Client, node: str, condition_type: str) -> bool:
    conditions = client.get("nodes", node)["status"]["conditions"]
    return any(condition["type"] == condition_type and condition["status"] == "True" for condition in conditions)


def obstacle(topology: Topology, client: Client, node: Host) -> str:
    """Return why the node's disk must not be filled, or "" if it may be."""
    if faults.state_bytes(topology, node) > faults.MAX_STATE_BYTES:
        return f"it holds more than {faults.MAX_STATE_BYTES >> 20} MiB"
    return trash_at_risk(client, node.name)


def intact_rows(log: list[list[str]]) -> set[int]:
    """The rows that a starting writer found with the right content. `log` has the words of each line."""

    def checksum(row: str) -> str:
        return hashlib.md5((f"{row}\n" * ROW_BYTES)[:ROW_BYTES].encode(), usedforsecurity=False).hexdigest()

    return {int(words[1]) for words in log if words[0] == "found" and words[2:3] == [checksum(words[1])]}


def _writer(node: str, image: str) -> Document:
    document = database(image)
    spec = document["spec"]["template"]["spec"]
    spec["containers"][0]["command"][-1] = WRITER
    spec["nodeSelector"] = {HOSTNAME: node}
    return document


def run(
    topology: Topology,
    client: Client,
    namespace: str,
    node: Host,
    image: str,
    hog: Document,
    progress: Progress,
) -> tuple[Promise, ...]:
    """Fill the node's disk. `hog` is a pod that runs HOG with an emptyDir at /data. Raises LabError."""

    def log() -> list[list[str]]:
        text = b"".join(client.logs(pb.LogsRequest(namespace=namespace, pod=POD))).decode(errors="replace")
        return [words for line in text.split("\n")[:-1] if (words := line.split())]

    def acknowledged() -> set[int]:
        return {int(words[1]) for words in log() if len(words) == 2 and words[0] == "ack" and words[1].isdigit()}

    def container() -> object:
        return client.get(Pod, POD, namespace).status.container_statuses[0].container_id

    def has_pressure() -> bool:
        return has_condition(client, node.name, "DiskPressure")

    with faults.small_disk(topology, node, DISK_HEADROOM_BYTES):
        client.apply([_writer(node.name, image)], namespace=namespace, check=True)
        if not eventually(acknowledged):
            raise LabError(f"the drill's pod did not start: steer why -n {namespace} pod/{POD}")
        writer_container_id, began = container(), CLOCK.monotonic()
        progress(f"a pod fills the disk of {node.name}, which has {DISK_HEADROOM_BYTES >> 20} MiB left")
        client.apply([hog], namespace=namespace, check=True)
        evicted = eventually(lambda: is_evicted(client.get(Pod, hog["metadata"]["name"], namespace)))
        seconds = round(CLOCK.monotonic() - began, 1)
        recovered = evicted and eventually(has_pressure) and eventually(lambda: not has_pressure())
        rows = acknowledged()
        resumed = eventually(lambda: acknowledged() - rows) and container() == writer_container_id
        rows |= acknowledged()
    restarted = eventually(lambda: container() != writer_container_id and ["ready"] in log())
    intact = len(rows & intact_rows(log())) if restarted else 0
    return (
        Promise(
            "the pod that fills the disk is evicted",
            evicted,
            f"{'' if evicted else 'not '}within {seconds} s",
            {"seconds": seconds},
        ),
        Promise(
            "the node reports the full disk and recovers",
            recovered,
            f"DiskPressure was {'' if recovered else 'not '}set and cleared",
            {},
        ),
        Promise(
            "the database keeps writing to its volume",
            resumed,
            "it was not restarted" if resumed else "it was restarted, or its writes fail",
            {},
        ),
        Promise(
            "no acknowledged row is lost",
            intact == len(rows),
            f"{intact} of {len(rows)} rows have the right checksum after a power cut",
            {"acknowledged": len(rows), "intact": intact},
        ),
    )
