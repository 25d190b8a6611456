"""Creating, filling, cloning, changing and deleting claims."""

from __future__ import annotations

import json

from steersman import quantity
from steersman.document import Document
from steersman_common.trash import ERASING, PERIOD, TRASHED
from tests.e2e.datahistories.cluster import ORPHANED, VOLUMES
from tests.e2e.datahistories.contents import EMPTY, GONE, NO_DATA, PLAIN, SHAPES, WAITING
from tests.e2e.datahistories.history import History, action
from tests.e2e.raised import eventually

# The application's claims: a disk image, and a directory that may hold more than its size.
CLASSES = {"db": ("local", "8Mi"), "files": ("local-path", "1Mi")}


def named(key: str) -> str:
    return "pvc {1} -n {0}".format(*key.split("/"))


def _manifest(name: str, storage_class: str, size: str, **spec: object) -> Document:
    spec |= {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": size}},
        "storageClassName": storage_class,
    }
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


def _size(user: History, key: str) -> int:
    return quantity.units(user.claim(key)["spec"]["resources"]["requests"]["storage"])


def fill(user: History, key: str) -> None:
    """Start a pod on a claim, and write new bytes if it starts. It may start only on the claim's data."""
    model, volume = user.model, user.model.seen.volumes.get(key)
    if model.contents(key) == GONE:
        return
    is_moving = any(copy.is_moving and copy.directory == volume.directory for copy in model.seen.copies if volume)
    must_start = model.contents(key) != WAITING and user.is_reachable(key) and key not in model.seen.held
    must_start &= not is_moving and (model.contents(key) != EMPTY or user.is_calm())
    # After a snapshot was restored, a claim without a volume may find the one that it got later.
    own_directory = f"pvc-{user.claim(key)['metadata']['uid']}"
    expected = model.allowed[key] | {
        c.contents for c in model.seen.copies if c.directory == own_directory and not volume
    }
    model.begin(f"start a pod on {key}")
    if not user.cluster.start(key, may_wait=not must_start):
        model.require(not must_start, "the pod does not start")
        user.cluster.stop(key)
        model.judge(1, {}, {key: expected}, writer=key)
        return
    shape = user.random.choice([*SHAPES]) if _fits_any_shape(user, key) else PLAIN
    label = f"rows-{model.steps:03}-{shape}"
    print(f"      writes {label}", flush=True)
    found = user.cluster.replace_contents(key, label, long_path=user.chance(0.1))
    model.require(found in expected, f"the pod found {found} instead of {' or '.join(sorted(expected))}")
    model.parents[label] = found
    if user.chance(0.8):
        user.cluster.stop(key)
    written = user.cluster.look().volumes[key]
    model.give_up([written._replace(contents=found)])
    model.judge(0, {key: label}, writer=key)
    if (disk := user.cluster.disks[written.node]).is_low:
        disk.make_room()
        model.judge(0, {})


def _fits_any_shape(user: History, key: str) -> bool:
    volume = user.cluster.look().volumes[key]
    is_image = (user.cluster.disks[volume.node].directory / f"{volume.directory}.img").exists()
    return not is_image or _size(user, key) >= 8 << 20


def _is_saved(user: History) -> bool:
    """Whether the last step's claim has nothing to lose, because a backup has its data."""
    return user.model.contents(user.focus) in user.repository.stored and user.is_reachable(user.focus)


@action(2, urgent_if=_is_saved)
def write(user: History) -> None:
    fill(user, user.choose(user.model.seen.claims))


@action(urgent_if=lambda user: not user.model.with_data())
def reinstall(user: History) -> None:
    user.cluster.lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": user.namespace}})
    for name, (storage_class, size) in CLASSES.items():
        if user.model.contents(key := f"{user.namespace}/{name}") == GONE:
            manifest = user.file(f"{name}.json", _manifest(name, storage_class, size))
            is_first = key not in user.model.previous
            user.steer(f"apply -n {user.namespace} -f {manifest}", {key: EMPTY})
            if is_first or user.chance(0.5):
                fill(user, key)


@action(0.7, urgent_if=lambda user: any(disk.is_crowded for disk in user.cluster.disks.values()))
def clone(user: History) -> None:
    """The clone is made for its first pod. It is deleted if that pod does not start, so that it cannot appear later."""
    if not (source := user.choose(user.model.with_data())):
        return
    model, (namespace, name) = user.model, source.split("/")
    key, contents, spec = f"{namespace}/clone-{model.steps}", model.contents(source), user.claim(source)["spec"]
    reference = {"kind": "PersistentVolumeClaim", "name": name}
    manifest = _manifest(
        key.partition("/")[2], spec["storageClassName"], str(_size(user, source)), dataSource=reference
    )
    model.begin(f"clone {source} as {key}")
    user.client.create(manifest, namespace=namespace)
    has_started = user.cluster.start(key, may_wait=True)
    user.cluster.stop(key)
    model.judge(0 if has_started else 1, {key: contents})
    if not has_started or user.chance(0.7):
        user.steer(f"delete {named(key)}", {key: GONE})


@action(0.5)
def resize(user: History) -> None:
    if key := user.choose(user.model.with_data()):
        patch = json.dumps({"spec": {"resources": {"requests": {"storage": str(_size(user, key) + (2 << 20))}}}})
        user.steer(f"patch {named(key)} -p '{patch}'", writes=2)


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
    may = {other: {GONE, WAITING, contents} for other, contents in previous.items() if other not in wants}
    trash = [copy for copy in model.seen.copies if (copy.status, copy.claim) == (TRASHED, key)]
    trashed = {copy.contents for copy in trash if user.cluster.is_reachable(copy.node)}
    result = user.steer(f"undo {named(key)} --yes", wants, may, writes=3)
    if result.status > 0 and wants.get(key) in trashed:
        model.require(model.contents(key) != WAITING, "the claim waits for data that is in the trash")
