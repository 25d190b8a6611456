"""The agent's side of a move within a node, which turns an ext4 image into a directory.

The interruptions kill the agent at each file operation and subprocess. The volume's disk then stays as it is, or loses
all that was not synced, as in a power cut. The next agent is this version's, or that of 0.9.0.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from steersman._files import write_atomically
from steersman.types import Pod
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.local import RESERVED, SIZE
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import loopdevices
from steersman_node.volumes.records import inventory, lineage, provisioned, staging
from steersman_node.volumes.transfer import conversion
from tests.integration.volumes.conftest import MIB, Disk
from tests.integration.volumes.transfers import DESCRIBE, FILL, Frame, Peer, Start, TransferHost, shell
from tests.interruptions import Result, Scenario, interrupt_each_step
from tests.support.oldvolumes import give_sparse_image
from tests.support.patience import wait_until
from tests.support.releases import RELEASES, released_steer

SWITCH = (5, 6, 7)  # the renames of the copy, of the image, and of the new note of the layout
START = Frame(volume_end={})
# This runs in 0.9.0, so it has that version's module names.
RELEASED_AGENT = """
import json, sys
from pathlib import Path
from node.state.persistentvolumes import PersistentVolume
from node.volumes import provisioned, staging

staging.sweep(Path(sys.argv[2]))
provisioned.prepare(PersistentVolume.from_dict(json.loads(sys.argv[1])), Path(sys.argv[2]))
"""


class Host(TransferHost):
    """A node with one assigned volume of 2 GiB."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.volume = self.document(1, capacity={"storage": "2Gi"})
        self.volume["metadata"]["uid"] = "uid-1"
        self.path = Path(self.volume["spec"]["local"]["path"])
        self.image = layouts.Ext4Image(self.path).image
        self.assign()

    def assign(self) -> None:
        self.assigned = self.assignments.volumes[self.path.name] = PersistentVolume.from_dict(self.volume)

    def create_image(self) -> None:
        """Create and mount the volume as 0.9.0 did."""
        give_sparse_image(self.assigned)
        self.mount(self.volume)
        inventory.describe(self.assigned, self.notes)

    async def convert(self) -> str:
        """Returns the refusal, or ""."""
        peer = Peer([START])
        await self.streams.serve(Start(mode=Start.CONVERT, volumes=[json.dumps(self.volume).encode()]), peer)
        self.frames = peer.sent
        return peer.sent[-1].refused.message

    def add_pod(self, source: dict[str, Any]) -> None:
        spec = {"containers": [], "volumes": [{"name": "data", **source}]}
        self.assignments.pods["u"] = Pod.from_dict({"metadata": {"name": "db", "namespace": "shop"}, "spec": spec})

    def entries(self) -> list[str]:
        return sorted(entry.name.replace(self.path.name, "PV") for entry in self.parent.glob("*pvc-*"))


@pytest.fixture
def host(disk: Disk) -> Host:
    host = Host(disk.folder)
    host.parent.mkdir()
    mounts.mount_tmpfs(host.parent, "size=200m,nr_inodes=1000")
    host.create_image()
    (host.path / "rows").write_text("saved")
    return host


def during_copy(monkeypatch: pytest.MonkeyPatch, action: Callable[[], object]) -> None:
    """Act when the files have been read, and the image is still the volume."""
    real_copy = conversion._copy
    monkeypatch.setattr(conversion, "_copy", lambda *arguments: (real_copy(*arguments), action()))


def assert_unchanged(host: Host) -> None:
    assert (host.mount(host.volume) / "rows").read_text() == "saved"
    assert (host.entries(), host.path.is_mount()) == ([".PV.json", "PV", "PV.img"], True)


