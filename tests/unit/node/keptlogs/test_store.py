"""What a node keeps of deleted pods' logs, from the pod's start to the erasure."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from steersman.types import Namespace
from steersman.types.meta import ObjectMeta
from steersman_common.nodes.inspections import ListKeptLogs, ReadKeptLog
from steersman_common.pods.keptlogs import KeptPod, Owner
from steersman_node.keptlogs import files
from steersman_node.keptlogs import store as module
from steersman_node.pods.podworkers import PodWorkers
from steersman_node.pods.worker import PodWorker
from steersman_node.runtime.stdio.logs import frame, timestamp
from tests.unit.node.conftest import Node, make_pod, settle
from tests.unit.node.pressure.disks import MI, Disk, writer

DAY_S = 86_400


class Agent:
    """The pod workers and the kept logs of a node whose namespace has the UID `first`."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.directory = node.root / "keptlogs"

    async def start(self, namespace_uid: str = "first") -> None:
        node = self.node
        self.set_namespace(namespace_uid)
        self.workers = PodWorkers(node.host, Mock(), node.kept_logs)
        self.workers.adopt(node.checkpoint.load())
        node.tasks.append(asyncio.ensure_future(node.kept_logs.run()))
        await settle()
        node.assignments.synced = True

    async def restart(self, namespace_uid: str = "first") -> None:
        """Kill the agent. The next one finds that its pods were deleted."""
        await self.workers.close()
        await self.node.kill()
        await self.node.boot()
        await self.start(namespace_uid)
        await self.delete()

    def set_namespace(self, uid: str, created: str = "") -> None:
        metadata = ObjectMeta(name="default", uid=uid, creation_timestamp=created)
        self.node.assignments.objects["Namespace"]["default"] = Namespace(metadata=metadata)

    async def run(self, name: str = "web", output: bytes = b"hello\n", **spec: Any) -> None:
        self.node.assignments.seed(msgspec.json.encode(make_pod(name, **spec)))
        self.workers.follow()
        await settle()
        await self.print(output)

    async def print(self, output: bytes, container: str = "main") -> None:
        self._append(Path((await self.node.running(container)).log_path), output)

    def _append(self, path: Path, output: bytes) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("ab") as file:
            file.write(frame(output, "stdout", timestamp(self.node.time.clock.now())))

    async def delete(self) -> None:
        self.node.assignments.pods.clear()
        self.workers.follow()
        await self.node.until(lambda: not self.workers)
        await settle()

    async def find(self, namespace_uid: str = "first", **question: Any) -> tuple[KeptPod, ...]:
        return (await self.node.kept_logs.find(ListKeptLogs(namespace_uid, **question))).pods

    async def read(self, *, previous: bool = False, **options: Any) -> bytes | None:
        (pod,) = await self.find()
        log = pod.log(previous=previous)
        assert log is not None
        question = ReadKeptLog("first", pod.name, pod.uid, log.container, log.previous, **options)
        return await self.node.kept_logs.read(question)

    def stored(self) -> list[str]:
        return [path.name for path in self.directory.glob("*")]


@pytest.fixture
async def agent(node: Node) -> AsyncIterator[Agent]:
    agent = Agent(node)
    await agent.start()
    yield agent
    await agent.workers.close()


async def test_the_log_is_kept_where_no_collector_looks(agent: Agent) -> None:
    await agent.run()
    await agent.delete()
    assert await agent.read() == b"hello\n"
    assert not [*agent.node.root.glob("logs/*"), *agent.node.root.glob("loglinks/*")]
    assert agent.directory.stat().st_mode & 0o077 == 0


async def test_a_pod_that_was_only_stopped_has_not_failed(agent: Agent) -> None:
    await agent.run()
    await agent.delete()
    (pod,) = await agent.find()
    assert (pod.failed, pod.logs[0].ending) == (False, "was stopped")


@pytest.mark.parametrize("crashes", [1, 2, 3])
async def test_the_instance_before_a_restart_is_kept(agent: Agent, crashes: int) -> None:
    await agent.run(output=b"")
    for number in range(crashes):
        await agent.node.time.advance(60)
        await agent.print(b"crash %d\n" % number)
        await agent.node.exit(code=3)
    await agent.delete()
    (pod,) = await agent.find()
    assert await agent.read(previous=True) == b"crash %d\n" % (crashes - 1)
    assert (failure := pod.failure()) is not None
    assert failure.exit_code == 3


async def test_a_failed_init_container_is_the_log_to_show(agent: Agent) -> None:
    containers = [{"name": "app", "image": "busybox"}]
    await agent.run(containers=containers, initContainers=[{"name": "main", "image": "busybox"}], restartPolicy="Never")
    await agent.node.exit(code=4)
    await agent.delete()
    assert (await agent.find())[0].failed
    assert await agent.read() == b"hello\n"


