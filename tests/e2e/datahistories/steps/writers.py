"""Applications write without fsync while their disk fills, and one of them runs away.

- Every upload that was stored without an error has its bytes. Only a sparse image of 0.9.0 may lose some, and only if
  the disk fills at once.
- On any other volume, a full disk is an error that the writer sees, and the error says that no space is left.
- All writers continue by themselves when the disk has room.
- A writer that outgrows its claim is held before it harms a database, a member, the trash or another pod.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from steersman import ApiError, quantity
from steersman.types import Node, Pod
from steersman_common.volumes.trash import TRASHED
from tests.e2e.datahistories import classes, database, uploads
from tests.e2e.datahistories.contents import EMPTY
from tests.e2e.datahistories.disks import Disk
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.steps import claims, databases, fulldisks, hosts, volumes
from tests.e2e.datahistories.uploads import AT_ONCE, CLAIM_SIZES, RUNAWAY_SIZE, SLOWLY, Uploader
from tests.e2e.raised import BUSYBOX, eventually
from tests.support.patience import PATIENCE_S

WRITERS = 4  # on one disk
MODEST_PAUSE_S = 3  # it is never held, so it could pass the threshold by itself
ROOM_BYTES = 220 << 20  # the claims of an action fit into this


def _holds(user: History, condition: Callable[[], object], promise: str) -> bool:
    try:
        eventually(condition, promise, PATIENCE_S / 2, every=0.5)
    except AssertionError as error:
        user.model.require(False, str(error))
        return False
    return True


def _pod(user: History, key: str) -> Pod:
    return user.client.get(Pod, *reversed(key.split("/")))


def _directory(user: History, key: str) -> Path:
    """A claim's directory, as its node sees it."""
    return user.cluster.seen_by_node(*user.model.seen.volumes[key].place)


def _start(user: History, key: str, node: str, *, is_critical: bool) -> str:
    """Start the application, and return its address. A critical pod is never evicted."""
    sidecar = {"containers": [uploads.container(BUSYBOX)]}
    if is_critical:
        sidecar["priorityClassName"] = "system-node-critical"
    assert user.cluster.start(key, node=node, sidecar=sidecar), f"no pod starts on {key}"
    return _pod(user, key).status.pod_ip


def _add_writer(user: History, kind: str, size: str, node: str, *, is_critical: bool) -> tuple[str, Uploader]:
    key = claims.create(user, f"uploads-{kind}", kind, size, node)
    user.model.begin(f"an application stores uploads in {key} on {node}")
    topology = user.cluster.lab.topology
    uploader = Uploader(topology.namespace(topology.host(node)), _start(user, key, node, is_critical=is_critical))
    claims.overwrite(user, key, {EMPTY}, stop=False)
    eventually(uploader.is_storing, "the application stores an upload")
    user.model.require(not uploader.errors, f"the disk has room, but {key} says {uploader.errors[:1]}")
    return key, uploader


def _discard(user: History, key: str) -> None:
    """Erase a claim and its data, so that the next steps have room."""
    volume = user.model.seen.volumes[key]
    user.cluster.stop(key)
    shutil.rmtree(_directory(user, key) / uploads.DIRECTORY, ignore_errors=True)
    claims.remove(user, key)
    for copy in user.unclaimed(*volumes.UNCLAIMED):
        if copy.place == volume.place:
            volumes.erase_copy(user, copy, f"volume delete {copy.name} --node {copy.node}")


def _roomy_node(user: History) -> str:
    """A node whose disk is ready for an action; "" if there is none."""
    hosts.make_room(user)
    if not user.is_calm():
        return ""
    user.cluster.stop(*user.model.seen.claims)
    return user.choose_node(node for node, disk in user.cluster.disks.items() if disk.spare()[0] > ROOM_BYTES)


def _kill_agent(user: History, node: str) -> None:
    user.model.begin(f"the agent of {node} is killed")
    user.cluster.lab.kill_process(node, "node")
    user.world.settle()


# --- a full disk ---


def _judge_files(user: History, key: str, uploader: Uploader, *, may_lose: bool = False) -> None:
    losses = uploader.losses(_directory(user, key))
    print(f"      {key}: {losses or f'all {len(uploader.stored)} uploads are intact'}; {len(uploader.errors)} errors")
    user.model.require(may_lose or not losses, f"in {key}, {losses}")


def _continues_unless_evicted(user: History, key: str, uploader: Uploader) -> bool:
    """An evicted pod is replaced, as by its controller."""
    if (pod := _pod(user, key)).status.phase == "Failed":
        uploader.address = _start(user, key, pod.spec.node_name, is_critical=False)
    return uploader.is_storing()


def _choose_kinds(user: History, way: str) -> list[str]:
    kinds = [kind for kind in CLAIM_SIZES if kind not in classes.WITH_FAILOVER or classes.REPLICATED in user.kinds]
    return user.least_tried(f"uploads, disk fills {way}", kinds, WRITERS)


