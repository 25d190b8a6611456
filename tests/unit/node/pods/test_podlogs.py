"""The links in /var/log/containers."""

from __future__ import annotations

import datetime as dt
from pathlib import Path
from typing import Any

from steersman_node.pods import podlogs
from steersman_node.runtime.interface import Container, ContainerKey, log_directory


def started(logs: Path, pod: str, attempt: int = 0) -> Path:
    key = ContainerKey("uid", "shop", pod, "main", attempt)
    file = log_directory(logs, key) / f"{attempt}.log"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()
    podlogs.link(logs, Container(str(attempt) * 64, key, "", "", str(file), 1, dt.datetime(2026, 1, 1, tzinfo=dt.UTC)))
    return file


def links(root: Path) -> dict[str, str]:
    return {path.name: str(path.readlink()) for path in (root / "loglinks").iterdir()}


async def test_a_container_has_a_link_also_if_the_agent_that_started_it_made_none(node: Any, pod: Any) -> None:
    await node.start(pod())
    (container,) = await node.runtime.containers()
    expected = {f"web_default_main-{container.id}.log": "/var/log/pods/default_web_uid-web/main/0.log"}
    assert links(node.root) == expected
    (node.root / "loglinks" / next(iter(expected))).unlink()
    await node.restart()
    assert links(node.root) == expected


def test_a_link_goes_with_its_file_but_survives_a_rotation(tmp_path: Path) -> None:
    deleted, rotating = started(tmp_path / "logs", "web"), started(tmp_path / "logs", "web", 1)
    deleted.unlink()
    rotating.rename(rotating.with_name("1.log.1"))
    podlogs.remove_dangling_links(tmp_path / "logs", "web")
    assert list(links(tmp_path).values()) == ["/var/log/pods/shop_web_uid/main/1.log"]


def test_a_name_that_is_too_long_is_cut_off_and_leads_to_the_newest_instance(tmp_path: Path) -> None:
    for attempt in range(2):
        started(tmp_path / "logs", "a" * 245, attempt)
    ((name, target),) = links(tmp_path).items()
    assert (len(name), Path(target).name) == (255, "1.log")