@pytest.mark.parametrize(("age_s", "reason"), [(2, ""), (30, "NotReady")])
async def test_a_release_that_never_became_ready_has_failed(agent: Agent, age_s: int, reason: str) -> None:
    probe = {"tcpSocket": {"port": 80}, "periodSeconds": 10, "initialDelaySeconds": 5}
    await agent.run(containers=[{"name": "main", "image": "busybox", "readinessProbe": probe}])
    agent.node.time.clock.advance(age_s)
    await agent.delete()
    assert (await agent.find())[0].reason == reason


async def test_a_crash_of_long_ago_is_no_failure(agent: Agent) -> None:
    await agent.run()
    await agent.node.exit(code=3)
    await agent.node.time.advance(30)
    agent.node.time.clock.advance(8 * DAY_S)
    await agent.delete()
    assert not (await agent.find())[0].failed


async def test_only_the_end_of_a_long_log_is_kept_in_whole_lines(agent: Agent) -> None:
    await agent.run(output=b"".join(b"line %d\n" % number for number in range(20_000)))
    await agent.delete()
    lines = (await agent.read() or b"").splitlines()
    assert lines == [b"line %d" % number for number in range(20_000 - len(lines), 20_000)]
    assert 2_000 < len(lines) < 20_000
    assert (await agent.find())[0].logs[0].is_cut
    assert await agent.read(tail_lines=2) == b"line 19998\nline 19999\n"


def test_the_end_of_a_log_spans_a_rotation(tmp_path: Path) -> None:
    (tmp_path / "0.log.1").write_bytes(b"one\ntwo\n")
    (tmp_path / "0.log").write_bytes(b"end\n")
    assert files.tail(tmp_path / "0.log", 8) == (b"two\nend\n", True)
    assert files.tail(tmp_path / "0.log", 12) == (b"one\ntwo\nend\n", False)


async def test_a_pod_is_found_by_its_workload_after_an_agent_restart(agent: Agent) -> None:
    job = {"apiVersion": "batch/v1", "kind": "Job", "name": "by-hand", "uid": "1", "controller": True}
    agent.node.assignments.workloads["uid-web"] = Owner("CronJob", "nightly", "2")
    await agent.run(metadata={"ownerReferences": [job], "labels": {"app": "web"}})
    await agent.restart()
    for owner in (Owner("Job", "by-hand"), Owner("CronJob", "nightly", "2")):
        assert len(await agent.find(owner=owner)) == 1
    assert len(await agent.find(selector="app=web")) == 1
    assert not await agent.find(owner=Owner("CronJob", "nightly", "3"))
    assert not await agent.find(selector="app=db")


async def test_a_reused_name_has_a_log_for_each_pod(agent: Agent) -> None:
    for uid in ("old", "new"):
        await agent.run("db-0", metadata={"uid": uid})
        await agent.node.time.advance(5)
        await agent.delete()
    assert [pod.uid for pod in await agent.find(pod="db-0")] == ["new", "old"]


@pytest.mark.parametrize("step", ["copy", "delete originals", "delete checkpoint"])
async def test_an_agent_that_is_killed_at_any_step_loses_nothing(agent: Agent, step: str) -> None:
    def write_half(directory: Path, *_: object) -> None:
        directory.mkdir(exist_ok=True)
        (directory / ".uid-web.new").write_bytes(b'{"pod":')
        raise asyncio.CancelledError

    await agent.run()
    with pytest.MonkeyPatch.context() as patch:
        if step == "copy":
            patch.setattr(files, "write", write_half)
        elif step == "delete originals":
            patch.setattr(PodWorker, "remove_logs", Mock(side_effect=asyncio.CancelledError))
        else:
            patch.setattr(agent.node.checkpoint, "remove", Mock(side_effect=asyncio.CancelledError))
        await agent.delete()
    assert agent.node.checkpoint.directories() == ["uid-web"]
    await agent.restart()
    assert await agent.read() == b"hello\n"
    assert (agent.stored(), agent.node.checkpoint.directories()) == (["uid-web"], [])


async def test_a_file_that_a_power_cut_has_shortened_is_deleted(agent: Agent) -> None:
    await agent.run()
    await agent.delete()
    path = agent.directory / "uid-web"
    path.write_bytes(path.read_bytes()[:-3])
    await agent.restart()
    assert (await agent.find(), agent.stored()) == ((), [])


async def test_logs_expire_after_seven_days(agent: Agent) -> None:
    await agent.run()
    await agent.delete()
    agent.node.time.clock.advance(7 * DAY_S - 60)
    await agent.node.time.advance(30)
    assert agent.stored() == ["uid-web"]
    await agent.node.time.advance(60)
    assert (await agent.find(), agent.stored()) == ((), [])


