"""Creating, filling, cloning, changing and deleting claims."""

from __future__ import annotations

import json
import re
from collections.abc import Collection
from contextlib import suppress

from steersman import quantity
from steersman.document import Document
from steersman_common.volumes.local import DEFAULT_PARENT
from steersman_common.volumes.trash import ERASING, PERIOD, TRASHED
from tests.e2e.datahistories import classes, database, oldimages
from tests.e2e.datahistories.cluster import VOLUMES
from tests.e2e.datahistories.contents import EMPTY, GONE, NO_DATA, PLAIN, SHAPES, WAITING
from tests.e2e.datahistories.copies import HAND_MADE_PREFIX, ORPHANED, Copy
from tests.e2e.datahistories.disks import DISK_MIB
from tests.e2e.datahistories.history import History, action
from tests.e2e.raised import eventually
from tests.support.patience import PATIENCE_S

# The application's claims: a disk image or a default volume, and a directory that may hold more than its size.
CLAIM_KINDS = {"db": ((classes.RESERVED, "local"), "8Mi"), "files": (("directory",), "1Mi")}
SHAPE_BYTES, SHAPE_INODES = 12 << 20, 1100  # the most that a write of any shape adds to a disk
PRESSURE_SHARE = 0.01  # of a disk: this close to its eviction threshold, the user frees space after a write
NEWER = re.compile("newer|other.?copy|other changes", re.IGNORECASE)


def named(key: str) -> str:
    return "pvc {1} -n {0}".format(*key.split("/"))


def _size(user: History, key: str) -> int:
    return quantity.units(user.claim(key)["spec"]["resources"]["requests"]["storage"])


def size_for(user: History, label: str) -> str:
    """The size of a claim that can take this data."""
    return database.CLAIM_SIZE if user.model.ledger.has_database(label) else "16Mi"


def create(user: History, prefix: str, kind: str, size: str, node: str = "") -> str:
    """Create an empty claim, and return its key. An old image needs a `node`, on which its first pod must run."""
    name = f"{prefix}-{user.model.steps}"
    if kind == classes.HAND_MADE:
        node = node or user.choose_node(filter(user.cluster.is_reachable, user.cluster.disks))
        if node:
            directory = f"{HAND_MADE_PREFIX}{user.model.steps}"
            user.cluster.disks[node].path_of(f"{DEFAULT_PARENT}/{directory}").mkdir()
            return create_by_hand(user, name, Copy(node, directory, EMPTY))
        kind = "directory"
    key = _apply(user, classes.claim(name, kind, size), EMPTY)
    if kind == classes.OLD_IMAGE:
        user.model.old_images.add(oldimages.create(user.cluster.disks[node].directory, user.claim(key)))
    return key


def create_by_hand(user: History, name: str, directory: Copy) -> str:
    """Create a PersistentVolume for a directory, and a claim that backups leave out. Returns the claim's key."""
    user.cluster.lab.apply(classes.hand_made_volume(name, *directory.place))
    claim = classes.claim(name, classes.HAND_MADE, "16Mi", volumeName=name)
    claim["metadata"]["annotations"] = {"steersman.io/backup": "false"}
    return _apply(user, claim, directory.contents)


def recreate(user: History, claim: Document) -> None:
    """Create a deleted claim again, as its StatefulSet would."""
    size = claim["spec"]["resources"]["requests"]["storage"]
    manifest = classes.claim(claim["metadata"]["name"], classes.kind_of(claim), size)
    manifest["metadata"] |= {key: claim["metadata"][key] for key in claim["metadata"].keys() & {"labels"}}
    _apply(user, manifest, EMPTY)


def _apply(user: History, claim: Document, contents: str) -> str:
    name = claim["metadata"]["name"]
    key = user.focus = f"{user.namespace}/{name}"
    user.steer(f"apply -n {user.namespace} -f {user.file(f'{name}.json', claim)}", {key: contents})
    return key


def _newer_copies(user: History, key: str) -> list[Copy]:
    """The copies on other nodes that pods wrote to after they had the same data as the claim."""
    model, volume = user.model, user.model.seen.volumes.get(key)
    return [
        copy
        for copy in model.seen.with_data
        if volume and copy.node != volume.node and copy.contents != volume.contents
        if model.origin(copy.contents) == model.origin(volume.contents)
        if not model.descends(volume.contents, copy.contents)
    ]


