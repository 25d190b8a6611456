"""Disks that fill beyond their eviction thresholds, and reservations that need the space of the trash."""

from __future__ import annotations

import time

from steersman.types import Node
from steersman_common.volumes.trash import TRASHED
from tests.e2e.datahistories import classes, oldimages
from tests.e2e.datahistories.contents import EMPTY, GONE
from tests.e2e.datahistories.disks import DISK_MIB
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.model import ERASURE_S
from tests.e2e.datahistories.steps import backups, claims, hosts, volumes
from tests.e2e.raised import eventually
from tests.support.patience import PATIENCE_S

PERCENTS = (80, 84, 87, 87, 90, 93, 95, 97, 100)
TRASH_PERCENTS = (3, 12, 30)  # of a disk
RESERVED_PERCENTS = (30, 47, 47, 60)
# Each file changes the metadata, so the journal has work that needs new blocks of the image.
WRITE_FILES = (
    "cd /data; for n in $(seq {} {}); do mkdir -p new/$n && echo $n >new/$n/row && sync new/$n/row || true; done"
)
SYNCED_FILES = 100


def _create_reserved(user: History, percent: int) -> str:
    """Create a reserved claim with data, and return its key; "" if it does not fit."""
    key = claims.create(user, "reserved", classes.RESERVED, f"{DISK_MIB * percent // 100}Mi")
    claims.fill(user, key)
    if key in user.model.with_data():
        return key
    claims.remove(user, key)
    return ""


def _erase_trash(user: History, key: str) -> None:
    for copy in user.unclaimed(TRASHED):
        if copy.claim == key and copy.contents != EMPTY:
            volumes.erase_copy(user, copy, f"volume delete {copy.name} --node {copy.node}")


def wait_until_relieved(user: History) -> None:
    def is_relieved() -> bool:
        taints = [taint.key for node in user.client.list(Node) if node.ready for taint in node.spec.taints]
        return "node.kubernetes.io/disk-pressure" not in taints

    eventually(is_relieved, "no node has disk pressure", every=0.3)


@action(1.2, "full-disks")
def fill_disk_briefly(user: History) -> None:
    """A temporary file fills a disk that has trash. The user may delete a claim or make a backup meanwhile."""
    model = user.model
    hosts.make_room(user)
    large = _create_reserved(user, user.random.choice(TRASH_PERCENTS)) if user.is_calm() and user.chance(0.5) else ""
    if large:
        claims.remove(user, large)
    elif not user.unclaimed(TRASHED):
        claims.delete(user)
    if not (node := user.choose_node({copy.node for copy in user.unclaimed(TRASHED)} & user.cluster.disks.keys())):
        return
    percent = user.random.choice(PERCENTS)
    model.begin(f"a file fills the disk of {node} to {percent}%")
    user.cluster.stop(*model.seen.claims)
    user.cluster.disks[node].fill_regardless(percent / 100)
    time.sleep(ERASURE_S)
    model.judge(0, {})
    if user.chance(0.5):
        user.random.choice([backups.back_up, claims.delete])(user)
    hosts.make_room(user)
    wait_until_relieved(user)
    _erase_trash(user, large)


@action(0.8, "full-disks")
def recreate_reserved_claim(user: History) -> None:
    """A large reserved claim is deleted, and its StatefulSet creates it again. It may wait until the trash is erased."""
    model = user.model
    hosts.make_room(user)
    if not user.is_calm() or not (key := _create_reserved(user, user.random.choice(RESERVED_PERCENTS))):
        return
    manifest, node = user.claim(key), model.seen.volumes[key].node
    if user.chance(0.4):
        user.cluster.start(key)
        backups.back_up_now(user)
    claims.remove(user, key)
    claims.recreate(user, manifest)
    claims.fill(user, key, node)
    if model.contents(key) == EMPTY and any(copy.claim == key for copy in user.unclaimed(TRASHED)):
        claims.require_event(user, key, "trash", f"{key} waits, and no event names the trash")
        _erase_trash(user, key)
        claims.fill(user, key, node)
    if model.contents(key) != GONE:
        claims.remove(user, key)
    _erase_trash(user, key)


@action(0.6, "full-disks")
def reboot_while_full(user: History) -> None:
    """A volume's writes fail, and the user may reboot its node before freeing space. The synced files survive."""
    model, cluster = user.model, user.cluster
    hosts.make_room(user)
    if not user.is_calm():
        return
    kinds = [
        classes.OLD_IMAGE,
        classes.OLD_IMAGE,
        "local",
        *(kind for kind in user.kinds if kind == classes.REPLICATED),
    ]
    node = user.choose_node(cluster.disks)
    key = claims.create(user, "sparse", user.random.choice(kinds), oldimages.CLAIM_SIZE, node)
    claims.fill(user, key, node)
    if key not in model.with_data():
        return
    is_rebooted = user.chance(0.75)
    model.begin(f"a pod writes to {key} until the disk of {node} is full{', and the node is rebooted' * is_rebooted}")
    cluster.stop(*model.seen.claims)
    assert cluster.start(key, sidecar={"priorityClassName": "system-node-critical"}), "the pod does not start"
    cluster.run_script(key, WRITE_FILES.format(1, SYNCED_FILES))
    # In the background, because the node pauses the pods of an old image.
    cluster.run_script(key, f"({WRITE_FILES.format(SYNCED_FILES + 1, 4 * SYNCED_FILES)}; sync -f .) >/dev/null 2>&1 &")
    cluster.disks[node].fill_completely()
    time.sleep(ERASURE_S)
    if is_rebooted:
        user.world.power_off(node)
        cluster.disks[node].top_up()
        user.world.power_on(node)
    time.sleep(2 * ERASURE_S)  # the node tries to repair the volume
    model.begin(f"the disk of {node} has free space again")
    cluster.disks[node].make_room()
    wait_until_relieved(user)

    def synced_files() -> int:
        script = f"touch /data/new/later; cd /data/new; cat $(seq -s '/row ' {SYNCED_FILES})/row"
        return len(cluster.run_script(key, script).split())

    try:
        files = eventually(synced_files, "the pod continues by itself", PATIENCE_S / 2, every=1)
        model.require(files == SYNCED_FILES, f"{key} has {files} of {SYNCED_FILES} synced files")
    except AssertionError as error:
        model.require(False, str(error))
    model.judge(0, {})
    claims.fill(user, key)
    claims.remove(user, key)
    _erase_trash(user, key)