async def test_an_image_becomes_a_directory_with_all_its_metadata_and_its_lineage(disk: Disk) -> None:
    host = Host(disk.folder)
    host.create_image()
    shell(host.path, FILL)
    os.setxattr(host.path / "sparse", "user.checksum", b"\0\xff")
    lineage.record(host.assigned, Lineage(("abcdefgh",), changed=True))
    files, description = shell(host.path, DESCRIBE), provisioned.read_description(host.path)

    assert await host.convert() == ""
    assert shell(host.mount(host.volume), DESCRIBE) == files
    assert os.getxattr(host.path / "sparse", "user.checksum") == b"\0\xff"
    assert (host.path / "sparse").stat().st_blocks * 512 < MIB
    assert (host.entries(), host.path.is_mount()) == ([".PV.json", "PV"], False)
    assert provisioned.read_description(host.path) == description
    assert sum(frame.volumes_ready.copied_bytes for frame in host.frames), "the client can show progress"


async def test_an_empty_image_becomes_an_empty_directory_and_is_not_missing(host: Host) -> None:
    (host.path / "rows").unlink()
    assert await host.convert() == ""
    assert (list(host.mount(host.volume).iterdir()), host.entries()) == ([], [".PV.json", "PV"])


async def test_a_reserved_image_is_not_converted_for_a_client_that_missed_the_annotation(disk: Disk) -> None:
    host = Host(disk.folder)
    host.volume["spec"]["capacity"]["storage"] = "16Mi"
    host.volume["metadata"]["annotations"][SIZE] = RESERVED
    host.assign()
    host.create_image()
    host.volume["metadata"]["annotations"] = {**host.volume["metadata"]["annotations"], SIZE: ""}
    assert "stays a disk image" in await host.convert()


async def test_the_data_of_another_volume_of_that_name_is_not_converted(host: Host) -> None:
    host.volume["metadata"]["uid"] = "uid-2"
    assert "is not on this node" in await host.convert()
    assert_unchanged(host)


@pytest.mark.parametrize(
    ("script", "unit"), [("head -c 110M /dev/zero >large; sync large", "MiB"), ("seq 1200 | xargs touch", "inodes")]
)
async def test_a_copy_that_does_not_fit_is_refused_before_the_pods_must_stop(
    host: Host, script: str, unit: str
) -> None:
    shell(host.path, script)
    host.add_pod({"persistentVolumeClaim": {"claimName": "data-1"}})
    assert f"{unit}, and the disk of {host.parent} can spare" in await host.convert()
    assert len(host.frames) == 1
    assert_unchanged(host)