def _is_bound(user: History, key: str) -> bool:
    return user.claim(key)["status"]["phase"] == "Bound"


def _warnings(user: History, key: str) -> list[str]:
    """The messages of a claim's Warning events, and of its volume's."""
    uid = user.claim(key)["metadata"]["uid"]
    events = user.client.list("events", "", fields="type=Warning")
    return [each["message"] for each in events if uid in str(each["involvedObject"])]


def _warns_of_newer_data(user: History, key: str) -> bool:
    return bool(NEWER.search(f"{user.claim(key)['status'].get('conditions')} {_warnings(user, key)}"))


def require_warning(user: History, key: str, newer: Copy) -> None:
    with suppress(AssertionError):
        eventually(lambda: _warns_of_newer_data(user, key), "a warning", PATIENCE_S / 4, every=0.5)
    user.model.require(_warns_of_newer_data(user, key), f"{key} has an old copy, and no warning of {newer}")


def require_event(user: History, key: str, word: str, fault: str) -> None:
    """Require a word in an event of a claim, or of its pod."""
    namespace, name = key.split("/")

    def is_said() -> bool:
        events = user.client.list("events", namespace, fields=f"involvedObject.name={name}")
        return any(word in event["message"] for event in events)

    with suppress(AssertionError):
        eventually(is_said, "an event", PATIENCE_S / 10, every=0.5)
    user.model.require(is_said(), fault)


def must_start(user: History, key: str) -> bool:
    """Whether nothing gives a claim's pod a reason to wait."""
    model, volume = user.model, user.model.seen.volumes.get(key)
    if (
        model.contents(key) in (GONE, WAITING)
        or key in model.seen.held | model.seen.unaccepted
        or not user.is_reachable(key)
    ):
        return False
    if volume and any(c.directory == volume.directory and c.is_moving for c in model.seen.copies):
        return False
    if volume and any(c.place == volume.place and c.status == TRASHED for c in model.seen.copies):
        return False
    if key in user.outdated or user.is_outdated(key):
        return False
    if model.contents(key) != EMPTY:
        return True
    reserved_bytes = _size(user, key) if classes.kind_of(user.claim(key)) == classes.RESERVED else 0
    return user.is_calm() and all(
        disk.spare()[0] > reserved_bytes + SHAPE_BYTES for disk in user.cluster.disks.values()
    )


def fill(user: History, key: str, node: str = "") -> None:
    """Start a pod on a claim, and write new bytes if it starts. It may start only on the claim's data."""
    model, volume = user.model, user.model.seen.volumes.get(key)
    if model.contents(key) == GONE:
        return
    # After a snapshot was restored, a claim without a volume may find the one that it got later.
    own_directory = f"pvc-{user.claim(key)['metadata']['uid']}"
    expected = model.allowed[key] | {
        c.contents for c in model.seen.copies if c.directory == own_directory and not volume
    }
    is_shared = volume and volume.storage_class == classes.SHARED
    node = user.random.choice([*filter(user.cluster.is_on, user.cluster.disks)]) if is_shared else node
    model.begin(f"start a pod on {key}{f' on {node}' * bool(node)}")
    is_due = must_start(user, key)
    has_started = user.cluster.start(key, may_wait=not is_due, node=node)
    _require_warning_if_outdated(user, key)
    if has_started:
        model.require(key not in model.seen.unaccepted, "the pod starts on a live copy that nobody has accepted")
        overwrite(user, key, expected, stop=user.chance(0.8))
        return
    model.require(not is_due or user.is_outdated(key), f"the pod does not start: {_warnings(user, key)[-2:]}")
    user.cluster.stop(key)
    model.judge(1, {}, {key: expected}, writer=key)
    if user.is_outdated(key):
        user.steer("why pvc/{1} -n {0}".format(*key.split("/")))


def _require_warning_if_outdated(user: History, key: str) -> None:
    """After a snapshot has given a claim an old copy, the claim says that a running node has newer data."""
    latest = user.outdated.pop(key, "")
    for copy in _newer_copies(user, key):
        if copy.contents == latest and user.cluster.is_reachable(copy.node) and user.is_reachable(key):
            require_warning(user, key, copy)


