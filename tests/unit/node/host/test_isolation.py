"""Nothing that goes wrong with one pod reaches its neighbours."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from steersman_node.host.isolation import Slots, in_thread, keep_running
from tests.unit.node.sabotage import FAILURES, VICTIM, Node, Trap, config_map


def document(make: Any, name: str, **metadata: Any) -> dict[str, Any]:
    """A pod with a volume, a probe and a hook, so that much is done for it."""
    probe = {"exec": {"command": ["true"]}, "periodSeconds": 10}
    container = {
        "name": "main",
        "image": "victims-own" if name == VICTIM else "busybox",
        "volumeMounts": [
            {"name": "conf", "mountPath": "/conf", "subPath": "absent"},
            {"name": "scratch", "mountPath": "/scratch"},
        ],
        "readinessProbe": probe,
        "lifecycle": {"preStop": {"exec": {"command": ["true"]}}},
    }
    volumes = [{"name": "conf", "configMap": {"name": f"conf-{name}"}}, {"name": "scratch", "emptyDir": {}}]
    return make(name, containers=[container], volumes=volumes, metadata=metadata)


def deleted(pod: dict[str, Any]) -> dict[str, Any]:
    marks = {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}
    return {**pod, "metadata": {**pod["metadata"], **marks}}


async def live(root: Path, make: Any, trap: Trap) -> Node:
    """Everything that happens to pods, to the victim and to its neighbours side by side, while something is wrong with
    the victim.
    """
    node = Node(root, trap)

    async def until_victim(condition: Callable[[], Any], what: str) -> None:
        """Let the victim keep up until it meets the trap. Otherwise a slow victim would skip operations."""
        await node.until(lambda: trap.sprung or condition(), what)

    await node.start()
    try:
        pods = {name: document(make, name) for name in ("stays", "leaves", VICTIM)}
        node.assign(*(config_map(name, "1") for name in (*pods, "late")), *pods.values())
        await node.until(lambda: node.ready("stays") and node.ready("leaves"), "neighbours started")
        await until_victim(lambda: node.ready(VICTIM), "the victim started")
        (before,) = node.running("stays")
        node.assign(*(config_map(name, "2") for name in pods))
        await node.until(lambda: node.file("stays") == "2", "a neighbour's volume followed")
        await until_victim(lambda: node.file(VICTIM) == "2", "the victim's volume followed")
        for container in (*node.running("leaves"), *node.running(VICTIM)):
            node.runtime.exit(container, 1)
        await node.until(lambda: node.ready("leaves"), "a neighbour restarted")
        await until_victim(lambda: node.ready(VICTIM), "the victim restarted")
        node.assign(deleted(pods["leaves"]), deleted(pods[VICTIM]), document(make, "late"))
        await node.until(lambda: node.ready("late"), "a new neighbour started")
        await node.until(lambda: node.agent.parts.workers["uid-leaves"].terminated, "a neighbour ended")
        assert node.running("stays") == [before], "a neighbour was restarted"
        await until_victim(lambda: node.agent.parts.workers[f"uid-{VICTIM}"].terminated, "the victim ended")
        if trap.operation != "checkpoint.remove":  # which comes last
            trap.heal()
        await node.until(
            lambda: node.agent.parts.workers[f"uid-{VICTIM}"].terminated, "the victim ended once all was well"
        )
        node.assign(pods["leaves"], pods[VICTIM], gone=True)
        await node.until(lambda: len(node.agent.parts.workers) == 2, "nothing is left of it")
        await until_victim(lambda: "checkpoint.remove" in trap.seen, "its record is removed")
        assert not trap.blocked_the_loop, f"{trap.operation} waits for a disk and holds everybody up"
    finally:
        await node.stop()
    return node


@pytest.mark.release
@pytest.mark.usefixtures("fake_mounts")
async def test_whatever_fails_about_one_pod_leaves_its_neighbours_alone(tmp_path: Path, pod: Any) -> None:
    """Every operation on a pod in turn, found by watching one live undisturbed. All may fail, and all but the agent's
    own records hang.
    """
    watched = Trap()
    (tmp_path / "undisturbed").mkdir()
    await live(tmp_path / "undisturbed", pod, watched)
    assert len(watched.seen) > 15
    traps = [Trap(operation, error) for operation in watched.seen for error in FAILURES.values()]
    traps += [Trap(operation) for operation in watched.seen if not operation.startswith("checkpoint")]
    roots = [tmp_path / str(number) for number in range(len(traps))]
    for root in roots:
        root.mkdir()
    await asyncio.gather(*(live(root, pod, trap) for root, trap in zip(roots, traps, strict=True)))
    assert [trap.operation for trap in traps if not trap.sprung] == []


async def test_a_place_is_not_held_for_ever() -> None:
    slots = Slots(1, longest_s=0.01)

    async def hang() -> None:
        async with slots:
            await asyncio.Event().wait()

    hanging = asyncio.ensure_future(hang())
    await asyncio.sleep(0)
    async with slots:
        assert not hanging.done()
    hanging.cancel()
    await asyncio.gather(hanging, return_exceptions=True)
    async with slots:
        with pytest.raises(ZeroDivisionError):
            await in_thread(lambda: 1 // 0)


@pytest.mark.parametrize("error", [SystemExit(1), KeyboardInterrupt(), StopIteration(), asyncio.CancelledError()])
async def test_a_thread_that_raises_a_special_exception_fails_only_its_caller(error: BaseException) -> None:
    def fail() -> None:
        raise error

    with pytest.raises(RuntimeError, match="fail raised") as caught:
        await asyncio.wait_for(in_thread(fail), 5)
    assert caught.value.__cause__ is error


async def no_pause(_: float) -> None:
    await asyncio.sleep(0)


async def test_a_loop_that_something_else_gives_up_is_started_again() -> None:
    rounds = 0

    async def work() -> None:
        nonlocal rounds
        rounds += 1
        if rounds == 1:
            raise asyncio.CancelledError  # as gRPC says that a call is over
        await asyncio.Event().wait()

    task = asyncio.create_task(keep_running("work", work, no_pause))
    while rounds < 2:
        await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_loop_ends_when_cancelled_even_if_it_fails_just_then():
    begun = asyncio.Event()

    async def work():
        begun.set()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            raise ValueError from None

    task = asyncio.create_task(keep_running("work", work, no_pause))
    await begun.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
