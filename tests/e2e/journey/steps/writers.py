"""A new application writes files without fsync while its disk fills, or runs away beside one of the databases.

Every upload that it has stored without an error must have its bytes. Only a sparse image of 0.9.0 may lose some, and only
if the disk fills at once.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from steersman import quantity
from steersman.document import Document
from steersman.types import Node, Pod
from steersman_common.volumes.local import DEFAULT_PARENT
from steersman_common.wellknown import HOSTNAME
from steersman_lab import hosts
from steersman_lab.drill.applications import deployment
from tests.e2e.datahistories import classes, oldimages, uploads
from tests.e2e.datahistories.uploads import AT_ONCE, SLOWLY, Uploader
from tests.e2e.journey.applications import IMAGE
from tests.e2e.journey.cluster import PRESSURE_PERIOD_S
from tests.e2e.journey.excuses import BOOT_S
from tests.e2e.journey.owner import GaveUpError, Owner
from tests.e2e.journey.plan import CORDONS, HOSTS, step
from tests.e2e.journey.record import LEDGER, NOTES, UPLOADS, Kind
from tests.e2e.journey.steps import data
from tests.e2e.journey.steps.faults import expect_back
from tests.e2e.journey.steps.problems import create_namespace, delete_namespace

KINDS: Final = ("local", "directory", classes.RESERVED, classes.REPLICATED, classes.OLD_IMAGE)
RUNAWAY_ROOM_BYTES: Final = 250 << 20  # above the eviction threshold
RESUME_S: Final = 15


def _claim(name: str, kind: str, size: str) -> Document:
    claim = classes.claim(name, kind, size)
    claim["metadata"]["annotations"] = {"steersman.io/backup": "false"}  # they would fill the repository
    return claim


def _application(name: str, node: str) -> Document:
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": name}}
    return deployment(name, 1, containers=[uploads.container(IMAGE)], volumes=[volume], nodeSelector={HOSTNAME: node})


def _pod(owner: Owner, name: str) -> Pod:
    pods = [
        pod
        for pod in owner.cluster.pods(UPLOADS)
        if pod.metadata.labels["app"] == name and pod.status.phase == "Running"
    ]
    assert pods, f"{name} has no running pod"
    return pods[0]


def _expect_storing(owner: Owner, name: str, uploader: Uploader, within_s: float) -> bool:
    def is_storing() -> bool:
        uploader.address = _pod(owner, name).status.pod_ip  # an evicted pod is replaced
        return uploader.is_storing()

    return bool(owner.expect(f"{name} stores uploads", is_storing, within_s))


@contextmanager
def _installed(owner: Owner, node: str, claims: Mapping[str, tuple[str, str]]) -> Iterator[dict[str, Uploader]]:
    """Run the application once for each claim, which has a name, a kind and a size. Erase its data afterwards."""
    documents = [_claim(name, kind, size) for name, (kind, size) in claims.items()]
    create_namespace(owner, UPLOADS, *classes.storage_classes(), *documents)
    for name, (kind, _) in claims.items():
        if kind == classes.OLD_IMAGE:
            (parent := owner.cluster.disks[node].directory / "volumes").mkdir(exist_ok=True)
            oldimages.create(parent, owner.client.get("persistentvolumeclaims", name, UPLOADS))
    create_namespace(owner, UPLOADS, *(_application(name, node) for name in claims))
    topology = owner.cluster.topology
    writers = {name: Uploader(topology.namespace(topology.host(node)), "") for name in claims}
    if not all(_expect_storing(owner, name, uploader, BOOT_S) for name, uploader in writers.items()):
        raise GaveUpError
    yield writers
    delete_namespace(owner, UPLOADS)
    owner.expect(f"the volumes of {UPLOADS} are erased", lambda: _erase_trash(owner), data.SEARCH_S)


def _erase_trash(owner: Owner) -> bool:
    left = [volume for volume in data.volumes(owner) if volume["claim"].startswith(f"{UPLOADS}/")]
    for volume in left:
        if volume["status"] == "Trashed":
            owner.steer("volume", "delete", volume["name"], "--node", volume["node"], "--yes")
    return not left


def _directory(owner: Owner, node: str, name: str) -> Path:
    """A claim's directory, as its node sees it."""
    claim = owner.insist("get", lambda: owner.client.get("persistentvolumeclaims", name, UPLOADS))
    process = hosts.first_process(owner.cluster.topology, owner.cluster.topology.host(node))
    return Path(f"/proc/{process}/root{DEFAULT_PARENT}", claim["spec"]["volumeName"])