@action(3, "uploads", urgent_if=lambda user: not user.has_tried("disk fills"))
def upload_while_disk_fills(user: History) -> None:
    if not (node := _roomy_node(user)):
        return
    model, disk = user.model, user.cluster.disks[node]
    (way,) = user.least_tried("disk fills", [SLOWLY, AT_ONCE])
    is_critical = user.chance(0.7)
    if user.chance(0.5):  # a replicated volume then finds little to take in advance
        disk.take(disk.spare()[0] - 3 * ROOM_BYTES)
    writers, old = {}, set()
    for kind in _choose_kinds(user, way):
        key, writers[key] = _add_writer(user, kind, CLAIM_SIZES[kind], node, is_critical=is_critical)
        writers[key].most_bytes = uploads.half_of_claim(kind)
        if kind == classes.OLD_IMAGE:
            old.add(key)

    model.begin(f"the disk of {node} fills {way}, under {'critical' if is_critical else 'ordinary'} pods")
    uploads.fill(disk, way, list(writers.values()), [_directory(user, key) for key in writers])
    if user.chance(0.3):
        _kill_agent(user, node)
    for key in sorted(writers.keys() - old):
        if is_critical:
            _holds(user, writers[key].upload, f"the writer of {key} gets an answer from the full disk")
        model.require(not writers[key].other_errors(), f"the writer of {key} gets {writers[key].other_errors()[:1]}")

    model.begin(f"the disk of {node} has free space again")
    disk.make_room()
    fulldisks.wait_until_relieved(user)
    for key, uploader in writers.items():
        continues = uploader.is_storing if is_critical else partial(_continues_unless_evicted, user, key, uploader)
        _holds(user, continues, f"the writer of {key} continues by itself")
        _judge_files(user, key, uploader, may_lose=key in old and way == AT_ONCE)
    model.judge(0, {})

    if user.chance(0.25):  # nothing is left of an image's cache
        user.cluster.stop(*writers)
        hosts.switch_off(user, node)
        hosts.switch_on(user, node)
        for key, uploader in writers.items():
            _start(user, key, node, is_critical=False)
            _judge_files(user, key, uploader, may_lose=key in old and way == AT_ONCE)
    for key in writers:
        _discard(user, key)


# --- a runaway writer ---


def _member_takes_writes(user: History) -> bool:
    manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"written-{user.model.steps}"}}
    try:
        user.client.create(manifest | {"data": {"text": "x" * (256 << 10)}}, namespace=user.namespace)
        user.client.delete("configmaps", manifest["metadata"]["name"], user.namespace)
    except ApiError as error:
        print(f"      {error}", flush=True)
        return False
    return True


def _judge_neighbours(user: History, node: str, client: database.Client, pods: Mapping[str, Pod]) -> None:
    model = user.model
    model.require(client.is_writing(), "the database has stopped")
    model.require(_member_takes_writes(user), "the member takes no writes")
    taints = [taint.key for taint in user.client.get(Node, node).spec.taints]
    model.require("node.kubernetes.io/disk-pressure" not in taints, f"{node} has disk pressure")
    for key, earlier in pods.items():
        pod = _pod(user, key)
        model.require(pod.uid == earlier.uid and pod.status.phase != "Failed", f"the pod of {key} was evicted")
    trash = {copy.place for copy in model.seen.with_data if copy.status == TRASHED}
    model.judge(0, {})
    erased = trash - {copy.place for copy in model.seen.with_data}
    model.require(not erased, f"trash was erased: {sorted(erased)}")


def _release(user: History, key: str, disk: Disk) -> None:
    (way,) = user.least_tried("runaway writer released by", ["an expansion", "room"])
    if way == "room":
        user.model.begin("the disk has free space again")
        disk.make_room()
    else:
        claims.request(user, key, disk.size - (32 << 20), writes=0)


@action(1, "runaway", urgent_if=lambda user: not user.has_tried("runaway writer released by"))
def run_away_beside_database(user: History) -> None:
    """The disk also has the member, trash, and a writer that stays within its claim."""
    if not (node := _roomy_node(user)):
        return
    model, disk = user.model, user.cluster.disks[node]
    trashed = claims.create(user, "trashed", "local", "16Mi")
    claims.fill(user, trashed, node)
    claims.remove(user, trashed)
    ledger = claims.create(user, "pg", "local", database.CLAIM_SIZE)
    model.begin(f"the member's data is on the disk of {node}")
    with user.world.member_on(disk), databases.writing(user, ledger, node, is_evictable=True) as (_, client):
        modest, modest_uploader = _add_writer(user, "local", CLAIM_SIZES["local"], node, is_critical=False)
        key, uploader = _add_writer(user, "local", RUNAWAY_SIZE, node, is_critical=False)
        pods = {each: _pod(user, each) for each in (ledger, modest, key)}

        model.begin(f"the writer of {key} runs away")
        disk.take(disk.spare()[0] - ROOM_BYTES // 2)
        with modest_uploader.running(MODEST_PAUSE_S):
            least_bytes = uploads.run_away(disk, uploader)
        if user.chance(0.4):
            _kill_agent(user, node)
            least_bytes = min(least_bytes, uploads.run_away(disk, uploader))
        print(f"      it has stored {len(uploader.stored)} uploads; the least headroom was {least_bytes >> 20} MiB")
        model.require(least_bytes > 0, f"the disk has passed its eviction threshold by {-least_bytes >> 20} MiB")
        is_outgrown = len(uploader.stored) * uploads.FILE_BYTES > quantity.units(RUNAWAY_SIZE) - claims.SHAPE_BYTES
        model.require(is_outgrown, f"{key} is held within its size")
        model.require(not uploader.errors, f"the writer of {key} is not held, and gets {uploader.errors[:1]}")
        _holds(user, modest_uploader.is_storing, f"the writer of {modest} is not held")
        _judge_neighbours(user, node, client, pods)

        _release(user, key, disk)
        _holds(user, uploader.is_storing, f"the writer of {key} continues by itself")
        _judge_files(user, key, uploader)
        _judge_files(user, modest, modest_uploader)
        disk.make_room()
        _discard(user, key)
        _discard(user, modest)
    databases.stop(user, ledger, client)
    _discard(user, ledger)