async def test_logs_go_with_their_namespace(agent: Agent) -> None:
    await agent.run()
    await agent.delete()
    agent.set_namespace("second")
    assert not await agent.find("second")
    assert await agent.node.kept_logs.read(ReadKeptLog("second", "web", "uid-web", "main")) is None
    await agent.node.time.advance(module.PERIOD_S)
    assert not agent.stored()


async def test_a_namespace_that_was_recreated_while_the_node_was_off_gets_nothing(agent: Agent) -> None:
    await agent.run()
    await agent.restart("second")
    assert (await agent.find("second"), agent.stored()) == ((), [])


async def test_a_pod_from_an_older_agent_is_not_filed_under_a_younger_namespace(agent: Agent) -> None:
    del agent.node.assignments.objects["Namespace"]["default"]
    await agent.run(metadata={"creationTimestamp": "2026-01-01T00:00:00Z"})
    agent.set_namespace("second", created="2026-01-02T00:00:00Z")
    await agent.delete()
    assert not agent.stored()


async def test_nothing_is_erased_before_the_namespaces_are_known(agent: Agent) -> None:
    await agent.run()
    await agent.delete()
    agent.node.assignments.synced = False
    agent.node.assignments.objects["Namespace"].clear()
    await agent.node.time.advance(2 * module.PERIOD_S)
    assert agent.stored() == ["uid-web"]


async def test_turning_it_off_erases_the_logs_and_keeps_no_more(agent: Agent) -> None:
    await agent.run()
    await agent.delete()
    agent.node.kept_logs_bytes = 0
    await agent.restart()
    await agent.run("other")
    await agent.delete()
    assert not agent.stored()
    assert "--kept-logs-size=0" in (await agent.node.kept_logs.find(ListKeptLogs("first"))).notes[0]


async def test_the_budget_holds_and_spares_a_failure(agent: Agent) -> None:
    agent.node.kept_logs_bytes = MI
    await agent.restart()
    await agent.run("crashed", restartPolicy="Never")
    await agent.node.exit(code=1)
    await agent.delete()
    for number in range(8):
        await agent.run(f"web-{number}", output=b"x" * 100 * 3_000)
        await agent.delete()
    assert sum(path.stat().st_size for path in agent.directory.iterdir()) <= MI
    assert {"uid-crashed", "uid-web-7"} <= set(agent.stored())


@pytest.mark.parametrize("fault", ["low", "full"])
async def test_a_pod_is_cleaned_up_on_a_full_disk(agent: Agent, fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    await agent.run()
    if fault == "low":
        agent.node.spare_bytes = 0
    else:
        monkeypatch.setattr(files, "write", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    await agent.delete()
    assert not [*agent.stored(), *agent.node.checkpoint.directories(), *agent.node.root.glob("logs/*")]
    assert "lack of disk space" in (await agent.node.kept_logs.find(ListKeptLogs("first"))).notes[0]


async def test_disk_pressure_takes_the_logs_before_images_and_pods(agent: Agent, pod: Any) -> None:
    await agent.run()
    await agent.delete()
    worker = await writer(agent.node, pod, "hog", MI)
    disk = Disk(agent.node)
    disk.images = MI
    read = disk.read

    def read_with_logs() -> Any:
        disk.taken = 95 * MI if agent.stored() else 0
        return read()

    disk.read = read_with_logs
    await agent.node.time.advance(5)
    assert (agent.stored(), disk.images, worker.status()["phase"]) == ([], MI, "Running")
    assert not agent.node.host.pressure
    assert len(agent.node.messages("KeptLogsErased")) == 1


async def test_pressure_on_another_disk_takes_nothing(agent: Agent) -> None:
    await agent.run()
    await agent.delete()
    assert not await agent.node.kept_logs.give_way(agent.node.root.stat().st_dev + 1)
    assert agent.stored()


async def test_a_stalled_disk_holds_up_neither_searches_nor_evictions(
    agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    await agent.run()
    await agent.delete()
    monkeypatch.setattr(module, "SEARCH_WAIT_S", 0.01)
    monkeypatch.setattr(module, "ERASURE_WAIT_S", 0.01)
    recovered = asyncio.Event()

    async def stalled(function: Any, *arguments: Any) -> Any:
        await recovered.wait()
        return function(*arguments)

    agent.node.host.in_thread = stalled
    assert not await agent.node.kept_logs.give_way(agent.node.root.stat().st_dev)
    with pytest.raises(OSError, match="stalled"):
        await agent.find()
    recovered.set()
    await settle()
    assert not agent.stored()
