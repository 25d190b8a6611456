from __future__ import annotations

import asyncio
import errno
from pathlib import Path
from typing import Any
from unittest.mock import Mock

from steersman_node.state.objectfiles import ObjectFiles
from tests.unit.node.conftest import FakeMounts, at_once, settle


async def no_sleep(_: float) -> None:
    await asyncio.sleep(0)


async def keep(root: Path, *changes: tuple[str, str, bytes | None], whole: bool = True) -> None:
    files = ObjectFiles(root, no_sleep, at_once)
    files.prepare()
    for change in changes:
        files.changed(*change)
    if whole:
        files.synced()
    task = asyncio.ensure_future(files.run())
    await settle()
    task.cancel()


def known(root: Path) -> set[tuple[str, str, bytes]]:
    return set(ObjectFiles(root).load())


async def test_the_next_agent_knows_what_this_one_received(tmp_path: Path, fake_mounts: FakeMounts) -> None:
    await keep(tmp_path, ("Service", "default/web", b"1"), ("Node", "node-1", b"2"), whole=False)
    assert known(tmp_path) == set(), "half a state would take away what is there"
    await keep(tmp_path, ("Secret", "default/key", b"3"), ("ConfigMap", "default/conf", b"4"))
    assert known(tmp_path) == {
        ("Service", "default/web", b"1"),
        ("Node", "node-1", b"2"),
        ("Secret", "default/key", b"3"),
        ("ConfigMap", "default/conf", b"4"),
    }
    on_disk = [path for path in (tmp_path / "objects").rglob("*") if path.is_file()]
    assert not [path for path in on_disk if b"3" in path.read_bytes()], "a Secret's value is on the disk"
    assert fake_mounts.points == {tmp_path / "secrets"}
    assert (tmp_path / "secrets").stat().st_mode & 0o777 == 0o700
    await keep(tmp_path, ("Service", "default/web", None), ("ConfigMap", "default/conf", b"5"))
    assert known(tmp_path) == {
        ("Node", "node-1", b"2"),
        ("Secret", "default/key", b"3"),
        ("ConfigMap", "default/conf", b"5"),
    }


async def test_services_are_left_as_they_are_while_a_full_disk_keeps_changes_from_their_files(
    tmp_path: Path, monkeypatch: Any, fake_mounts: FakeMounts
) -> None:
    await keep(tmp_path, ("Service", "default/web", b"1"), ("ConfigMap", "default/conf", b"2"))
    with monkeypatch.context() as patch:
        patch.setattr(Path, "replace", Mock(side_effect=OSError(errno.ENOSPC, "No space left on device")))
        await keep(tmp_path, ("Service", "default/web", b"3"))
    assert known(tmp_path) == {("ConfigMap", "default/conf", b"2")}
    await keep(tmp_path, ("Service", "default/web", b"3"))
    assert ("Service", "default/web", b"3") in known(tmp_path)


async def test_a_deleted_namespace_leaves_no_directories(tmp_path: Path, fake_mounts: FakeMounts) -> None:
    (tmp_path / "objects" / "Service" / "left-by-an-earlier-agent").mkdir(parents=True)
    keys = [("Service", "shop/web"), ("Secret", "shop/key"), ("Service", "default/web")]
    await keep(tmp_path, *((kind, key, b"1") for kind, key in keys))
    await keep(tmp_path, *((kind, key, None) for kind, key in keys[:2]))
    assert list(tmp_path.glob("*/*/*")) == [tmp_path / "objects" / "Service" / "default"]


async def test_an_agent_that_stops_writes_the_changes_that_still_wait(tmp_path: Path) -> None:
    waiting = asyncio.Event()

    async def sleep_forever(_seconds: float) -> None:
        waiting.set()
        await asyncio.Event().wait()

    files = ObjectFiles(tmp_path, sleep_forever)
    files.changed("Service", "default/web", b"{}")
    files.synced()
    task = asyncio.create_task(files.run())
    await waiting.wait()
    task.cancel()
    await asyncio.wait([task])
    assert list(ObjectFiles(tmp_path).load()) == [("Service", "default/web", b"{}")]
