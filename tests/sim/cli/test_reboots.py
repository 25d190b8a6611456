"""The steps of reboot.yml, and the notes about replicas on one node, in a simulated cluster of three nodes.

`tests/provisioning/test_reboot.py` runs the playbook itself.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing
from unittest.mock import AsyncMock

import click
import pytest

from steersman.clock import ManualClock
from steersman.simulation import Simulation
from steersman.types import Node, Pod
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.commands.admin._crowding import CODE, mention_crowded_replicas
from steersman_cli.commands.admin.reboots import effects, spreading, turn
from steersman_cli.commands.admin.reboots.effects import Allowed
from steersman_cli.commands.admin.reboots.plan import control_plane_outages, plan_nodes
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_common.pods import stopping
from steersman_control.api.simulations import Start, chunks_of
from steersman_control.simulation import session
from steersman_control.simulation.loop import SimulatedLoop
from tests.sim.undo.world import CLAIM, POD, SETTINGS, caller, job, manifest, simulated, workload

NODES = ["node-1", "node-2", "node-3"]
TIMEOUT_S = 20
PINNED = POD | {"nodeSelector": {"kubernetes.io/hostname": "node-1"}}
WITH_CLAIM = POD | {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}
# A disk that any node can attach, but only one at a time.
DISK = (
    manifest("PersistentVolumeClaim", "data", spec=CLAIM | {"volumeName": "disk"}),
    manifest(
        "PersistentVolume",
        "disk",
        "spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], nfs: {server: nas, path: /disk}}",
    ),
)


class CopyStream:
    """The real simulation of a world, in a thread instead of a process."""

    def __init__(self, world, thread):
        now, revision = world.cluster.clock.now(), world.cluster.store.revision
        clock = ManualClock(now)
        self.thread, self.loop = thread, SimulatedLoop(clock)
        self.copy = session.Simulation(Start(caller("alice"), now, revision, SETTINGS, seed=revision), clock)
        self.run(self.copy.begin(chunks_of(list(world.cluster.state().values()), revision, now)))

    def run(self, coroutine):
        return self.thread.submit(self.loop.run_until_complete, coroutine).result()

    async def send(self, request):
        self.response = self.run(self.copy.answer(request))

    async def receive(self):
        return self.response

    def close(self):
        self.run(self.copy.cluster.stop())
        self.loop.close()


@pytest.fixture
def crowd(monkeypatch):
    """Return a function that creates objects while only node-1 is schedulable, and returns a client."""

    async def create(world, *objects):
        @asynccontextmanager
        async def simulate(client):
            with ThreadPoolExecutor(1) as thread, closing(CopyStream(world, thread)) as stream:
                yield Simulation(client, stream)

        monkeypatch.setattr(effects, "simulate", simulate)
        monkeypatch.setattr(spreading, "simulate", simulate)
        await world.apply(*objects)
        for name in NODES[1:]:
            await world.cluster.nodes.add(name)
        await world.settle()
        return world.client()

    return create


def web(replicas=2, pod=POD, name="web"):
    return workload("Deployment", name, pod, replicas=replicas)


def budget(minimum):
    spec = {"minAvailable": minimum, "selector": {"matchLabels": {"app": "web"}}}
    return manifest("policy/v1/PodDisruptionBudget", "web", spec=spec)


async def set_cordon(client, name, value):
    await client.patch("nodes", name, {"spec": {"unschedulable": value}})


async def cordoned(client):
    return [node["metadata"]["name"] for node in await client.list("nodes") if node["spec"].get("unschedulable")]


async def placement(client, app="web"):
    return sorted(pod["spec"].get("nodeName", "") for pod in await client.list("pods", "default", labels=f"app={app}"))


async def take_turn(client, name):
    await turn.drain(client, name, TIMEOUT_S)
    await turn.withdraw(client, name, TIMEOUT_S)
    assert EXCLUDED in (await client.get("nodes", name))["metadata"]["labels"]
    await turn.finish(client, name, "", TIMEOUT_S)


@simulated
async def test_losses_are_named_and_each_kind_needs_its_own_permission(world, crowd):
    cache = web(pod=POD | {"volumes": [{"name": "cache", "emptyDir": {}}]})
    client = await crowd(world, manifest("Pod", "bare", spec=POD), cache)
    data = (await plan_nodes(client, NODES, Allowed(force=True))).obstacles
    assert ["loses the data of its temporary volume cache" in line for line in data] == [True, True]
    (pod,) = (await plan_nodes(client, NODES, Allowed(delete_emptydir_data=True))).obstacles
    assert "default/bare has no controller" in pod
    allowed = await plan_nodes(client, NODES, Allowed(delete_emptydir_data=True, force=True))
    assert (allowed.obstacles, len(allowed.announcements)) == ([], 3)
    assert (await cordoned(client), await placement(client)) == ([], ["node-1", "node-1"])


@pytest.mark.parametrize(
    ("objects", "outage"),
    [
        ([web(pod=PINNED)], "is down until node-1 is back"),
        ([web(pod=POD | {"nodeName": "node-1"})], "is down until node-1 is back"),
        ([web(1)], "it has only one ready replica"),
        ([*DISK, web(pod=WITH_CLAIM)], "its replicas share the claim data"),
        ([web(), budget(1)], None),
    ],
)
@simulated
async def test_unavoidable_outages_are_announced(world, crowd, objects, outage):
    plan = await plan_nodes(await crowd(world, *objects), NODES, Allowed())
    assert plan.obstacles == []
    assert [outage in line for line in plan.announcements] == ([True] if outage else [])


@pytest.mark.parametrize(("retries", "obstacles"), [(0, 1), (1, 0)])
@simulated
async def test_a_job_without_a_retry_is_not_replaced(world, crowd, retries, obstacles):
    once = job("import")
    once["spec"]["backoffLimit"] = retries
    plan = await plan_nodes(await crowd(world, once), NODES, Allowed())
    assert ["has no retry left" in line for line in plan.obstacles] == [True] * obstacles


@simulated
async def test_a_budget_that_can_never_be_met_stops_the_plan(world, crowd):
    plan = await plan_nodes(await crowd(world, web(1), budget(1)), NODES, Allowed(True, True))
    assert ["disruption budget" in line for line in plan.obstacles] == [True]


@simulated
async def test_a_pod_that_needs_the_owners_cordoned_node_is_not_replaced(world, crowd):
    client = await crowd(world, web(1, PINNED))
    await set_cordon(client, "node-1", True)
    (obstacle,) = (await plan_nodes(client, NODES, Allowed())).obstacles
    assert "until you uncordon node-1" in obstacle


@pytest.mark.parametrize(("voters", "outages"), [(1, 1), (2, 2), (3, 0)])
def test_fewer_than_three_members_are_an_outage(voters, outages):
    members = [pb.Member(name=name, role=pb.Member.FOLLOWER) for name in NODES[:voters]]
    members.append(pb.Member(name="new", role=pb.Member.LEARNER))
    assert len(control_plane_outages(pb.MembersResponse(members=members), [*NODES, "new"])) == outages


@simulated
async def test_the_last_replica_stays_while_the_replacement_of_the_first_does_not_start(world, crowd):
    client = await crowd(world, web())
    world.cluster.nodes.starts = lambda _pod: False
    for _ in ("the first run", "its repeat"):
        with pytest.raises(click.ClickException, match="has 1 ready pods, and had 2"):
            await turn.drain(client, "node-1", TIMEOUT_S)
        assert (await placement(client)).count("node-1") == 1
        assert await cordoned(client) == []


@simulated
async def test_a_turn_ends_when_the_pods_that_needed_the_node_are_back(world, crowd):
    client = await crowd(world, web(pod=PINNED))
    await turn.drain(client, "node-1", TIMEOUT_S)
    assert await placement(client) == ["", ""]
    with pytest.raises(click.ClickException, match="not Ready since its reboot"):
        await turn.finish(client, "node-1", "another boot", TIMEOUT_S)
    assert await cordoned(client) == ["node-1"]
    await turn.finish(client, "node-1", "", TIMEOUT_S)
    assert await placement(client) == ["node-1", "node-1"]


@simulated
async def test_only_the_playbooks_own_cordon_and_label_are_undone(world, crowd):
    client = await crowd(world, web())
    await set_cordon(client, "node-1", True)
    await client.patch("nodes", "node-1", {"metadata": {"labels": {EXCLUDED: "true"}}})
    await turn.drain(client, "node-2", TIMEOUT_S)  # and then the playbook is interrupted
    await turn.drain(client, "node-3", TIMEOUT_S)
    for value in (None, True):  # the owner takes over
        await set_cordon(client, "node-3", value)
    assert (await plan_nodes(client, NODES, Allowed(force=True))).hosts == ["node-2", "node-3", "node-1"]
    for name in ("node-2", "node-3", "node-1"):
        await take_turn(client, name)
    assert await cordoned(client) == ["node-1", "node-3"]
    assert await placement(client) == ["node-2", "node-2"]
    assert [node["metadata"]["name"] for node in await client.list("nodes", labels=EXCLUDED)] == ["node-1"]


@simulated
async def test_only_the_deployments_that_were_moved_are_spread(world, crowd):
    client = await crowd(world, web(3), budget(2), web(pod=PINNED, name="pinned"))
    await take_turn(client, "node-1")
    await set_cordon(client, "node-1", True)
    await set_cordon(client, "node-2", True)
    await world.apply(web(name="later"))
    for name in NODES:
        await set_cordon(client, name, None)
    await world.settle()
    pinned = await client.list("pods", "default", labels="app=pinned")
    await spreading.spread(client, Allowed(), TIMEOUT_S)
    assert await placement(client) == NODES
    assert await placement(client, "later") == ["node-3", "node-3"]
    assert (await client.list("pods", "default", labels="app=pinned")).items == pinned.items


@simulated
async def test_why_and_uncordon_mention_replicas_that_share_a_node_needlessly(world, crowd, capsys):
    client = await crowd(world, web(), web(pod=PINNED, name="pinned"), *DISK, web(pod=WITH_CLAIM, name="disk"))
    answer = await client.why("Deployment", "web", "default")
    assert (answer.code, answer.state) == (CODE, "fine")
    assert not (await client.problems("default")).problems
    await mention_crowded_replicas(client, ["node-2"])
    note, fix = capsys.readouterr().err.splitlines()
    assert "deployment/web in default: all its 2 replicas share one node, node-1" in note
    assert "steer delete pod web-" in fix


@simulated
async def test_nodes_that_take_no_pod_are_no_reason_for_a_note(world, crowd):
    client = await crowd(world, web())
    await set_cordon(client, "node-2", True)
    await client.patch("nodes", "node-3", {"spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}})
    assert (await client.why("Deployment", "web", "default")).code == ""


@pytest.mark.parametrize(
    ("others", "is_stopped", "evicted"), [([], False, 0), (["node-2"], False, 1), (["node-2"], True, 0)]
)
async def test_a_kept_container_is_evicted_only_if_it_can_run_elsewhere(others, is_stopped, evicted):
    annotations = {stopping.REQUEST: '{"serial": 1, "stop": true}'} if is_stopped else {}
    taking = {"type": "PodReadyToStartContainers", "status": "True", "reason": stopping.TAKES_REQUESTS}
    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    objects = {
        Pod: [{"metadata": {"name": "web", "annotations": annotations}, "status": {"conditions": [taking]}}],
        Node: [{"metadata": {"name": name}, "status": ready} for name in ("node-1", *others)],
    }
    client = AsyncMock(list=AsyncMock(side_effect=lambda kind, *_, **__: list(map(kind.from_dict, objects[kind]))))
    assert len(await effects.pods_to_evict(client, "node-1")) == evicted
