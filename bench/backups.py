"""Compares backups and a restore of a `local` volume with plain restic on the same files, at two sizes.

CPU time is that of `steer`, the member and the agent, with every program that they start. It includes their idle work.
Both repositories are directories with the same key, so each start of restic costs the same. The files are random.
The pause is the longest time between two writes of the pod, which writes the time to its volume every 10 ms.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Final, NamedTuple
from unittest.mock import Mock

from bench.harness import CLOCK, STEER, Figure, at_most, client_environment, on_host, rss_mb, running_lab, tree_cpu_s
from steersman_lab import hosts
from steersman_lab.drill.applications import BUSYBOX
from steersman_lab.topology import Topology
from steersman_node.volumes.transfer.changes import RECENT_S
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.verifying import ledger, rotation, turns
from tests.support.restic import served

FILE_COUNTS: Final = (2000, 20_000)
FILE_BYTES: Final = 250_000
FILES_PER_DIRECTORY: Final = 200
POLL_S: Final = 0.01
NODE: Final = "node-1"
NAMESPACE: Final = "photos"
# If the volume has a file `database`, each round also changes two of its pages.
APPLICATION: Final = """
cd /data
while sleep 0.01; do
  read now _ </proc/uptime; echo $now >>heartbeat
  [ -e database ] && for page in 0 $RANDOM; do echo $now | dd of=database bs=4096 seek=$page conv=notrunc 2>/dev/null; done
