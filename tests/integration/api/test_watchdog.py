"""Three members with planted faults that no limit covers: the API comes back, and the objects can be deleted."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from steersman import ApiError
from tests.integration import processes
from tests.integration.api.conftest import ControlPlane
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release


def _run_with_faults(*arguments: Any) -> None:
    """Be a member that misbehaves on objects and selectors with certain names."""
    from steersman_control.api.selection import Selection
    from steersman_control.controllers.framework.runtime import ControllerRuntime
    from steersman_control.controllers.workloads import statefulset
    from steersman_control.watchdog import WATCHDOG

    def misbehave(name: str, place: str) -> None:
        if name == f"kills-{place}":
            os.kill(os.getpid(), signal.SIGKILL)
        while name == f"stalls-{place}":
            pass

    def reconcile(view: statefulset.View, now: Any) -> Any:
        misbehave(view.stateful_set.name, "controller")
        return statefulset.reconcile(view, now)

    def enqueue(self: Any, key: Any, *more: Any, real: Any = ControllerRuntime.enqueue, **options: Any) -> None:
        if self.name == statefulset.StatefulSetController.name:  # called by the caches' subscribers
            misbehave(key[1], "subscriber")
        real(self, key, *more, **options)

    def matches(self: Selection, key: str, value: bytes, real: Any = Selection.matches) -> Any:
        for requirement in self.labels.requirements:
            misbehave(requirement.key, "read")
        return real(self, key, value)

    WATCHDOG._stall_s = 0.4
    statefulset.StatefulSetController.reconcile = staticmethod(reconcile)  # type: ignore[assignment]
    ControllerRuntime.enqueue = enqueue  # type: ignore[method-assign]
    Selection.matches = matches  # type: ignore[method-assign]
    processes._run(*arguments)


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    plane = ControlPlane(tmp_path_factory.mktemp("watchdog"), 3)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(processes, "_run", _run_with_faults)
        try:
            plane.start()
            yield plane
        finally:
            plane.stop()


def stateful_set(name: str) -> dict[str, Any]:
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec}


async def test_a_read_that_stalls_fails_alone(plane: ControlPlane) -> None:
    selector = "!stalls-read"
    status, body = plane.members[0].ask(f"/api/v1/namespaces?labelSelector={selector}", "admin")
    assert (status, "too expensive" in body) == (413, True)
    status, body = plane.members[1].ask(f"/api/v1/namespaces?watch=1&labelSelector={selector}", "admin")
    assert "too expensive" in body
    async with plane.client() as client:
        with pytest.raises(ApiError, match="too expensive"):
            await client.list("namespaces", labels=selector, timeout=PATIENCE_S)
        with pytest.raises(ApiError, match="too expensive"):
            await anext(client.watch_batches("namespaces", labels=selector))
        assert (await client.list("namespaces", timeout=PATIENCE_S)).items


async def test_objects_that_kill_or_stall_each_leader_in_turn_are_set_aside(plane: ControlPlane) -> None:
    names = ("stalls-subscriber", "kills-subscriber", "kills-controller")
    deaths = 0

    async def restart_members() -> None:  # as their service manager does
        nonlocal deaths
        while True:
            for member in plane.members:
                if not member.runs:
                    deaths += 1
                    member.start()
            await asyncio.sleep(0.1)

    async def settle(request: Any, done: Any = bool) -> None:
        async with asyncio.timeout(3 * PATIENCE_S):
            while True:
                with suppress(ApiError):
                    if done(await request()):
                        return
                await asyncio.sleep(0.2)

    restarts = asyncio.ensure_future(restart_members())
    try:
        async with plane.client() as client:
            for name in (*names, "innocent"):
                await settle(lambda name=name: client.apply([stateful_set(name)], check=True))
            await settle(lambda: client.list("events", fields="reason=SetAside"), lambda events: events.items)
            await settle(lambda: client.get("pods", "innocent-0"))
            assert 4 <= deaths <= 2 * 2 * len(plane.members)
            for name in names:
                with suppress(ApiError):  # the member may die before it answers
                    await client.delete("statefulsets", name, timeout=PATIENCE_S)
            await settle(lambda: client.list("statefulsets"), lambda stateful_sets: len(stateful_sets.items) == 1)
    finally:
        restarts.cancel()
