"""The drill `full-node`: a pod fills a node's memory through a tmpfs volume, beside a pod that keeps data.

The node's cgroup gets a memory limit meanwhile, so the machine's own memory is never exhausted.
Afterwards another pod fills the node's disk (`filldisk`).
"""

from __future__ import annotations

from typing import Final

from steersman import Client
from steersman.document import Document
from steersman.types import Pod
from steersman.v1 import streams_pb2 as pb
from steersman_cli.machine.progress import Progress
from steersman_lab import faults, hosts
from steersman_lab.drill import filldisk
from steersman_lab.drill.applications import pod
from steersman_lab.drill.lostdisk import CLOCK, eventually
from steersman_lab.drill.verdict import Promise, Verdict
from steersman_lab.topology import LabError, Topology
from steersman_node.metrics.host import Host
from steersman_node.runtime.oci.cgroups import memory_limit_file

NAME: Final = "full-node"
ROWS: Final = 1000
MEMORY_HEADROOM_BYTES: Final = 512 << 20  # bytes that the node may use beyond its usage at the start
DATABASE: Final = f"seq {ROWS} >/data/rows; while sleep 1; do wc -l </data/rows; done"
HOG: Final = f"dd if=/dev/zero of=/data/$RANDOM bs=1M count={2 * MEMORY_HEADROOM_BYTES >> 20}; exec sleep 86400"


def _pod(name: str, node: str, image: str, script: str, requests: dict[str, str], medium: str = "Memory") -> Document:
    mounts, volumes = [{"name": "data", "mountPath": "/data"}], [{"name": "data", "emptyDir": {"medium": medium}}]
    container = {"image": image, "resources": {"requests": requests}, "volumeMounts": mounts}
    return pod(name, script, container=container, nodeName=node, volumes=volumes)


def run(topology: Topology, client: Client, namespace: str, image: str, progress: Progress) -> Verdict:
    nodes = [host for host in topology.hosts if host.role == "node" and hosts.state(topology, host) == "running"]
    if not nodes:
        raise LabError("the drill needs a running node: see `steer lab status`")
    node = min(
        nodes, key=lambda host: (bool(filldisk.obstacle(topology, client, host)), faults.state_bytes(topology, host))
    )

    def counts() -> list[bytes]:
        return b"".join(client.logs(pb.LogsRequest(namespace=namespace, pod="db"))).split()

    def has_pressure() -> bool:
        return filldisk.has_condition(client, node.name, "MemoryPressure")

    client.apply([_pod("db", node.name, image, DATABASE, {"memory": "32Mi"})], namespace=namespace, check=True)
    if not eventually(counts):
        raise LabError(f"the drill's pod did not start: steer why -n {namespace} pod/db")
    machine, cgroup = Host(), f"{topology.cgroup}/{node.name}"
    usage, limit_file = machine.cgroup(cgroup), memory_limit_file(cgroup, machine.version)
    if usage is None or not limit_file.exists():
        raise LabError(f"the drill needs the memory cgroup controller, and {limit_file} does not exist")
    pids_before, original_limit, began = hosts.services(topology, node), limit_file.read_text(), CLOCK.monotonic()
    fault = f"a pod fills the memory of {node.name}, which has {MEMORY_HEADROOM_BYTES >> 20} MiB left"
    progress(fault)
    try:
        limit_file.write_text(str(usage.working_set + MEMORY_HEADROOM_BYTES))
        eventually(
            lambda: (
                (pods := machine.cgroup(f"{cgroup}/pods", full=True))
                and 0 < pods.memory_limit < usage.working_set + MEMORY_HEADROOM_BYTES
            )
        )
        client.apply([_pod("hog", node.name, image, HOG, {})], namespace=namespace, check=True)
        evicted = eventually(lambda: filldisk.is_evicted(client.get(Pod, "hog", namespace)))
        seconds = round(CLOCK.monotonic() - began, 1)
        recovered = evicted and eventually(has_pressure) and eventually(lambda: not has_pressure())
    finally:
        limit_file.write_text(original_limit)
    database = client.get(Pod, "db", namespace).status
    undisturbed = database.phase == "Running" and not database.container_statuses[0].restart_count
    rows = int(counts()[-1]) if undisturbed else 0
    restarted = sorted(name for name, _ in pids_before.items() - hosts.services(topology, node).items())
    promises: tuple[Promise, ...] = (
        Promise(
            "the pod that fills the memory is evicted",
            evicted,
            f"{'' if evicted else 'not '}within {seconds} s",
            {"seconds": seconds},
        ),
        Promise("its neighbour keeps running", rows == ROWS, f"it has {rows} of {ROWS} rows", {"rows": rows}),
        Promise(
            "the agent and containerd survive",
            not restarted,
            f"restarted: {', '.join(restarted) or 'none'}",
            {"restarts": len(restarted)},
        ),
        Promise(
            "the node reports the pressure and recovers",
            recovered,
            f"MemoryPressure was {'' if recovered else 'not '}set and cleared",
            {},
        ),
    )
    client.delete("pods", "db", namespace)
    if obstacle := filldisk.obstacle(topology, client, node):
        fault += f"; its disk is not filled, because {obstacle}"
        progress(fault)
    else:
        fault += ", and another pod fills its disk"
        hog = _pod("disk-hog", node.name, image, filldisk.HOG, {}, medium="")
        promises += filldisk.run(topology, client, namespace, node, image, hog, progress)
    return Verdict(NAME, topology.name, fault, round(CLOCK.monotonic() - began, 1), False, promises)
