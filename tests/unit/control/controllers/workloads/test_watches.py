"""Which changes make each workload controller reconcile, and what it then observes."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import msgspec
import pytest

from steersman import ApiError
from steersman._reconciliation.intents import Failure
from steersman.clock import ManualClock
from steersman.types import Node
from steersman.types.policy import PodDisruptionBudget
from steersman.types.storage import PersistentVolumeClaim
from steersman_control.controllers.workloads import (
    cronjob,
    daemonset,
    disruption,
    replicaset,
    revisions,
    rollout,
    statefulset,
)
from steersman_control.controllers.workloads import deployment as deployments
from steersman_control.controllers.workloads import job as jobs
from steersman_control.controllers.workloads import resourcequota as quotas
from steersman_control.controllers.workloads.podcounts import count
from steersman_control.views.kinds import ControllerRevision, ResourceQuota
from tests.support.caches import Caches
from tests.unit.control.controllers.workloads import cronjobs
from tests.unit.control.controllers.workloads.intents import DELETING, owned_by
from tests.unit.control.controllers.workloads.jobs import job, job_pod

FAILURE = Failure("Forbidden", "no")


class Watched(Caches):
    """A controller on caches that the test fills."""

    def __init__(self, controller_type, *objects, **context):
        super().__init__(**{"clock": ManualClock(), "client": None} | context)
        self.controller, self.queued = controller_type(self), []
        self.controller.watch(lambda key, cause, after=0.0: self.queued.append((key, cause, after)))
        self.put(*objects)

    def woken_by(self, obj) -> list[str]:
        """Put an object, and return the names that it enqueues. Each has the change as its cause."""
        self.queued.clear()
        self.put(obj)
        assert {(key[0], cause) for key, cause, _ in self.queued} <= {("default", self.revision)}
        return sorted({key[1] for key, *_ in self.queued})

    async def view(self, name):
        assert await self.controller.observe(("default", "missing"), None) in (None, jobs.View(None))
        return await self.controller.observe(("default", name), FAILURE)


def make(kind, name, metadata=None, **fields):
    metadata = (
        {"name": name, "uid": f"uid-{name}"} | ({"namespace": "default"} if kind.NAMESPACED else {}) | (metadata or {})
    )
    return kind.decode(msgspec.json.encode({"metadata": metadata, **fields}))


def names(objects):
    return [obj.name for obj in objects]


@pytest.mark.parametrize(("strategy", "woken"), [("Recreate", ["web"]), ("RollingUpdate", [])])
async def test_only_recreate_waits_for_the_end_of_pods(deployment, replica_set, pod, strategy, woken):
    web = deployment(strategy={"type": strategy})
    rs = replica_set(rollout.child_name(web)[0], meta={"ownerReferences": owned_by(web)})
    cluster = Watched(deployments.DeploymentController, *(pod(name, owner=rs) for name in "abc"), pod("free"))
    assert cluster.woken_by(web) == cluster.woken_by(rs) == ["web"]
    assert (
        cluster.woken_by(pod("a", owner=rs, meta=dict(DELETING))) == cluster.woken_by(pod("free", phase="Failed")) == []
    )
    assert cluster.woken_by(pod("b", owner=rs, phase="Failed")) == woken
    view = await cluster.view("web")
    assert (names(view.replica_sets), view.occupant.name, view.failure) == ([rs.name], rs.name, FAILURE)
    assert view.old_pods == ({rs.uid: 2} if woken else {})


@pytest.mark.parametrize("min_ready_s", [0, 5])
async def test_a_replica_set_counts_its_pods_as_they_change(replica_set, pod, min_ready_s):
    rs = replica_set(spec={"minReadySeconds": min_ready_s})
    namesake = SimpleNamespace(KIND="Job", name=rs.name, uid=rs.uid)
    pods = [pod("a", owner=rs), pod("b", owner=rs), pod("c", owner=rs, phase="Pending", ready=False)]
    cluster = Watched(replicaset.ReplicaSetController, rs, *pods, pod("other", owner=namesake))
    assert cluster.woken_by(pod("c", owner=rs)) == ["web-1"]
    cluster.delete(pods[0])
    view = await cluster.view("web-1")
    (state,) = count(pods[:1])
    expected = {state if min_ready_s else state._replace(ready_since=""): 2}
    assert (view.pods, view.states, view.failure) == ((), expected, FAILURE)


@pytest.mark.parametrize("reason", ["adopt", "release", "delete"])
async def test_a_replica_set_looks_at_single_pods_only_when_it_must(deployment, replica_set, pod, reason):
    meta = {"ownerReferences": owned_by(deployment())}
    rs, sibling = replica_set(replicas=0 if reason == "delete" else 1, meta=meta), replica_set("web-2", meta=meta)
    mine = pod("a", node="n", owner=None if reason == "adopt" else rs, labels={} if reason == "release" else None)
    others = (
        pod("b", owner=sibling, node="n"),
        pod("c", owner=sibling),
        pod("d", owner=sibling, node="m", phase="Failed"),
    )
    view = await Watched(replicaset.ReplicaSetController, rs, sibling, mine, *others).view("web-1")
    assert (names(view.pods), view.states, view.failure) == (["a"], None, FAILURE)
    assert view.pods_by_node == ({"n": 2} if reason == "delete" else {})


async def test_a_stateful_set_follows_its_pods_revisions_and_claims(stateful_set, pod):
    sts = stateful_set(volumeClaimTemplates=[{"metadata": {"name": "my-data"}}])
    revision = make(ControllerRevision, revisions.revision_name(sts), {"ownerReferences": owned_by(sts)})
    cluster = Watched(statefulset.StatefulSetController)
    for obj in (sts, pod("db-0", owner=sts), revision, make(PersistentVolumeClaim, "my-data-db-7")):
        assert cluster.woken_by(obj) == ["db"]
    assert cluster.woken_by(make(PersistentVolumeClaim, "data-db-7")) == []
    view = await cluster.view("db")
    assert (names(view.pods), list(view.claims), view.failure) == (["db-0"], ["my-data-db-7"], FAILURE)
    assert names(view.revisions) == [view.same_name.name] == [revision.name]


async def test_a_daemon_set_follows_the_labels_and_taints_of_nodes(daemon_set, pod):
    ds = daemon_set()
    revision = make(ControllerRevision, revisions.revision_name(ds), {"ownerReferences": owned_by(ds)})
    cluster = Watched(daemonset.DaemonSetController)
    tainted = make(Node, "a", spec={"taints": [{"key": "t", "effect": "NoSchedule"}]})
    for obj in (ds, revision, make(Node, "b"), make(Node, "a"), tainted, make(Node, "b", {"labels": {"x": "y"}})):
        assert cluster.woken_by(obj) == ["log"]
    assert cluster.woken_by(tainted) == []
    assert cluster.woken_by(pod("p", owner=ds)) == ["log"]
    assert cluster.queued[0][2] == 2 * daemonset.BATCH_DELAY_PER_NODE_S
    view = await cluster.view("log")
    assert (names(view.nodes), names(view.pods), view.failure) == (["a", "b"], ["p"], FAILURE)
    assert names(view.revisions) == [view.same_name.name] == [revision.name]


async def test_a_job_sees_its_pods_and_those_of_an_earlier_job_of_its_name():
    earlier = {"ownerReferences": owned_by(job(meta={"uid": "earlier"}))}
    cluster = Watched(jobs.JobController)
    for obj in (job(), job_pod("mine"), job_pod("left", meta=earlier)):
        assert cluster.woken_by(obj) == ["work"]
    cluster.clock.advance(5)
    view = await cluster.view("work")
    assert (names(view.pods), names(view.orphans), view.failure, view.steady_s) == (["mine"], ["left"], FAILURE, 5)
    cluster.delete(job())
    assert sorted(names((await cluster.view("work")).orphans)) == ["left", "mine"]


@pytest.mark.parametrize(("meta", "orphans"), [({}, []), (DELETING, ["p"])])
async def test_an_orphan_loses_its_finalizer_unless_a_job_will_adopt_it(meta, orphans):
    cluster = Watched(jobs.JobController, job(meta=meta))
    assert cluster.woken_by(job_pod("p", meta={"ownerReferences": []})) == ["", "work"]
    assert cluster.woken_by(job_pod("q", meta={"ownerReferences": []}, tracked=False)) == ["work"]
    assert names((await cluster.view("")).orphans) == orphans


async def test_a_cron_job_follows_its_jobs():
    tick, cluster = cronjobs.cron(), Watched(cronjob.CronJobController, cronjobs.job(1))
    assert cluster.woken_by(tick) == cluster.woken_by(cronjobs.job(0, ownerReferences=owned_by(tick))) == ["tick"]
    assert [one.uid for one in (await cluster.view("tick")).jobs] == ["uid-0"]


async def test_a_quota_is_reconciled_only_while_its_status_differs(now):
    cluster, hard = Watched(quotas.ResourceQuotaController), {"hard": {"pods": "1"}}
    assert cluster.woken_by(make(ResourceQuota, "q", spec=hard, status=hard)) == []
    assert cluster.woken_by(make(ResourceQuota, "q", spec=hard)) == ["q"]
    (update,) = quotas.reconcile(await cluster.view("q"), now).intents
    assert (update.kind, update.namespace, update.name, update.uid) == (ResourceQuota, "default", "q", "uid-q")


BUDGET = make(PodDisruptionBudget, "b", spec={"selector": {"matchLabels": {"app": "web"}}})


def test_a_budget_follows_the_health_of_its_pods_and_the_size_of_workloads(deployment, replica_set, pod):
    cluster = Watched(disruption.DisruptionController)
    changes = (BUDGET, pod("p"), pod("p", ready=False), pod("p", labels={}), deployment(), deployment(5), replica_set())
    assert [cluster.woken_by(obj) for obj in changes] == [["b"]] * len(changes)
    cluster.put(pod("q"))
    for obj in (pod("q", node="n"), pod("p", labels={}, ready=False), deployment(5, image="web:2")):
        assert cluster.woken_by(obj) == []


async def test_a_deployment_takes_the_place_of_its_replica_sets_in_a_budget(deployment, replica_set, pod):
    web = deployment(7)
    child = replica_set("child", meta={"ownerReferences": owned_by(web)})
    stepchild = replica_set("stepchild", 2, meta={"ownerReferences": owned_by(deployment(meta={"uid": "earlier"}))})
    replaced = replica_set("child", meta={"uid": "earlier"})
    pods = (
        pod("a", owner=child),
        pod("b", owner=stepchild),
        pod("c", owner=replaced),
        pod("d"),
        pod("e", owner=child, labels={}),
    )
    view = await Watched(disruption.DisruptionController, BUDGET, web, child, stepchild, *pods).view("b")
    assert (view.scales, view.owners) == (
        {"uid-web": 7, "uid-stepchild": 2},
        {"uid-a": "uid-web", "uid-b": "uid-stepchild"},
    )


@pytest.mark.parametrize(
    ("answer", "scales"),
    [
        ({"metadata": {"uid": "g"}, "spec": {}}, {"g": 0}),
        ({"metadata": {"uid": "a later one"}, "spec": {"replicas": 1}}, {}),
        *((ApiError(reason, "no"), {}) for reason in ("NotFound", "BadRequest", "MethodNotAllowed")),
    ],
)
async def test_a_custom_owner_without_a_scale_has_no_size(pod, answer, scales):
    owned = pod("a", owner=SimpleNamespace(KIND="Game", name="g", uid="g"))
    client = SimpleNamespace(get=AsyncMock(side_effect=[answer, ApiError("Timeout", "no")]))
    cluster = Watched(disruption.DisruptionController, BUDGET, owned, client=client)
    assert (await cluster.view("b")).scales == scales
    with pytest.raises(ApiError):
        await cluster.view("b")


@pytest.mark.parametrize(
    ("ready_before", "ready_now", "old_replicas", "is_delayed"),
    [(0, 1, 0, True), (2, 3, 0, False), (2, 1, 0, False), (0, 1, 2, False)],
    ids=["more will follow", "the last pod", "a pod fails", "a rolling update"],
)
def test_a_replica_set_gathers_only_the_readiness_that_nobody_waits_for(
    deployment, replica_set, pod, ready_before, ready_now, old_replicas, is_delayed
):
    meta = {"ownerReferences": owned_by(deployment())}
    rs = replica_set("new", replicas=3, meta=meta, status={"replicas": 3, "readyReplicas": ready_before})
    pods = [pod(f"p{number}", owner=rs, ready=number < ready_now) for number in range(3)]
    cluster = Watched(replicaset.ReplicaSetController, rs, replica_set("old", replicas=old_replicas, meta=meta), *pods)
    assert cluster.woken_by(pods[0]) == ["new"]
    assert [after for *_, after in cluster.queued] == [replicaset.STARTING_DELAY_S if is_delayed else 0]


@pytest.mark.parametrize("loss", [{"phase": "Failed"}, {"meta": dict(DELETING)}], ids=["failed", "deleted"])
def test_a_starting_replica_set_replaces_a_pod_at_once(replica_set, pod, loss):
    rs = replica_set(replicas=2, status={"replicas": 2})
    cluster = Watched(replicaset.ReplicaSetController, rs, *(pod(name, owner=rs, ready=False) for name in "ab"))
    cluster.woken_by(pod("a", owner=rs, ready=False, **loss))
    assert [after for *_, after in cluster.queued] == [0]