def overwrite(user: History, key: str, expected: Collection[str], *, stop: bool) -> str:
    """Write new bytes through a claim's running pod, and return their label."""
    model, volume = user.model, user.cluster.look().volumes[key]
    disk = user.cluster.disks.get(volume.node)
    is_block = classes.kind_of(user.claim(key)) == "block"
    is_small = volume.is_image and _size(user, key) < 8 << 20
    is_plain = (
        is_block or is_small or (disk and (disk.headroom()[0] < SHAPE_BYTES or disk.headroom()[1] < SHAPE_INODES))
    )
    label = f"rows-{model.steps:03}-{PLAIN if is_plain else user.random.choice([*SHAPES])}"
    print(f"      writes {label}", flush=True)
    long_path = user.chance(0.1) and classes.REPLICATED not in user.kinds  # it stops a failover copy, as documented
    found = user.cluster.replace_contents(key, label, long_path=long_path)
    model.require(found in expected, f"the pod found {found} instead of {' or '.join(sorted(expected))}")
    if found not in NO_DATA:
        model.ancestry.parents[label] = found
    if is_block:
        user.block_labels.add(label)
    if stop:
        user.cluster.stop(key)
    model.give_up([volume._replace(contents=found)])
    model.judge(0, {key: label}, writer=key)
    if disk and min(disk.headroom(PRESSURE_SHARE)) < 0:
        disk.make_room()
        model.judge(0, {})
    return label


def _is_saved(user: History) -> bool:
    """Whether the last step's claim has nothing to lose, because a backup has its data."""
    return user.model.contents(user.focus) in user.repository.stored and user.is_reachable(user.focus)


@action(2, urgent_if=_is_saved)
def write(user: History) -> None:
    fill(user, user.choose(user.model.seen.claims))


@action(urgent_if=lambda user: not user.model.with_data())
def reinstall(user: History) -> None:
    user.cluster.lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": user.namespace}})
    for name, (kinds, size) in CLAIM_KINDS.items():
        if user.model.contents(key := f"{user.namespace}/{name}") == GONE:
            is_first = key not in user.model.previous
            _apply(user, classes.claim(name, user.random.choice(kinds), size), EMPTY)
            if is_first or user.chance(0.5):
                fill(user, key)


@action(1.5, "classes")
def add_claim(user: History) -> None:
    kind = user.random.choice(user.kinds)
    fill(user, create(user, kind, kind, "16Mi"))


@action(1, "old-images", urgent_if=lambda user: not any(v.is_old_image for v in user.model.seen.volumes.values()))
def add_old_image(user: History) -> None:
    """The other actions then back it up, clone it, move it and delete it."""
    if user.is_calm():
        node = user.choose_node(user.cluster.disks)
        fill(user, create(user, classes.OLD_IMAGE, classes.OLD_IMAGE, oldimages.CLAIM_SIZE, node), node)


def clone_as(user: History, source: str, kind: str, size: int) -> None:
    """The clone is made for its first pod. It is deleted if that pod does not start, so that it cannot appear later."""
    model, (namespace, name) = user.model, source.split("/")
    key, contents = f"{namespace}/clone-{model.steps}", model.contents(source)
    is_calm = user.is_calm() and must_start(user, source)
    reference = {"kind": "PersistentVolumeClaim", "name": name}
    model.begin(f"clone {source} as {key}, of the kind {kind}")
    user.client.create(classes.claim(key.partition("/")[2], kind, str(size), dataSource=reference), namespace=namespace)
    has_started = user.cluster.start(key, may_wait=True)
    model.require(not (has_started and source in model.seen.unaccepted), "the clone lacks the hold of its source")
    if not has_started and is_calm:
        with suppress(AssertionError):
            eventually(lambda: _is_bound(user, key) or _warnings(user, key), "a result", PATIENCE_S / 4)
        model.require(_is_bound(user, key) or _warnings(user, key), "the clone is Pending, and no event says why")
        if _is_bound(user, key):
            has_started = user.cluster.start(key)
            model.require(has_started, "the clone is Bound, but no pod can use it")
    user.cluster.stop(key)
    model.judge(0 if has_started else 1, {key: contents})
    if has_started and kind == classes.SHARED:
        fill(user, key)
    if not has_started or user.chance(0.7):
        remove(user, key)
    if model.previous.get(key) == WAITING and model.contents(key) == GONE:
        del model.previous[key]  # an undo would bring back the request, and the clone would appear later after all


@action(0.7, urgent_if=lambda user: any(disk.is_crowded for disk in user.cluster.disks.values()))
def clone(user: History) -> None:
    if source := user.choose(user.model.with_data()):
        clone_as(user, source, classes.kind_of(user.claim(source)), _size(user, source))