done
"""
FIRST, UNCHANGED, CHANGED, RESTORE = "first backup", "unchanged volume", "1 % changed", "restore"


class Cost(NamedTuple):
    """What one command took. Plain restic has only the first two."""

    cpu_s: float
    seconds: float
    sent_mb: float = 0
    pause_s: float = 0
    steer_mb: float = 0
    agent_mb: float = 0


def _write_files(root: Path, numbers: range, seed: int) -> None:
    draw = Random(seed)
    for number in numbers:
        directory = root / f"album-{number // FILES_PER_DIRECTORY}"
        directory.mkdir(parents=True, exist_ok=True)
        (directory / f"photo-{number}").write_bytes(draw.randbytes(FILE_BYTES))
    subprocess.run(["sync", "--file-system", root], check=True)
    time.sleep(RECENT_S)


def _change_files(root: Path, count: int) -> None:
    """Rewrite one file in 200, and add as many."""
    _write_files(root, range(0, count, 200), seed=2)
    _write_files(root, range(count, count + count // 200), seed=3)


def _measure(command: Sequence[str | Path], environment: dict[str, str]) -> Cost:
    """Run a command. Its CPU time includes that of its children, and its peak memory does not."""
    begun, peak_mb = CLOCK.monotonic(), 0.0
    with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as process:
        while not (result := os.wait4(process.pid, os.WNOHANG))[0]:
            with suppress(OSError, IndexError):  # it has just ended
                peak_mb = rss_mb(process.pid, peak=True)
            time.sleep(10 * POLL_S)
    _, status, usage = result
    if status:
        raise RuntimeError(f"{command} failed")
    return Cost(usage.ru_utime + usage.ru_stime, CLOCK.monotonic() - begun, steer_mb=peak_mb)


def _plain_restic(count: int, directory: Path, environment: dict[str, str]) -> dict[str, Cost]:
    shutil.copytree(environment["RESTIC_REPOSITORY"], directory / "repository")
    restic = ["restic", "--quiet", f"--repo={directory}/repository", f"--cache-dir={directory}/cache"]
    files = directory / "files"
    _write_files(files, range(count), seed=1)
    costs = {step: _measure([*restic, "backup", files], environment) for step in (FIRST, UNCHANGED)}
    _change_files(files, count)
    costs[CHANGED] = _measure([*restic, "backup", files], environment)
    shutil.rmtree(files)
    costs[RESTORE] = _measure([*restic, "restore", "latest", "--target", files], environment)
    shutil.rmtree(directory)
    return costs


class Cluster:
    """A lab with one pod, whose volume is at `volume`."""

    def __init__(self, topology: Topology, size: int, environment: dict[str, str]) -> None:
        self._topology = topology
        self._environment = client_environment(topology) | environment
        self._agent = hosts.services(topology, topology.host(NODE))["node"]
        self._member = hosts.services(topology, topology.controls[0])["control"]
        for image in json.loads(self.steer("image", "list", "-o", "json"))["images"]:
            if "busybox" not in image["name"]:  # every backup reads all images
                self.steer("image", "remove", f"{image['name']}:{image['tag']}")
        self._start_pod(size)
        (stored,) = json.loads(self.steer("get", "persistentvolumes", "-o", "json"))["items"]
        self.volume = Path(f"/proc/{self._agent}/root{stored['spec']['local']['path']}")

    def steer(self, *arguments: str, stdin: str = "") -> str:
        return subprocess.check_output([STEER, *arguments], input=stdin, env=self._environment, text=True)

    def _start_pod(self, size: int) -> None:
        container = {
            "name": "app",
            "image": BUSYBOX,
            "command": ["sh", "-c", APPLICATION],
            "livenessProbe": {"exec": {"command": ["true"]}, "periodSeconds": 1, "failureThreshold": 1},
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }
        specs = {
            "PersistentVolumeClaim": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}},
            "Pod": {
                "terminationGracePeriodSeconds": 1,
                "containers": [container],
                "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "app"}}],
            },
        }
        self.steer("create", "namespace", NAMESPACE)
        for kind, spec in specs.items():
            document = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "app"}, "spec": spec}
            self.steer("apply", "-n", NAMESPACE, "-f", "-", stdin=json.dumps(document))
        self.steer("wait", "pod/app", "-n", NAMESPACE, "--for=condition=Ready", "--timeout=5m")

    def _sent_mb(self) -> float:
        return int(on_host(self._topology, NODE, "grep eth0: /proc/net/dev").split()[9]) / 1e6

    def _servers_cpu_s(self) -> float:
        return tree_cpu_s(self._agent) + tree_cpu_s(self._member)

    @contextmanager
    def timed_writes(self) -> Iterator[list[float]]:
        """Yield a list that gets the seconds between the pod's writes when the block ends."""
        heartbeat, waits = self.volume / "heartbeat", list[float]()
        earlier = len(heartbeat.read_text().split())
        yield waits
        time.sleep(10 * POLL_S)
        times = map(float, heartbeat.read_text().split()[max(0, earlier - 1) :])
        waits += [after - before for before, after in pairwise(times)]

    def measure(self, *arguments: str) -> Cost:
        Path(f"/proc/{self._agent}/clear_refs").write_text("5")  # resets the peak memory
        sent_mb = self._sent_mb()
        cpu_s = self._servers_cpu_s()
        with self.timed_writes() as waits:
            cost = _measure([STEER, "backup", *arguments], self._environment)
        return cost._replace(
            cpu_s=cost.cpu_s + self._servers_cpu_s() - cpu_s,
            sent_mb=self._sent_mb() - sent_mb,
            pause_s=max(waits),
            agent_mb=rss_mb(self._agent, peak=True),
        )


def _packs(repository: Path) -> dict[str, int]:
    return {pack.name: pack.stat().st_size for pack in repository.glob("data/*/*")}


def _daily_download(directory: Path, old_packs: dict[str, int]) -> Figure:
    """Verify the last backup as a schedule does, which has read `old_packs` yesterday.

    Each day has other pack files, so a twentieth is only the average.
    """
    repository = directory / "repository"
    expected = sum(_packs(repository).values()) - sum(old_packs.values()) * (1 - 1 / turns.TURNS)
    for pack in list(repository.glob("data/*/*")):  # the layout of restic's REST protocol
        pack.rename(repository / "data" / pack.name)
    now = CLOCK.now()
    read_turns = dict.fromkeys(range(1, turns.TURNS + 1), now - turns.DAY)
    downloads = Counter[str]()
    with served(repository, downloads) as url:
        restic = Restic(url, directory / "password", (f"--cache-dir={directory}/cache",), records=directory / "runs")
        ledger.save(restic, ledger.Ledger(turns=read_turns, packs={pack[: rotation.ID_LENGTH] for pack in old_packs}))
        if problems := rotation.verify(restic, "latest", now, now + turns.DAY, Mock()).problems:
            raise RuntimeError(f"the backup is damaged: {problems}")
    return Figure("a daily run downloads", downloads.total() / 1e6, "MB", "new data and a twentieth", expected / 1e6)


