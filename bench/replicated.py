"""A replicated volume and its failover copy on one disk, with the agent's own steps but without a network."""

from __future__ import annotations

import os
import resource
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from statistics import median
from typing import Final

from bench.harness import CLOCK, Figure, at_most, timed
from bench.volumes import new_volume
from steersman.clock import rfc3339
from steersman_common.volumes import failover, local
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.failover import copies, snapshots
from steersman_node.volumes.failover.protocol import Question
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.records.lineage import Stage
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.upkeep import preparation

ROUNDS: Final = 7
MEBIBYTE, PAGE = 1 << 20, 8192
DATA_MIB: Final = 100  # and ten times as much
CHANGED_PAGES: Final = 1000
MAX_GROWTH: Final = 1.5  # counts as none, because rounds vary by that much


@contextmanager
def volume_with_copy(size: str, *, is_reserved: bool = False) -> Iterator[tuple[Path, Callable[[], None]]]:
    """Provide a volume's directory, and a function that runs one round of its failover copy."""
    annotations = {failover.REPLICATED: "true"} | ({local.SIZE: local.RESERVED} if is_reserved else {})
    with new_volume(size, annotations) as volume:
        remote = _new_copy(volume)
        yield provisioned.path_of(volume), lambda: _update_copy(volume, remote)


def _new_copy(volume: PersistentVolume) -> PersistentVolume:
    """Create an empty failover copy, and return the volume as the copy's node sees it."""
    path, document = provisioned.path_of(volume), volume.to_dict()
    spec = document["spec"] | {"local": {"path": f"{path.parent}/other-node/{path.name}"}}
    remote = PersistentVolume.from_dict(document | {"spec": spec})
    copies.make_room(remote, path.parent / "other-notes", Room(lambda _: (0, 0), {}, CLOCK))
    return remote


def _update_copy(volume: PersistentVolume, remote: PersistentVolume) -> None:
    question = Question(volume.name, volume.uid)
    if record := copies.read(provisioned.path_of(remote)):
        question = Question(volume.name, volume.uid, record.copy.epoch, record.copy.number)
    found = snapshots.next_round(volume, question, lambda: Stage.NONE)
    if found is None or not found.is_new:
        return
    with layouts.BtrfsImage(provisioned.path_of(volume)).all_subvolumes() as top:
        parent = ("-p", str(top / found.parent)) if found.parent else ()
        command = ["btrfs", "--quiet", "send", *parent, str(top / str(found.offer.number))]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as sending:
            stream = sending.stdout
            assert stream is not None
            copies.receive(remote, found.offer, rfc3339(CLOCK.now()), iter(lambda: stream.read(MEBIBYTE), b""))
    confirmation = Question(volume.name, volume.uid, found.offer.epoch, found.offer.number, only_reports=True)
    snapshots.next_round(volume, confirmation, lambda: Stage.NONE)


def _cpu_s() -> float:
    """Of this process and its commands, without the kernel's own threads."""
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


def _round_cost(data_mib: int) -> tuple[float, float]:
    """Return the seconds and the CPU seconds of a round, after some pages of a large file were overwritten."""
    draw, samples = Random(0), []
    with volume_with_copy("2Gi") as (path, update_copy), (path / "data").open("wb", buffering=0) as file:
        file.writelines([os.urandom(MEBIBYTE)] * data_mib)
        os.fsync(file)
        update_copy()
        for _ in range(ROUNDS):
            for page in draw.sample(range(data_mib * MEBIBYTE // PAGE), CHANGED_PAGES):
                os.pwrite(file.fileno(), os.urandom(PAGE), page * PAGE)
            os.fsync(file)
            before = _cpu_s()
            samples.append((timed(update_copy), _cpu_s() - before))
    seconds, cpu_seconds = zip(*samples, strict=True)
    return median(seconds), median(cpu_seconds)


def disk_use() -> list[Figure]:
    """Measure after a first small file, for which Btrfs creates a whole chunk."""
    with new_volume("8Gi", {failover.REPLICATED: "true"}) as volume:
        path, remote = provisioned.path_of(volume), _new_copy(volume)
        _update_copy(volume, remote)
        image = diskimage.image_at(path)
        empty, copy = diskimage.allocated(image), copies.allocated(provisioned.path_of(remote))
        (path / "data").write_bytes(os.urandom(20 * MEBIBYTE))
        preparation.prepare(volume, path.parent / "notes", lambda _: 0)  # renews the margin
        return [
            at_most("replicated volume: disk space of an empty claim of 8 GiB", empty / MEBIBYTE, "MiB", 2048),
            at_most("  its failover copy", copy / MEBIBYTE, "MiB", 100),
            at_most("  the claim with 20 MiB of data", diskimage.allocated(image) / MEBIBYTE, "MiB", 2048),
        ]


def round_costs() -> list[Figure]:
    costs = zip(("time", "CPU time"), _round_cost(10 * DATA_MIB), _round_cost(DATA_MIB), strict=True)
    return [
        at_most(
            f"replicated volume: {name} of a round, with {10 * DATA_MIB} MiB",
            large,
            "s",
            MAX_GROWTH,
            beside=f"with {DATA_MIB} MiB",
            beside_value=small,
        )
        for name, large, small in costs
    ]
