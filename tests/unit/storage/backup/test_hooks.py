"""Backup hooks: what was quiesced is always released."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock

import pytest

from steersman import streams
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.saving.hooks import Budget, Hook, Hooks
from tests.support.objects import pod


def hooked_pod(name: str, pre: str, **more: str) -> Pod:
    annotations = {"pre.hook.backup.velero.io/command": pre, "post.hook.backup.velero.io/command": "release"}
    annotations |= {f"pre.hook.backup.velero.io/{key.replace('_', '-')}": value for key, value in more.items()}
    return Pod.from_dict(
        pod(name, namespace="shop", metadata={"annotations": annotations}, status={"phase": "Running"})
    )


async def test_post_hooks_run_once_for_every_pod_that_was_reached_when_a_pre_hook_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ran = []

    async def run(_client: Any, hook: Hook) -> streams.Completed:
        name, command = hook.pod.name, hook.command
        ran.append(f"{name} {command[0]}")
        return streams.Completed(int(command == ["fail"]), b"", b"locked")

    monkeypatch.setattr("steersman_storage.backup.saving.hooks._execute", run)
    hooks = Hooks(
        None,
        [hooked_pod("a", "fail", on_error="Continue"), hooked_pod("b", '["fail"]'), hooked_pod("c", "lock")],
        Budget(),
    )
    with pytest.raises(BackupError, match="pod shop/b exited with 1: locked"):
        await hooks.before()
    await hooks.after()
    await hooks.after()
    assert ran == ["a fail", "b fail", "b release", "a release"]
    assert len(hooks.warnings) == 1


async def test_a_post_hook_waits_for_an_agent_that_restarts(monkeypatch: pytest.MonkeyPatch) -> None:
    done = streams.Completed(0, b"", b"")
    run = AsyncMock(side_effect=[done, ApiError("ServiceUnavailable", "the node is not connected"), done])
    monkeypatch.setattr("steersman_storage.backup.saving.hooks._execute", run)
    monkeypatch.setattr("steersman_storage.backup.saving.hooks.RETRY_S", 0)
    hooks = Hooks(None, [hooked_pod("a", "lock")], Budget())
    await hooks.before()
    await hooks.after()
    assert (run.call_count, hooks.errors) == (3, [])


async def test_post_hooks_finish_when_the_backup_is_cancelled_meanwhile(monkeypatch: pytest.MonkeyPatch) -> None:
    released = []

    async def run(_client: Any, hook: Hook) -> streams.Completed:
        if hook.command == ["release"]:
            if not released:
                backup.cancel()
            await asyncio.sleep(0)
            released.append(hook.pod.name)
        return streams.Completed(0, b"", b"")

    monkeypatch.setattr("steersman_storage.backup.saving.hooks._execute", run)
    hooks = Hooks(None, [hooked_pod("a", "lock"), hooked_pod("b", "lock")], Budget())
    await hooks.before()
    backup = asyncio.create_task(hooks.after())
    with pytest.raises(asyncio.CancelledError):
        await backup
    assert released == ["b", "a"]


@pytest.mark.parametrize(
    "invalid",
    [
        {"pre": "[sync"},
        {"pre": "[1]"},
        {"pre": "[" * 100_000},
        {"pre": r'["\udc00"]'},
        {"pre": "x", "timeout": "1" * 5000 + "h"},
        {"pre": "x", "timeout": "soon"},
        {"pre": "x", "on_error": "no"},
        {"pre": '["/sbin/fsfreeze", "--freeze", "/data"]'},
        {"pre": '["sh", "-c", "sync; fsfreeze -f /data"]', "on_error": "Continue"},
    ],
)
def test_an_invalid_annotation_is_named(invalid: dict[str, str]) -> None:
    with pytest.raises(BackupError, match=r"annotation pre\.hook\.backup\.velero\.io/\S+ of pod shop/a must be"):
        Hooks(None, [hooked_pod("a", **invalid)], Budget())


async def test_the_hooks_of_a_namespace_cannot_delay_a_backup_beyond_their_budget(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("steersman_storage.backup.saving.hooks._execute", lambda *_: asyncio.Event().wait())
    budget = Budget(0.01)
    for message in ("had left", "used up their time"):
        with pytest.raises(BackupError, match=message):
            await Hooks(None, [hooked_pod("a", "hang", timeout="9999h")], budget).before()