def _judge_files(owner: Owner, name: str, uploader: Uploader, directory: Path, *, may_lose: bool = False) -> None:
    losses = uploader.losses(directory)
    owner.say(f"{name}: {losses or f'all {len(uploader.stored)} uploads are intact'}; {len(uploader.errors)} errors")
    if losses and not may_lose:
        owner.harm("lost files", f"in {name}, {losses}")


@step(HOSTS, CORDONS)
def upload_while_disk_fills(owner: Owner) -> None:
    node = owner.any_node(LEDGER.name, NOTES.name)
    disk = owner.cluster.disks[node]
    way = owner.random.choice([SLOWLY, AT_ONCE])
    with _installed(owner, node, {kind: (kind, uploads.CLAIM_SIZES[kind]) for kind in KINDS}) as writers:
        directories = {kind: _directory(owner, node, kind) for kind in KINDS}
        for kind, uploader in writers.items():
            uploader.most_bytes = uploads.half_of_claim(kind)
        with owner.disrupting(Kind.FULL, node), ExitStack() as stack:
            stack.callback(disk.make_room)
            owner.say(f"the disk fills {way}")
            uploads.fill(disk, way, list(writers.values()), list(directories.values()))
        expect_back(owner, node, within_s=BOOT_S + PRESSURE_PERIOD_S)
        for kind, uploader in writers.items():
            is_old = kind == classes.OLD_IMAGE
            _expect_storing(owner, kind, uploader, 2 * BOOT_S)
            _judge_files(owner, kind, uploader, directories[kind], may_lose=is_old and way == AT_ONCE)
            if uploader.other_errors() and not is_old:
                owner.harm("wrong error", f"{kind}: {uploader.other_errors()[0]}")


def _evicted(owner: Owner, node: str) -> set[str]:
    pods = owner.insist("get", lambda: owner.cluster.pods(""))
    return {pod.name for pod in pods if pod.spec.node_name == node and pod.status.reason == "Evicted"}


@step(HOSTS, CORDONS, LEDGER.name, NOTES.name)
def runaway_writer(owner: Owner) -> None:
    """It excuses no failed request and no failed command. On installed hosts, the disk also has a member."""
    node = owner.node_of(owner.random.choice([LEDGER, NOTES]).name)
    disk, name = owner.cluster.disks[node], "runaway"
    evicted = _evicted(owner, node)
    with _installed(owner, node, {name: ("local", uploads.RUNAWAY_SIZE)}) as writers, ExitStack() as stack:
        stack.enter_context(owner.disrupting(Kind.RUNAWAY, node))
        stack.callback(disk.make_room)
        disk.take(disk.headroom()[0] - RUNAWAY_ROOM_BYTES)
        began = time.time()
        if (least_bytes := uploads.run_away(disk, writers[name])) <= 0:
            owner.harm("runaway writer", f"{node} has passed its eviction threshold by {-least_bytes >> 20} MiB")
        stored_bytes = len(writers[name].stored) * uploads.FILE_BYTES
        owner.say(f"it has stored {stored_bytes >> 20} MiB in {time.time() - began:.0f} s")
        if stored_bytes < quantity.units(uploads.RUNAWAY_SIZE):
            owner.harm("needless hold", f"{name} is held within its size")
        owner.pause(owner.random.uniform(10, 40))
        owner.steer("annotate", "namespace", UPLOADS, f"written-at={time.time()}", "--overwrite")
        if _evicted(owner, node) - evicted or owner.insist("get", lambda: owner.client.get(Node, node)).spec.taints:
            owner.harm("runaway writer", f"{node} has evicted pods, or has disk pressure")
        if owner.random.random() < 0.5:
            patch = '{"spec": {"resources": {"requests": {"storage": "1Gi"}}}}'
            owner.steer("patch", "pvc", name, "-n", UPLOADS, "-p", patch)
        else:
            disk.make_room()
        _expect_storing(owner, name, writers[name], RESUME_S)
        _judge_files(owner, name, writers[name], _directory(owner, node, name))