@action(1.5, "classes")
def clone_into_class(user: History) -> None:
    if source := user.choose(user.model.with_data()):
        size = max(_size(user, source), quantity.units(size_for(user, user.model.contents(source))))
        clone_as(user, source, user.random.choice([kind for kind in user.kinds if kind != classes.HAND_MADE]), size)


def request(user: History, key: str, size: int, writes: int = 2) -> int:
    patch = json.dumps({"spec": {"resources": {"requests": {"storage": str(size)}}}})
    return user.steer(f"patch {named(key)} -p '{patch}'", writes=writes).status


@action(0.5)
def resize(user: History) -> None:
    if key := user.choose(user.model.with_data()):
        request(user, key, _size(user, key) + (2 << 20))


@action(0.7, "classes")
def resize_impossibly(user: History) -> None:
    """The volume stays usable. The user then lowers the request, or else erases the claim."""
    model = user.model
    if not (key := user.choose(key for key in model.with_data() if must_start(user, key))):
        return
    present = _size(user, key)
    sizes = [present // 2, 100 << 40]  # ext4 has no files of 100 TiB
    if model.seen.volumes[key].storage_class == classes.RESERVED:
        sizes += [2 * DISK_MIB << 20] * 2
    request(user, key, size := user.random.choice(sizes))
    fill(user, key)
    if _size(user, key) == size and user.chance(0.7):
        request(user, key, present + (2 << 20))
        fill(user, key)
    if _size(user, key) == size:
        volume = model.seen.volumes[key]
        remove(user, key)
        model.give_up([volume])
        user.steer(f"volume delete {volume.name} --yes")


def remove(user: History, key: str) -> None:
    user.cluster.stop(key)
    user.steer(f"delete {named(key)}", {key: GONE})


@action(1.5)
def delete(user: History) -> None:
    if key := user.choose(user.model.seen.claims):
        user.cluster.stop(key)
        user.steer(f"delete {named(key)}", {key: GONE}, writes=2)


@action(0.3)
def expire(user: History) -> None:
    """Delete a claim whose time in the trash is short."""
    if not (key := user.choose(user.model.with_data())):
        return
    volume = user.model.seen.volumes[key]
    if user.client.get(VOLUMES, volume.name)["spec"]["persistentVolumeReclaimPolicy"] == "Retain":
        return
    user.cluster.stop(key)
    user.steer(f"annotate pv {volume.name} {PERIOD}=1s --overwrite")
    user.model.give_up([volume])
    user.steer(f"delete {named(key)}", {key: GONE})
    eventually(
        lambda: all(
            copy[:2] != volume[:2] or copy.status in (ERASING, ORPHANED) for copy in user.cluster.look().copies
        ),
        "the volume expires",
        every=0.5,
    )
    user.model.judge(0, {})


@action(0.5)
def replace(user: History) -> None:
    """The exported claim names its volume, so the user expects the same data."""
    if key := user.choose(user.model.with_data()):
        user.cluster.stop(key)
        command = f"replace --force -f {user.file('exported.json', user.claim(key))}"
        contents, is_reachable = user.model.contents(key), user.is_reachable(key)
        if user.steer(command, {key: contents}, {key: [GONE]}, writes=5).status >= 0 and is_reachable:
            user.model.require(user.model.contents(key) == contents, "the claim did not come back with its data")


@action()
def undo(user: History) -> None:
    """Undo a claim's deletion, or whatever else last changed it. That change may include other claims."""
    if user.chance(0.5):
        delete(user)
    model = user.model
    previous, key = dict(model.previous), user.choose(model.previous)
    user.cluster.stop(*model.seen.claims)
    wants = {key: previous[key]} if model.contents(key) == GONE and previous[key] not in NO_DATA else {}
    command = f"undo {named(key)} --yes"
    if command in user.interrupted:  # it finishes that undo, which may be the one that deleted the claim
        wants = {}
    may = {other: {GONE, WAITING, contents} for other, contents in previous.items() if other not in wants}
    trash = [copy for copy in model.seen.copies if (copy.status, copy.claim) == (TRASHED, key)]
    trashed = {copy.contents for copy in trash if user.cluster.is_reachable(copy.node)}
    result = user.steer(command, wants, may, writes=3)
    if result.status > 0 and wants.get(key) in trashed:
        model.require(model.contents(key) != WAITING, "the claim waits for data that is in the trash")
