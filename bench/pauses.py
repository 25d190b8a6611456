"""Measures how long the first backup and a clone of a default volume pause its pod, as the pod sees it.

The pod writes the time to its volume every 10 ms, and the pause is the longest gap. It includes the noise of a machine that
is busy with the copy. One failed liveness probe would restart the container. All files have the same random contents,
which keeps the repository small, and makes no difference to the node.
"""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from bench.backups import FILES_PER_DIRECTORY, NAMESPACE, Cluster, new_repository
from bench.harness import Figure, at_most, running_lab
from steersman_node.volumes.transfer.changes import RECENT_S

CLAIM_BYTES: Final = 8 << 30
PIECE_BYTES: Final = 1_000_000


class Contents(NamedTuple):
    """The files of a volume. The pod keeps writing to the database, if it has a size."""

    name: str
    files: int = 0
    file_bytes: int = 0
    database_bytes: int = 0
    goal_s: float | None = None


CASES: Final = (
    Contents("a quiet library of 5 GB", files=20_000, file_bytes=250_000, goal_s=1),
    Contents("120,000 small files", files=120_000, file_bytes=1000),
    Contents("a busy database file of 2 GB", database_bytes=2_000_000_000),
)


def _fill(volume: Path, contents: Contents) -> None:
    piece = Random(1).randbytes(PIECE_BYTES)
    for number in range(contents.files):
        directory = volume / f"album-{number // FILES_PER_DIRECTORY}"
        directory.mkdir(exist_ok=True)
        (directory / f"photo-{number}").write_bytes(piece[: contents.file_bytes])
    if contents.database_bytes:
        with (volume / "new").open("wb") as file:
            file.writelines([piece] * (contents.database_bytes // PIECE_BYTES))
        (volume / "new").rename(volume / "database")
    subprocess.run(["sync", "--file-system", volume], check=True)
    time.sleep(RECENT_S)


def _clone_pause_s(cluster: Cluster) -> float:
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": CLAIM_BYTES}},
        "dataSource": {"kind": "PersistentVolumeClaim", "name": "app"},
    }
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "clone"}, "spec": spec}
    with cluster.timed_writes() as waits:
        cluster.steer("apply", "-n", NAMESPACE, "-f", "-", stdin=json.dumps(claim))
        cluster.steer("wait", "pvc/clone", "-n", NAMESPACE, "--for=jsonpath={.status.phase}=Bound", "--timeout=10m")
    return max(waits)


def measure(contents: Contents) -> Iterator[Figure]:
    with new_repository() as (_, environment), running_lab(1, 1) as topology:
        cluster = Cluster(topology, CLAIM_BYTES, environment)
        _fill(cluster.volume, contents)
        backup = cluster.measure("create")
        what = f"{contents.name}: pause in the first backup"
        yield (
            at_most(what, backup.pause_s, "s", contents.goal_s)
            if contents.goal_s
            else Figure(what, backup.pause_s, "s")
        )
        yield Figure(f"{contents.name}: the whole backup", backup.seconds, "s")
        yield Figure(f"{contents.name}: peak memory of the agent", backup.agent_mb, "MB")
        yield Figure(f"{contents.name}: pause in a clone", _clone_pause_s(cluster), "s")
        pod = json.loads(cluster.steer("get", "pod/app", "-n", NAMESPACE, "-o", "json"))
        yield at_most(f"{contents.name}: restarts", pod["status"]["containerStatuses"][0]["restartCount"], "", 0)


def run() -> list[Figure]:
    return [figure for contents in CASES for figure in measure(contents)]
