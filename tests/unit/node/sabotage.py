"""A whole agent on a fake runtime, in which whatever is done for one pod can be made to fail, or to hang."""

from __future__ import annotations

import asyncio
import datetime as dt
import errno
import inspect
import os
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import grpc
import msgspec

from steersman.clock import SeededEntropy, SystemClock
from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_net.view import NetworkView, PolicyView
from steersman_node.agent.agent import Agent
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.runtime.interface import RuntimeFailure
from steersman_node.settings.agent import AgentConfig
from tests.support.fake_runtime import FakeRuntime
from tests.support.patience import PATIENCE_S

SPEED = 25.0  # how much faster than the machine's the agent's time goes
VICTIM = "victim"


class FastClock:
    def __init__(self) -> None:
        self._clock = SystemClock()
        self._began, self._zero = self._clock.now(), self._clock.monotonic()

    def monotonic(self) -> float:
        return self._zero + (self._clock.monotonic() - self._zero) * SPEED

    def now(self) -> dt.datetime:
        return self._began + dt.timedelta(seconds=self.monotonic() - self._zero)


async def fast_sleep(seconds: float) -> None:
    await asyncio.sleep(max(0.0, seconds) / SPEED)


class Unreachable:
    """The way to a control plane that is away."""

    def get_state(self, try_to_connect: bool = False) -> Any:
        return grpc.ChannelConnectivity.CONNECTING

    async def close(self) -> None:
        return


class Network:
    def __init__(self) -> None:
        self.attached: set[str] = set()

    async def start(self, _cidr: str) -> None:
        return

    async def attach(self, uid: str, _netns: str, _ip: str, _ports: Any, _second_ip: str = "") -> None:
        self.attached.add(uid)

    async def detach(self, uid: str) -> None:
        self.attached.discard(uid)

    async def retain(self, _uids: Any) -> None:
        return

    underlay = None

    async def self_test(self, _paths: object) -> None:
        return

    async def sync(self, _view: Any) -> None:
        return

    async def set_ranges(self, *_ranges: Any) -> None:
        pass

    async def protect(self, _protection: Any) -> None:
        pass

    async def apply_policies(self, _policies: Any) -> None:
        return

    async def stop(self) -> None:
        return


class Trap:
    """What becomes of one operation on the victim: it raises what `error` makes, or, without that, hangs until `heal`."""

    def __init__(self, operation: str = "", error: Callable[[], Exception] | None = None) -> None:
        self.operation = operation
        self.error = error
        self.sprung = 0
        self.blocked_the_loop = False
        self.seen: set[str] = set()  # every operation on the victim
        self._healed = threading.Event()

    def heal(self) -> None:
        self._healed.set()

    def meets(self, name: str) -> bool:
        self.seen.add(name)
        if name != self.operation or self._healed.is_set():
            return False
        self.sprung += 1
        return True

    def sync(self) -> None:
        if self.error is not None:
            raise self.error()
        if threading.current_thread() is threading.main_thread():
            self.blocked_the_loop = True
            return
        self._healed.wait(PATIENCE_S)

    async def wait(self) -> None:
        if self.error is not None:
            raise self.error()
        while not self._healed.is_set():
            await asyncio.sleep(0.01)


class Trapped:
    """A part of the agent, with the trap before each of its methods."""

    def __init__(self, part: Any, name: str, trap: Trap, about: Callable[[Any], bool]) -> None:
        self._part, self._name, self._trap, self._about = part, name, trap, about

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._part, name)
        if not callable(method) or name == "directory":
            return method
        operation = f"{self._name}.{name}"

        def concerned(args: tuple[Any, ...]) -> bool:
            return any(self._about(argument) for argument in args)

        if inspect.iscoroutinefunction(method):

            async def call(*args: Any, **options: Any) -> Any:
                if concerned(args) and self._trap.meets(operation):
                    await self._trap.wait()
                return await method(*args, **options)

            return call

        def call_now(*args: Any, **options: Any) -> Any:
            if concerned(args) and self._trap.meets(operation):
                self._trap.sync()
            return method(*args, **options)

        return call_now