async def test_a_disk_that_fills_during_the_copy_leaves_the_image(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    during_copy(monkeypatch, lambda: shell(host.parent, "head -c 300M /dev/zero >hog || true"))
    assert "Free space on that disk" in await host.convert()
    (host.parent / "hog").unlink()
    assert_unchanged(host)


async def test_a_volume_whose_pod_runs_is_not_converted(host: Host) -> None:
    host.add_pod({"persistentVolumeClaim": {"claimName": "data-1"}})
    assert "stop the pod first" in await host.convert()
    assert_unchanged(host)


async def test_a_writer_that_has_outlived_its_pod_stops_the_conversion(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(conversion, "RELEASE_POLLS", 1)
    with (host.path / "late").open("w") as file:
        assert "still has" in await host.convert()
        file.write("written")
    assert_unchanged(host)
    assert (host.path / "late").read_text() == "written"


def test_a_monitoring_pod_that_sees_all_mounts_does_not_stop_the_conversion(host: Host) -> None:
    command = ["unshare", "--mount", "--propagation=private", "sh", "-c", "echo; read line"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as exporter:
        exporter.stdout.readline()
        assert asyncio.run(host.convert()) == ""
    assert ((host.path / "rows").read_text(), host.image.exists()) == ("saved", False)


async def test_a_host_path_pod_that_arrives_during_the_copy_keeps_the_image(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    during_copy(monkeypatch, lambda: host.add_pod({"hostPath": {"path": str(host.path)}}))
    assert "a pod uses" in await host.convert()
    assert_unchanged(host)


async def test_a_pod_that_arrives_during_the_copy_writes_to_the_directory(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    pod = threading.Thread(target=lambda: (host.mount(host.volume) / "rows").write_text("newer"))

    def start_pod() -> None:
        host.add_pod({"persistentVolumeClaim": {"claimName": "data-1"}})
        pod.start()
        pod.join(0.2)  # enough to write, if nothing held it back

    during_copy(monkeypatch, start_pod)
    assert await host.convert() == ""
    pod.join()
    assert ((host.path / "rows").read_text(), host.image.exists()) == ("newer", False)


async def test_files_that_somebody_put_below_the_mount_point_are_not_deleted(host: Host) -> None:
    mounts.unmount(host.path)
    (host.path / "theirs").touch()
    assert "move them elsewhere" in await host.convert()
    assert (host.path / "theirs").exists()
    assert_unchanged(host)


def convert_as_agent(directory: Path) -> int:
    return int(bool(asyncio.run(Host(directory).convert())))


def cut_power(host: Host, disk_file: Path) -> None:
    """Mount what has reached the disk. The first unmount would write the rest."""
    copy = disk_file.with_name("after-cut")
    run("cp", "--sparse=always", str(disk_file), str(copy))
    unmount_disk(host, disk_file)
    copy.rename(disk_file)
    run("mount", "-o", "loop", str(disk_file), str(host.parent.parent))


def unmount_disk(host: Host, disk_file: Path) -> None:
    for place in (host.path, host.parent.parent):
        mounts.unmount(place)
    host.parent.parent.rmdir()  # also detaches the copies in mount namespaces that other tests have created meanwhile
    wait_until(lambda: not loopdevices.device_of(disk_file), "the kernel has released the disk")
    host.parent.parent.mkdir()


def start_agent(host: Host) -> None:
    conversion.sweep(host.notes)
    staging.sweep(host.notes)
    host.mount(host.volume)


def start_released_agent(host: Host) -> None:
    python = released_python()
    subprocess.run([python, "-c", RELEASED_AGENT, json.dumps(host.volume), host.notes], cwd="/", check=True)


@cache
def released_python() -> Path:
    return released_steer(RELEASES["0.9.0"]).with_name("python")


@contextmanager
def converting(
    directories: Iterator[Path], next_agent: Callable[[Host], None], *, cuts_power: bool
) -> Iterator[Scenario]:
    directory = next(directories)
    disk_file, host = directory / "disk", Host(directory / "mounted")
    host.parent.parent.mkdir(parents=True)
    run("mkfs.ext4", "-q", "-b", "4096", str(disk_file), "200M")
    run("mount", "-o", "loop", str(disk_file), str(host.parent.parent))

    def write_as_pod(_result: Result) -> None:
        if cuts_power:
            cut_power(host, disk_file)
        next_agent(host)
        assert (host.path / "rows").read_text() == "saved"
        write_atomically(host.path / "rows", "newer", durable=True)
        expected[0] = "newer"

    def state() -> object:
        if cuts_power:
            cut_power(host, disk_file)
        next_agent(host)
        assert (host.path / "rows").read_text() == expected[0]
        return host.entries(), host.path.is_mount()

    try:
        host.create_image()
        write_atomically(host.path / "rows", "saved", durable=True)
        mounts.sync_file_system(host.parent)
        expected = ["saved"]
        yield Scenario(partial(convert_as_agent, host.parent.parent), state, write_as_pod)
    finally:
        unmount_disk(host, disk_file)
        disk_file.unlink()


needs_release = pytest.mark.needs("history")


@pytest.mark.release
@pytest.mark.parametrize("cuts_power", [False, True], ids=["kill", "power cut"])
@pytest.mark.parametrize("next_agent", [start_agent, pytest.param(start_released_agent, marks=needs_release)])
def test_pods_get_the_newest_data_wherever_the_agent_stops(
    tmp_path: Path, next_agent: Callable[[Host], None], cuts_power: bool
) -> None:
    directories = (tmp_path / str(number) for number in count())
    interrupt_each_step(
        partial(converting, directories, next_agent, cuts_power=cuts_power),
        sample=3,
        always=[f"kill at os.rename #{number}" for number in SWITCH],
    )