@contextmanager
def new_repository() -> Iterator[tuple[Path, dict[str, str]]]:
    """Yield a temporary directory with a repository, and restic's variables."""
    with tempfile.TemporaryDirectory(prefix="steersman-bench-", dir="/var/tmp") as name:
        directory = Path(name)
        (directory / "password").write_text("only a benchmark")
        environment = {
            "RESTIC_REPOSITORY": f"{name}/repository",
            "RESTIC_PASSWORD_FILE": f"{name}/password",
            "RESTIC_CACHE_DIR": f"{name}/cache",
        }
        _measure(["restic", "init"], os.environ | environment)
        yield directory, environment


def measure(count: int) -> tuple[dict[str, Cost], list[Figure]]:
    """Return our costs with so many files, and their rows."""
    with new_repository() as (directory, environment):
        plain = _plain_restic(count, directory / "plain", os.environ | environment)
        with running_lab(1, 1) as topology:
            cluster = Cluster(topology, count * FILE_BYTES * 5 // 4, environment)
            _write_files(cluster.volume, range(count), seed=1)
            ours = {step: cluster.measure("create") for step in (FIRST, UNCHANGED)}
            old_packs = _packs(directory / "repository")
            _change_files(cluster.volume, count)
            ours[CHANGED] = cluster.measure("create")
            ours[RESTORE] = cluster.measure("restore", "--namespace", NAMESPACE, "--into", "copy")
        return ours, [*_rows(ours, plain), _daily_download(directory, old_packs)]


def _rows(ours: dict[str, Cost], plain: dict[str, Cost]) -> Iterator[Figure]:
    first = ours[FIRST]
    for step in (FIRST, RESTORE):
        yield at_most(f"{step}: CPU time", ours[step].cpu_s, "s", 2, beside="restic", beside_value=plain[step].cpu_s)
    for step, share in ((UNCHANGED, 0.02), (CHANGED, 0.1)):
        yield at_most(f"{step}: sent", ours[step].sent_mb, "MB", share, beside=FIRST, beside_value=first.sent_mb)
        yield Figure(f"{step}: CPU time", ours[step].cpu_s, "s", "restic", plain[step].cpu_s)
    yield at_most(f"{UNCHANGED}: CPU time", ours[UNCHANGED].cpu_s, "s", 0.1, beside=FIRST, beside_value=first.cpu_s)
    yield Figure(f"{FIRST}: pause", first.pause_s, "s")
    yield at_most(f"{CHANGED}: pause", ours[CHANGED].pause_s, "s", 2)
    yield Figure("peak memory of steer, without restic", max(cost.steer_mb for cost in ours.values()), "MB")
    yield Figure("peak memory of the agent", max(cost.agent_mb for cost in ours.values()), "MB")


def run() -> list[Figure]:
    figures, costs = [], []
    for count in FILE_COUNTS:
        ours, rows = measure(count)
        figures += [Figure(f"{count:,} files", count * FILE_BYTES / 1e6, "MB"), *rows]
        costs.append(ours)
    small, large = costs
    for step in (FIRST, CHANGED, RESTORE):
        for label, value, tenth in (
            ("CPU time", large[step].cpu_s, small[step].cpu_s),
            ("time", large[step].seconds, small[step].seconds),
        ):
            what = f"ten times the data, {step}: {label}"
            figures.append(at_most(what, value, "s", 10, beside="a tenth", beside_value=tenth))
    return figures