class Node:
    """One node: `assign` stands in for the control plane."""

    def __init__(self, root: Path, trap: Trap) -> None:
        self.clock = FastClock()
        self.runtime = FakeRuntime(self.clock, images=("busybox", "victims-own"))
        self.trap = trap
        self.revision = 0
        self.agent = Agent(
            AgentConfig("node-1", "127.0.0.1", root),
            Trapped(self.runtime, "runtime", trap, self._about_victim),
            lambda _: Trapped(Network(), "network", trap, self._about_victim),
            ["127.0.0.1:1"],
            lambda _: Unreachable(),  # type: ignore[arg-type, return-value]
            self.clock,
            SeededEntropy(1),
            save_members=lambda _: None,
            sleep=fast_sleep,
        )
        host = self.agent.parts.pod_host
        host.volumes = Trapped(host.volumes, "volumes", trap, self._about_victim)  # type: ignore[assignment]
        host.checkpoint = Trapped(host.checkpoint, "checkpoint", trap, self._about_victim)  # type: ignore[assignment]
        self.recorded: list[tuple[str, str]] = []  # pod and reason
        record = self.agent.parts.reporter.event

        def event(document: bytes) -> None:
            event = msgspec.json.decode(document)
            self.recorded.append((event["involvedObject"]["name"], event["reason"]))
            record(document)

        host.events._sink = event

    def _about_victim(self, argument: Any) -> bool:
        """Whether an argument of an operation names the victim: its uid, image, one of its containers."""
        if isinstance(argument, Surroundings | NetworkView | PolicyView):
            return False  # it names everybody's
        held = self.runtime._containers.get(argument) if isinstance(argument, str) else None
        return VICTIM in repr(argument if held is None else held)

    async def start(self) -> None:
        self.task = asyncio.ensure_future(self.agent.run())
        await self.until(lambda: self.agent.parts.status.started)
        await self.agent.welcomed(node_pb2.Welcome(pod_cidr="10.244.1.0/24", cluster_domain="cluster.local"))
        self.assign(synced=True)

    async def stop(self) -> None:
        self.trap.heal()
        self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)

    def assign(self, *documents: dict[str, Any], synced: bool = False, gone: bool = False) -> None:
        self.revision += 1
        changes = node_pb2.Changes(revision=self.revision, synced=synced)
        for document in documents:
            metadata = document["metadata"]
            metadata["resourceVersion"] = str(self.revision)
            changes.events.add(
                kind=pb.WatchEvent.DELETED if gone else pb.WatchEvent.MODIFIED,
                object=pb.Object(
                    kind=document["kind"],
                    namespace=metadata["namespace"],
                    name=metadata["name"],
                    uid=metadata["uid"],
                    revision=self.revision,
                    json=msgspec.json.encode(document),
                ),
            )
        self.agent.changes(changes)

    async def until(self, condition: Callable[[], Any], what: str = "") -> None:
        deadline = asyncio.get_running_loop().time() + PATIENCE_S
        while not condition():
            assert asyncio.get_running_loop().time() < deadline, f"{self.trap.operation}: {what} did not come true"
            assert not getattr(self, "task", None) or not self.task.done(), "the agent ended"
            await asyncio.sleep(0.002)

    def running(self, pod: str) -> list[str]:
        """The ids of a pod's running containers."""
        return [c.id for c in self.runtime._containers.values() if c.running and c.key.pod == pod]

    def ready(self, pod: str) -> bool:
        found = self.agent.parts.workers.find("default", pod)
        return found is not None and all(c.ready for c in found[1].containers.values()) and bool(self.running(pod))

    def file(self, pod: str) -> str:
        path = self.agent.parts.config.data_dir / "pods" / f"uid-{pod}" / "volumes" / "conf" / "key"
        return path.read_text() if path.exists() else ""


def config_map(pod: str, value: str) -> dict[str, Any]:
    metadata = {"name": f"conf-{pod}", "namespace": "default", "uid": f"conf-uid-{pod}"}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"key": value}}


FAILURES: dict[str, Callable[[], Exception]] = {
    "no space": lambda: OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)),
    "input/output error": lambda: OSError(errno.EIO, os.strerror(errno.EIO)),
    "runtime's refusal": lambda: RuntimeFailure("CreateContainerError", "the runtime refuses"),
    "a fault of ours": lambda: KeyError("never thought of"),
}
