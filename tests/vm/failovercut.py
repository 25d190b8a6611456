"""Cuts a guest's power at each step of receiving a snapshot into a failover copy, and of promoting that copy.

`test_kernel.py` runs this module as it does `powercut`, whose limits also apply. Each case has its own disk, and stops
before one of its commands, renames or deletions. When all cases have stopped, the power is cut. The disks are prepared and
judged outside the guest, which is much faster.
"""

import multiprocessing
import re
import signal
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from pathlib import Path
from random import Random

from steersman.clock import SystemClock
from steersman_common.volumes import failover
from steersman_common.volumes.lineage import Lineage
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import btrfs, diskimage
from steersman_node.volumes.failover import copies
from steersman_node.volumes.failover.protocol import Offer
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space.room import Room
from tests.vm.powercut import powered, report

STEPS = 10  # more than either operation has
MID_STREAM = "failovercut.mid_stream"
EVENTS = ("subprocess.Popen", "os.rename", "os.remove", MID_STREAM)
CONTROL = f"receive {STEPS} nobarrier"  # must lose the snapshot, because its disk gets no flushes
CASES = [CONTROL, *(f"{name} {step}" for name, step in product(("receive", "promote"), range(1, STEPS + 1)))]
EPOCH, TIME = "first", "2026-01-01T00:00:00Z"
FILE_BYTES = 1 << 20


def rows(number: int) -> bytes:
    """The file in the snapshot with this number."""
    return Random(number).randbytes(FILE_BYTES)


def volume_on(disk: Path) -> PersistentVolume:
    annotations = {failover.REPLICATED: "true", failover.PROMOTE: EPOCH}
    metadata = {"name": "pvc-1", "uid": "1", "annotations": annotations}
    spec = {"capacity": {"storage": "8Mi"}, "local": {"path": f"{disk}/volumes/pvc-1"}}
    return PersistentVolume.from_dict({"metadata": metadata, "spec": spec})


def receive(disk: Path, number: int) -> None:
    def chunks() -> Iterator[bytes]:
        stream = (disk / f"{number}.stream").read_bytes()
        yield stream[: FILE_BYTES // 2]
        sys.audit(MID_STREAM)
        yield stream[FILE_BYTES // 2 :]

    copies.receive(volume_on(disk), Offer(EPOCH, number, Lineage()), TIME, chunks())


# --- in the guest ---


class Case(multiprocessing.Process):
    """Runs an operation, and stops for good before the step with the case's number. Threads would share the volume's lock."""

    def __init__(self, case: str, device: Path) -> None:
        super().__init__(name=case)
        self._device = device
        self._steps_left = 0

    def run(self) -> None:
        operation, step, *options = self.name.split()
        disk = Path(tempfile.mkdtemp())
        run("mount", "-t", "ext4", "-o", ",".join(["rw", *options]), str(self._device), str(disk))
        self._steps_left = int(step)
        if operation == "receive":
            receive(disk, 2)
        else:
            copies.promote(volume_on(disk), disk / "notes")
        report(f"{self.name}: stopped after the end")

    def count(self, event: str, arguments: tuple[object, ...]) -> None:
        self._steps_left -= 1
        if self._steps_left == 0:
            report(f"{self.name}: stopped before {event} {str(arguments[:2])[:120]}")
            signal.pause()


def count_step(event: str, arguments: tuple[object, ...]) -> None:
    if event in EVENTS and isinstance(case := multiprocessing.current_process(), Case):
        case.count(event, arguments)


# --- outside ---


@contextmanager
def mounted(image: Path) -> Iterator[Path]:
    disk = Path(tempfile.mkdtemp(dir=image.parent))
    run("mount", "-o", "loop", str(image), str(disk))
    try:
        yield disk
    finally:
        run("umount", "--recursive", "--lazy", str(disk))


def make_streams(directory: Path) -> None:
    """Write the stream of snapshot 1, and that of the changes up to snapshot 2."""
    source = layouts.BtrfsImage(directory / "source")
    source.create(8 * FILE_BYTES)
    with source.all_subvolumes() as top:
        for number, parent in ((1, ()), (2, ("-p", str(top / "1")))):
            (top / btrfs.DATA / "rows").write_bytes(rows(number))
            btrfs.sync(top)
            btrfs.snapshot(top / btrfs.DATA, top / str(number))
            run("btrfs", "send", "-f", f"{directory}/streams/{number}.stream", *parent, str(top / str(number)))


def prepare(image: Path, streams: Path) -> None:
    """Make a disk whose failover copy has snapshot 1."""
    run("mkfs.ext4", "-q", "-b", "4096", "-d", str(streams), str(image), "200M")
    with mounted(image) as disk:
        copies.make_room(volume_on(disk), disk / "notes", Room(lambda _: (0, 0), {}, SystemClock()))
        receive(disk, 1)


def judge(case: str, image: Path, *, has_ended: bool) -> str:
    """Continue as the agent would, and return what is wrong; "" if nothing is."""
    with mounted(image) as disk:
        volume = volume_on(disk)
        record, number = copies.read(provisioned.path_of(volume)), 1
        if case.startswith("receive"):
            if record is None or (has_ended and record.copy.number != 2):
                return "the confirmed snapshot is lost"
            if record.copy.number == 1:  # this needs the whole of snapshot 1, which the cases of promotion read
                receive(disk, 2)
            number = 2
        if not (case.startswith("promote") and has_ended):
            copies.promote(volume, disk / "notes")
        with layouts.BtrfsImage(provisioned.path_of(volume)).all_subvolumes() as top:
            if (top / btrfs.DATA / "rows").read_bytes() != rows(number):
                return f"the volume is not snapshot {number}"
            if btrfs.read_history(top).epoch == EPOCH:
                return "the volume has its old epoch"
        run("btrfs", "check", "--force", str(diskimage.image_at(provisioned.path_of(volume))))
    return ""


def problems_after_cut(qemu: list[str]) -> dict[str, str]:
    """Return what is wrong with each case that is not intact."""
    with tempfile.TemporaryDirectory(prefix="steersman-power-", dir="/var/tmp") as name:
        directory = Path(name)
        (directory / "streams").mkdir()
        make_streams(directory)
        disks = [directory / str(number) for number in range(len(CASES))]
        for disk in disks:
            prepare(disk, directory / "streams")
        stops: dict[str, str] = {}
        with powered(qemu, disks) as machine:
            for line in machine.stdout or ():
                print(line, end="", flush=True)
                stops.update(re.findall(r"(.*): stopped (.*)", line))
                if len(stops) == len(CASES):
                    break
        assert len(stops) == len(CASES), "the guest failed"
        ended = {case for case, stop in stops.items() if stop.startswith("after")}
        assert {f"receive {STEPS}", f"promote {STEPS}"} <= ended, "an operation has further steps: raise STEPS"
        problems = {case: judge(case, disk, has_ended=case in ended) for case, disk in zip(CASES, disks, strict=True)}
    return {case: problem for case, problem in problems.items() if problem}


if __name__ == "__main__":
    sys.addaudithook(count_step)
    for name, device in zip(CASES, sorted(Path("/dev").glob("vd?")), strict=True):
        Case(name, device).start()
