"""Which containers the runtime adopts, with a containerd that is only lists."""

import datetime as dt
from types import SimpleNamespace

import pytest

from steersman.clock import ManualClock
from steersman_node.runtime import runtime as module
from steersman_node.runtime.containerd import containers_pb2, snapshots_pb2, task_pb2, tasks_pb2
from steersman_node.runtime.containers.records import LABEL
from steersman_node.runtime.interface import ContainerKey, RuntimeFailure
from steersman_node.runtime.oci import spec


class Lists:
    """Containers by id, with their labels; each has a task that runs."""

    def __init__(self):
        self.held = {}
        self.metadata, self.snapshotter = (("containerd-namespace", "test"),), "none"
        gone = self._gone
        self.containers = SimpleNamespace(List=self._containers, Delete=gone)
        self.tasks = SimpleNamespace(List=self._tasks, Delete=gone)
        self.snapshots = SimpleNamespace(List=self._snapshots, Remove=gone)

    async def _containers(self, _request, **_options):
        records = [containers_pb2.Container(id=name, labels=labels) for name, labels in self.held.items()]
        return containers_pb2.ListContainersResponse(containers=records)

    async def _tasks(self, _request, **_options):
        tasks = [task_pb2.Process(id=name, status=task_pb2.RUNNING) for name in self.held]
        return tasks_pb2.ListTasksResponse(tasks=tasks)

    async def _snapshots(self, _request, **_options):
        yield snapshots_pb2.ListSnapshotsResponse()

    async def _gone(self, request, **_options):
        if isinstance(request, containers_pb2.DeleteContainerRequest):
            self.held.pop(request.id, None)


@pytest.fixture
def runtime(tmp_path, monkeypatch):
    client = Lists()
    monkeypatch.setattr(module, "Containerd", lambda _socket: client)
    runtime = module.ContainerdRuntime("", tmp_path, clock=ManualClock(), binary="", limits=spec.HostLimits())
    runtime._reconciler.ready.set()
    return runtime


async def test_a_start_that_was_given_up_is_removed_and_not_adopted_when_containerd_is_back(runtime):
    runtime._containers.under_way["coming"] = None
    runtime._client.held = {name: {LABEL + "pod-uid": "uid"} for name in ("coming", "given-up")}
    await runtime._reconciler.reconcile()
    assert list(runtime._client.held) == ["coming"]
    assert await runtime.containers() == []


async def test_what_somebody_runs_by_hand_beside_our_containers_is_left_alone(runtime):
    runtime._client.held = {"debugging": {}}
    await runtime._garbage.sweep()
    assert list(runtime._client.held) == ["debugging"]


async def test_a_container_whose_start_cannot_be_written_down_is_known_all_the_same(runtime, monkeypatch):
    async def created(_spec, _pid):
        runtime._containers.under_way["c1"] = None
        return "c1", (7, None)  # and no directory to write to

    monkeypatch.setattr(runtime._starter, "_create_with_new_id", created)
    image = SimpleNamespace(name="image", repo_digest="", stop_signal="")
    sandbox = SimpleNamespace(share_pid=False)
    key = ContainerKey("uid", "default", "web", "main")
    started = await runtime.start_container(
        SimpleNamespace(
            key=key,
            image=image,
            sandbox=sandbox,
            target="",
            pid_namespace_of=0,
            stop_signal="",
            log_path="",
            labels=(),
            keeps_layer=False,
        )
    )
    assert (started.id, started.pid, started.started_at.tzinfo) == ("c1", 7, dt.UTC)
    assert await runtime.containers() == [started]


@pytest.mark.parametrize(
    "why",
    [
        "ttrpc: closed: unknown",
        "failed to start shim: remove pre-existing socket: remove /run/x: no such file or directory: exit status 1",
        "failed to start shim: create new shim socket: chmod /run/x: no such file or directory: exit status 1",
        "unable to retrieve OCI runtime error (open /run/x/log.json: no such file or directory): shutdown: unknown",
    ],
    ids=["it had ended", "its socket went", "the new one's went", "it ended meanwhile"],
)
async def test_a_start_that_its_shim_ended_under_is_tried_again(runtime, monkeypatch, why):
    tries = []

    async def create(container_id, _spec, _pid):
        tries.append(container_id)
        if len(tries) == 1:
            raise RuntimeFailure("RunContainerError", why)
        return 7

    monkeypatch.setattr(runtime._creator, "create", create)
    wanted = SimpleNamespace(key=ContainerKey("uid", "default", "web", "main"))
    assert await runtime._starter._create_with_new_id(wanted, 0) == (tries[1], 7)
