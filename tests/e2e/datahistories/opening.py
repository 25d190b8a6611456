"""Starts the lab of a history, and takes it down."""

from __future__ import annotations

import shutil
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from random import Random

from steersman_lab.restrictions import BACKUP_DIRECTORY
from tests.e2e.datahistories.cluster import SmallDiskLab
from tests.e2e.datahistories.disks import DISK_MIB, LARGE_DISK_MIB, installed_thresholds
from tests.e2e.datahistories.history import LARGE_DISKS, History
from tests.e2e.datahistories.model import Report
from tests.e2e.labs import raised

SHARED = "shared"  # a theme: the lab has shared storage
SAMPLE_IMAGES = ("frontend:v1", "frontend:v2", "store:v1")  # every backup would save them
LAB_FLAGS = ("--offline", "--node-flag=--eviction-pressure-transition-period=1s")


@contextmanager
def new_history(
    seed: int, choose_themes: Callable[[Random], Mapping[str, float]], directory: Path, report: Report
) -> Iterator[History]:
    """An exception in the block is a fault in the report, because other histories may find other faults."""
    draw = Random(f"lab {seed}")
    themes = choose_themes(draw)
    eviction = installed_thresholds(has_images=draw.random() < 0.6)
    print(f"=== seed {seed}: {themes}, {eviction}", flush=True)
    flags = [*LAB_FLAGS, eviction.flag, *(["--shared-storage"] if themes.get(SHARED) else [])]
    with raised("j", 1, 2, directory, *flags) as lab:
        lab.steer("image", "remove", *(f"registry.lab/guestbook/{image}" for image in SAMPLE_IMAGES))
        repository = BACKUP_DIRECTORY / lab.topology.name if themes.get("schedules") else directory / "repository"
        is_large = themes.get("failover") or themes.get(LARGE_DISKS)
        cluster = SmallDiskLab(lab, eviction, LARGE_DISK_MIB if is_large else DISK_MIB)
        user = History(cluster, directory, repository, seed, themes, report)
        try:
            yield user
        except Exception:
            user.model.require(False, f"the history cannot continue: {traceback.format_exc()}")
        finally:
            for disk in user.cluster.disks.values():
                disk.destroy()
            shutil.move(repository, directory / "last-repository")
