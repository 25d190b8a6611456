"""Generated pods whose containers and hooks take time, on a node whose agent dies at a chosen step.

A step is a write of the checkpoint, or the moment after a call that changes something in the runtime. A dead agent
writes nothing more, and its calls never return.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from steersman.types import Pod
from steersman_common.kubelet.state import PodLocal
from steersman_node.pods.worker import PodWorker
from steersman_node.runtime.interface import Container, ContainerSpec, Exit
from tests.support.fake_runtime import FakeProcess, FakeRuntime
from tests.unit.node.conftest import ManualTime, Node, make_pod, settle

FOREVER = 1000


@dataclass(frozen=True)
class Script:
    """What a container does. Times are seconds, and None means that it has no such hook or probe."""

    name: str
    role: str = "main"  # or init, or sidecar
    runs: int = FOREVER
    stops_in: int = 0  # after its stop signal
    post_start: int | None = None
    post_start_fails: bool = False
    pre_stop: int | None = None
    startup_probe: int | None = None
    has_image: bool = True

    def document(self) -> dict[str, Any]:
        hooks = {"postStart": self.post_start, "preStop": self.pre_stop}
        document: dict[str, Any] = {
            "name": self.name,
            "image": "busybox" if self.has_image else "missing",
            "lifecycle": {hook: {"exec": {"command": [hook]}} for hook, time in hooks.items() if time is not None},
        }
        if self.role == "sidecar":
            document["restartPolicy"] = "Always"
        if self.startup_probe is not None:
            document["startupProbe"] = {"exec": {"command": ["probe"]}, "periodSeconds": 1, "failureThreshold": 99}
        return document


@dataclass(frozen=True)
class Scenario:
    scripts: tuple[Script, ...]
    grace: int = 30
    deleted_at: int = FOREVER

    def document(self, *, deleted: bool = False) -> dict[str, Any]:
        deletion = {"deletionTimestamp": "2026-01-01T00:00:30Z", "deletionGracePeriodSeconds": self.grace}
        return make_pod(
            metadata=deletion if deleted else {},
            restartPolicy="Never",
            terminationGracePeriodSeconds=self.grace,
            initContainers=[script.document() for script in self.scripts if script.role != "main"],
            containers=[script.document() for script in self.scripts if script.role == "main"],
        )


def generate(seed: int) -> Scenario:
    pick = random.Random(seed).choice
    is_job = pick([False, False, True])

    def script(name: str, role: str) -> Script:
        stops_in = pick([0, 1, 3, FOREVER])
        if role == "init":
            return Script(name, role, runs=pick([1, 2]), stops_in=stops_in)
        return Script(
            name,
            role,
            runs=pick([4, 5]) if is_job and role == "main" else FOREVER,
            stops_in=stops_in,
            post_start=pick([None, 0, 2, 3]),
            post_start_fails=role == "main" and pick([False] * 5 + [True]),
            pre_stop=pick([None, 0, 2, FOREVER]),
            startup_probe=pick([None, 2]),
            has_image=is_job or role == "sidecar" or pick([True] * 5 + [False]),
        )

    roles = [pick(["init", "sidecar", "sidecar"]) for _ in range(pick([0, 1, 2, 3]))] + ["main"] * pick([1, 2, 3])
    scripts = tuple(script(f"{role}-{index}", role) for index, role in enumerate(roles))
    return Scenario(scripts, pick([0, 4, 6, 10]), FOREVER if is_job else pick([1, 3, 6, 20, 20]))


class Hook(FakeProcess):
    def __init__(self, run: Callable[[], Awaitable[int]]) -> None:
        super().__init__(0, b"", b"")
        self._run = run

    async def wait(self) -> int:
        return await self._run()


class ScriptedRuntime(FakeRuntime):
    """Plays the scripts. `history` has the time, event and container of everything that happened, in order."""

    def __init__(self, time: ManualTime, scripts: Sequence[Script], dies_at: int | None) -> None:
        super().__init__(time.clock, images=("busybox",))
        self.history: list[tuple[float, str, str]] = []
        self.steps = 0
        self.is_agent_dead = False
        self.timers: list[asyncio.Future[None]] = []
        self._time = time
        self._began = time.clock.monotonic()
        self._scripts = {script.name: script for script in scripts}
        self._dies_at = dies_at
        self._exited: dict[str, asyncio.Event] = {}

    @property
    def now(self) -> float:
        return self._time.clock.monotonic() - self._began

    def times(self, event: str, name: str) -> list[float]:
        return [time for time, *what in self.history if what == [event, name]]

    def count_step(self) -> None:
        self.steps += 1
        self.is_agent_dead = self.is_agent_dead or self.steps == self._dies_at

    async def _hang_if_dead(self) -> None:
        if self.is_agent_dead:
            await asyncio.Event().wait()

    async def _step(self) -> None:
        self.count_step()
        await self._hang_if_dead()

    def _note(self, event: str, container_id: str) -> Script:
        name = self.specs[container_id].key.container
        self.history.append((self.now, event, name))
        return self._scripts[name]

    def _exit_in(self, seconds: float, container_id: str, code: int) -> None:
        async def run() -> None:
            await self._time.sleep(seconds)
            with suppress(KeyError):
                self.exit(container_id, code)

        self.timers.append(asyncio.ensure_future(run()))

    async def _exits_within(self, seconds: float, container_id: str) -> bool:
        exited = self._exited[container_id]
        waiters = [asyncio.ensure_future(self._time.sleep(seconds)), asyncio.ensure_future(exited.wait())]
        self.timers += waiters
        await asyncio.wait(waiters, return_when=asyncio.FIRST_COMPLETED)
        return exited.is_set()

    def exit(self, container_id: str, code: int = 0, reason: str = "") -> None:
        if self._containers[container_id].running:
            self._note("exit", container_id)
            self._exited[container_id].set()
        super().exit(container_id, code, reason)

    async def start_container(self, spec: ContainerSpec) -> Container:
        await self._hang_if_dead()
        existing = set(self._containers)
        container = await super().start_container(spec)
        if container.id not in existing:
            self._exited[container.id] = asyncio.Event()
            self._exit_in(self._note("start", container.id).runs, container.id, 0)
        await self._step()
        return container

    async def signal(self, container_id: str) -> bool:
        await self._hang_if_dead()
        if self._container(container_id).running:
            self._exit_in(self._note("signal", container_id).stops_in, container_id, 143)
        await self._step()
        return True

    async def stop(self, container_id: str, grace_seconds: float, _signal: int | None = None) -> Exit:
        if grace_seconds > 0:
            await self.signal(container_id)
            await self._exits_within(grace_seconds, container_id)
        await self._hang_if_dead()
        if self._container(container_id).running:
            self._note("kill", container_id)
        ended = await super().stop(container_id, 0)
        await self._step()
        return ended

    async def remove(self, container_id: str) -> None:
        await self._hang_if_dead()
        if container_id in self._containers and self._containers[container_id].running:
            self._note("kill", container_id)
        await super().remove(container_id)
        await self._step()

    async def exec(self, container_id: str, argv: Sequence[str], **_: Any) -> FakeProcess:
        await self._hang_if_dead()
        await super().exec(container_id, argv)
        (command,) = argv
        script = self._note(command, container_id)
        if command == "probe":
            passes = self.now >= self.times("start", script.name)[-1] + script.startup_probe
            return FakeProcess(0 if passes else 1, b"", b"")

        async def run() -> int:
            if await self._exits_within(script.pre_stop if command == "preStop" else script.post_start, container_id):
                return 137
            self._note(f"{command} ended", container_id)
            await self._step()
            return int(command == "postStart" and script.post_start_fails)

        await self._step()
        return Hook(run)


class ScriptedNode(Node):
    """Runs one scenario."""

    def __init__(self, root: Path, scenario: Scenario, dies_at: int | None = None) -> None:
        super().__init__(root)
        self.scenario = scenario
        self.runtime = ScriptedRuntime(self.time, scenario.scripts, dies_at)
        save = self.checkpoint._write

        def save_unless_dead(*record: Any) -> None:
            if not self.runtime.is_agent_dead:
                save(*record)
                self.runtime.count_step()

        self.checkpoint._write = save_unless_dead

    @property
    def worker(self) -> PodWorker:
        return self.workers["uid-web"]

    async def boot(self) -> None:
        self.runtime.is_agent_dead = False
        await super().boot()

    async def begin(self, raw: bytes, local: PodLocal | None = None) -> PodWorker:
        worker = self.workers["uid-web"] = PodWorker(self.host, Pod.decode(raw), raw, local)
        worker.update(worker.desired, raw)
        self.tasks.append(asyncio.ensure_future(worker.run()))
        await settle()
        return worker

    async def play(self, each_second: Callable[[], None] = lambda: None, until_s: int = 90) -> None:
        """Run the pod until it is torn down. A dead agent is replaced at once."""
        await self.boot()
        await self.start(self.scenario.document())
        try:
            while True:
                await self._deliver_deletion()
                if self.runtime.is_agent_dead:
                    await self.restart()
                    await self._deliver_deletion()  # from the control plane, a moment after the checkpoint
                    await self.time.advance(0)
                each_second()
                if self.worker.torn_down or self.runtime.now >= until_s:
                    return
                await self.time.advance(1)
        finally:
            await self.kill()
            for timer in self.runtime.timers:
                timer.cancel()

    async def _deliver_deletion(self) -> None:
        if self.runtime.now >= self.scenario.deleted_at:
            await self.update(self.worker, self.scenario.document(deleted=True))
