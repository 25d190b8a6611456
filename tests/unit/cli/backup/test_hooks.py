"""Backup hooks: what was quiesced is always released."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock

import pytest

from steersman import streams
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_cli.backup.hooks import Hooks
from steersman_cli.backup.restic import BackupError


def pod(name: str, pre: str, **more: str) -> Pod:
    annotations = {"pre.hook.backup.velero.io/command": pre, "post.hook.backup.velero.io/command": "release"}
    annotations |= {f"pre.hook.backup.velero.io/{key.replace('_', '-')}": value for key, value in more.items()}
    metadata = {"name": name, "namespace": "shop", "annotations": annotations}
    return Pod.from_dict(
        {"metadata": metadata, "spec": {"containers": [{"name": "c"}]}, "status": {"phase": "Running"}}
    )


async def test_post_hooks_run_once_for_every_pod_that_was_reached_when_a_pre_hook_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ran = []

    async def run(_client: Any, name: str, command: list[str], **_where: str) -> streams.Completed:
        ran.append(f"{name} {command[0]}")
        return streams.Completed(int(command == ["fail"]), b"", b"locked")

    monkeypatch.setattr(streams, "run", run)
    hooks = Hooks(None, [pod("a", "fail", on_error="Continue"), pod("b", '["fail"]'), pod("c", "lock")])
    with pytest.raises(BackupError, match="pod shop/b exited with 1: locked"):
        await hooks.before()
    await hooks.after()
    await hooks.after()
    assert ran == ["a fail", "b fail", "b release", "a release"]
    assert len(hooks.warnings) == 1


async def test_a_post_hook_waits_for_an_agent_that_restarts(monkeypatch: pytest.MonkeyPatch) -> None:
    done = streams.Completed(0, b"", b"")
    run = AsyncMock(side_effect=[done, ApiError("ServiceUnavailable", "the node is not connected"), done])
    monkeypatch.setattr(streams, "run", run)
    monkeypatch.setattr("steersman_cli.backup.hooks.RETRY_S", 0)
    hooks = Hooks(None, [pod("a", "lock")])
    await hooks.before()
    await hooks.after()
    assert (run.call_count, hooks.errors) == (3, [])


@pytest.mark.parametrize(
    "invalid", [{"pre": "[sync"}, {"pre": "[1]"}, {"pre": "x", "timeout": "soon"}, {"pre": "x", "on_error": "no"}]
)
def test_an_invalid_annotation_is_named(invalid: dict[str, str]) -> None:
    with pytest.raises(BackupError, match=r"annotation pre\.hook\.backup\.velero\.io/\S+ of pod shop/a must be"):
        Hooks(None, [pod("a", **invalid)])
