"""The faults that the monitoring must report. Each is a context that causes it, yields its object, and repairs it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial

from steersman_lab import faults
from tests.e2e.monitored import applications
from tests.e2e.monitored.applications import BLOG, SHOP
from tests.e2e.monitored.cluster import Monitored
from tests.e2e.raised import eventually

SMALL_DISK_BYTES = 1 << 30  # free space, with which the node's disk is far from any threshold
WORKLOAD_SYMPTOMS = ("KubeDeploymentReplicasMismatch", "KubePodNotReady", "SteersmanObjectUnhealthy")


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault and its alert.

    Attributes:
        cause: yields the start of the alert's label `object`.
        within_s: the time to the alert that the manual states.
        symptoms: the other alerts that may be pending or firing.
        survivors: for a fault that stops the API, the number of members that still run.
        prepare: surrounds the test. The cluster is healthy again before the fault begins.
    """

    name: str
    cause: Callable[[Monitored], AbstractContextManager[str]]
    alert: str
    within_s: int
    symptoms: tuple[str, ...] = ()
    survivors: int | None = None
    prepare: Callable[[Monitored], AbstractContextManager[object]] = lambda _: ExitStack()


def _powered_off(cluster: Monitored, *names: str) -> AbstractContextManager[None]:
    topology = cluster.lab.topology
    return faults.powered_off(topology, *map(topology.host, names))


@contextmanager
def dead_node(cluster: Monitored) -> Iterator[str]:
    with _powered_off(cluster, cluster.spare_node):
        yield f"node/{cluster.spare_node}"


@contextmanager
def dead_member(cluster: Monitored) -> Iterator[str]:
    leader = cluster.lab.leader()
    with _powered_off(cluster, leader):
        yield f"member/{leader}"


@contextmanager
def lost_quorum(cluster: Monitored) -> Iterator[str]:
    """The survivor is a follower, which last heard of a leader."""
    leader = cluster.lab.leader()
    follower = next(member for member in cluster.lab.members if member != leader)
    with _powered_off(cluster, leader, follower):
        yield "cluster"


@contextmanager
def dead_control_plane(cluster: Monitored) -> Iterator[str]:
    with _powered_off(cluster, *cluster.lab.members):
        yield "cluster"


@contextmanager
def broken_deployment(cluster: Monitored, script: str) -> Iterator[str]:
    """It has more pods than may have an alert."""
    cluster.lab.apply(applications.workload("broken", 5, script), namespace=BLOG)
    try:
        yield "pod/broken-"
    finally:
        cluster.lab.steer("delete", "-n", BLOG, "deployment/broken")


@contextmanager
def full_claim(cluster: Monitored) -> Iterator[str]:
    cluster.lab.in_pod(BLOG, "db-0", "dd if=/dev/zero of=/data/filler bs=64k count=1024 conv=fsync || true")
    try:
        yield "pvc/data-db-0"
    finally:
        cluster.lab.in_pod(BLOG, "db-0", "rm /data/filler")


@contextmanager
def small_disk(cluster: Monitored) -> Iterator[None]:
    """Moving the node's data restarts it twice, faster than Prometheus notices."""
    topology = cluster.lab.topology
    with faults.small_disk(topology, topology.host(cluster.spare_node), SMALL_DISK_BYTES):
        _wait_for_restart(cluster)
        yield
    _wait_for_restart(cluster)


def _wait_for_restart(cluster: Monitored) -> None:
    eventually(lambda: cluster.traffic.failed_share(10) > 0, "the client notices the restart", every=1)
    eventually(lambda: cluster.traffic.failed_share(10) == 0, "the node serves requests again", every=1)


@contextmanager
def full_disk(cluster: Monitored) -> Iterator[str]:
    topology = cluster.lab.topology
    state = topology.host_directory(topology.host(cluster.spare_node)) / "state"
    assert state.is_mount(), "only the small disk may be filled"
    with faults.filled(state):
        yield f"node/{cluster.spare_node}"


@contextmanager
def broken_route(cluster: Monitored, mode: str) -> Iterator[str]:
    """The servers stay ready. The Ingress of the same name in the other namespace keeps working."""
    pods = cluster.lab.ready_pods(SHOP, "app=web")
    try:
        for pod in pods:
            cluster.lab.in_pod(SHOP, pod.name, f"echo {mode} >/tmp/mode")
        yield "ingress/web"
    finally:
        for pod in pods:
            cluster.lab.in_pod(SHOP, pod.name, "rm -f /tmp/mode")


@contextmanager
def failed_backup(cluster: Monitored) -> Iterator[str]:
    """The repository is gone, as if its disk were not mounted."""
    lab, hidden = cluster.lab, cluster.repository.with_suffix(".hidden")
    cluster.repository.rename(hidden)
    try:
        assert lab.run("backup", "schedule", "run").returncode == 1
        yield "backups"
    finally:
        hidden.rename(cluster.repository)
    eventually(lambda: lab.steer("backup", "schedule", "run"), "a backup succeeds", every=5)


SAMPLE = (
    Fault("dead node", dead_node, "KubeNodeNotReady", 90, ("SteersmanRouteFailing",)),
    Fault("lost quorum", lost_quorum, "SteersmanNoLeader", 90, survivors=1),
)
# The faults that cause elections are far apart, because four elections in 15 minutes have an alert of their own.
ALL = (
    *SAMPLE,
    Fault("crash loop", partial(broken_deployment, script="exit 1"), "KubePodCrashLooping", 420, WORKLOAD_SYMPTOMS),
    Fault(
        "OOM kill",
        partial(broken_deployment, script="sleep 5; exec tail /dev/zero"),
        "ContainerOOMKilled",
        120,
        WORKLOAD_SYMPTOMS,
    ),
    Fault("full claim", full_claim, "KubePersistentVolumeFillingUp", 150),
    Fault("failing route", partial(broken_route, mode="fail"), "SteersmanRouteFailing", 240),
    Fault("hanging route", partial(broken_route, mode="hang"), "SteersmanRouteFailing", 240),
    Fault("dead member", dead_member, "SteersmanMemberDown", 90),
    Fault(
        "full disk",
        full_disk,
        "SteersmanNodeDiskFillingUp",
        120,
        ("KubeNodePressure", "SteersmanRouteFailing", "SteersmanObjectUnhealthy"),  # the database there cannot write
        prepare=small_disk,
    ),
    Fault("failed backup", failed_backup, "SteersmanScheduledBackupFailing", 660),
    Fault("dead control plane", dead_control_plane, "SteersmanNoLeader", 90, survivors=0),
)
