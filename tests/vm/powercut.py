"""Cuts a guest's power while SQLite commits rows on volumes, and checks the rows after the next boot.

`test_kernel.py` cuts the power, and runs this module as a program in the guest.
Each case has its own disk, so that no other case flushes it. nbdkit gives the disk a write cache that is lost too.

A cut loses all unflushed writes. The test does not cover a disk that keeps only some of them, tears a sector or ignores
flushes, or a cut while an image is created, grown or checked.
"""

import os
import random
import re
import sqlite3
import tempfile
import termios
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import product
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen
from threading import Barrier, Thread

from steersman_common.volumes.local import RESERVED, SIZE
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.upkeep import preparation
from tests.support.oldvolumes import give_sparse_image
from tests.support.patience import wait_until

SIZES = {"reserved": "256Mi", "sparse": "2Gi", "directory": "256Mi"}
BODY = "printf('%.3000c', char(65 + id % 26))"
# A case is the host's file system, the kind of volume, and SQLite's journal_mode and synchronous.
CONTROLS = ["ext4 sparse wal off", "ext4 sparse wal full nobarrier"]  # must lose rows: no syncs, and no flushes
IMAGES = product(("ext4", "xfs"), ("reserved", "sparse"), ("wal full", "delete full", "delete extra"))
CASES = [*CONTROLS, "ext4 directory delete full", *map(" ".join, IMAGES)]


def report(line: str) -> None:
    os.write(1, f"{line}\n".encode())
    termios.tcdrain(1)


def recover_and_write(case: str, device: Path, all_recovered: Barrier) -> None:
    """Create or recover a volume as the agent does, report its rows, and commit more rows until the power is cut."""
    host, kind, journal, synchronous, *mount_options = case.split()
    disk = Path(tempfile.mkdtemp())
    run("mount", "-t", host, str(device), str(disk))
    spec = {"capacity": {"storage": SIZES[kind]}, "local": {"path": f"{disk}/volumes/pvc-{device.name}"}}
    metadata = {"name": "pvc-1", "annotations": {SIZE: kind} if kind == RESERVED else {}}
    volume = PersistentVolume.from_dict({"metadata": metadata, "spec": spec})
    if kind == "sparse":
        give_sparse_image(volume)
    directory = preparation.prepare(volume, disk / "notes", lambda _: 0)
    for option in mount_options:
        run("mount", "-o", f"remount,{option}", str(directory))
    try:
        with closing(sqlite3.connect(directory / "rows.db")) as database:
            (rows,) = database.execute(f"select count(*) from rows where body = {BODY}").fetchone()
            (state,) = database.execute("pragma integrity_check").fetchone()
    except sqlite3.DatabaseError as error:
        rows, state = 0, str(error)
    report(f"{case}: recovered {rows}, {state}")
    if case in CONTROLS or state != "ok":
        for file in directory.glob("rows.db*"):
            file.unlink()
    database = sqlite3.connect(directory / "rows.db", isolation_level=None)
    database.executescript(f"""
        pragma journal_mode={journal}; pragma synchronous={synchronous}; pragma wal_autocheckpoint=50;
        create table if not exists rows (id integer primary key, body text)""")
    insert = f"insert into rows select id, {BODY} from (select coalesce(max(id), 0) + 1 as id from rows)"
    all_recovered.wait()
    while True:
        report(f"{case}: committed {database.execute(insert).lastrowid}")


@contextmanager
def powered(qemu: list[str], disks: list[Path]) -> Iterator[Popen[str]]:
    """Run the guest during the block. Then its power is cut, and its disks lose their write caches."""
    with ExitStack() as stack:
        for disk in disks:
            socket = Path(tempfile.mkdtemp(dir=disk.parent), "nbd")
            server = Popen(["nbdkit", "-f", "--unix", socket, "--filter=cache", "file", disk, "cache=writeback"])
            stack.callback(stack.enter_context(server).kill)
            wait_until(socket.exists, "nbdkit listens")
            qemu = [*qemu, "-drive", f"file=nbd:unix:{socket},format=raw,if=virtio,discard=unmap"]
        machine = stack.enter_context(Popen(qemu, stdin=DEVNULL, stdout=PIPE, text=True))
        stack.callback(machine.kill)
        yield machine


def boot(qemu: list[str], disks: list[Path], chance: random.Random) -> str:
    """Run the guest until every case has committed some rows, cut its power, and return its console output."""
    with powered(qemu, disks) as machine:
        console, commits, enough = "", Counter[str](), chance.randint(10, 40)
        for line in machine.stdout or ():
            console += line
            commits.update(re.findall(r"(.*): committed", line))
            if all(commits[case] >= enough for case in CASES):
                machine.kill()
        assert all(commits[case] >= enough for case in CASES), f"the guest failed:\n{console}"
        return console


def cases_that_lose_rows(qemu: list[str], cuts: int, seed: int) -> set[str]:
    chance = random.Random(seed)
    with tempfile.TemporaryDirectory(prefix="steersman-power-", dir="/var/tmp") as directory:
        disks = [Path(directory, str(number)) for number in range(len(CASES))]
        for disk, case in zip(disks, CASES, strict=True):
            run("truncate", "--size=1G", str(disk))
            run(f"mkfs.{case.split()[0]}", "-q", str(disk))
        console, lost_rows = boot(qemu, disks, chance), set()
        for cut in range(1, cuts + 1):
            committed = dict(re.findall(r"(.*): committed (\d+)\n", console))
            console = boot(qemu, disks, chance)
            for case in CASES:
                ((rows, state),) = re.findall(rf"{case}: recovered (\d+), (.*)", console)
                print(f"cut {cut}: {case}: {committed[case]} committed, {rows} recovered, {state}", flush=True)
                # A commit deletes the rollback journal, and SQLite syncs that deletion only with synchronous=extra.
                if state != "ok" or int(committed[case]) - int(rows) > (1 if "delete full" in case else 0):
                    lost_rows.add(case)
    return lost_rows


if __name__ == "__main__":
    barrier = Barrier(len(CASES))
    for case, device in zip(CASES, sorted(Path("/dev").glob("vd?")), strict=True):
        Thread(target=recover_and_write, args=(case, device, barrier)).start()
