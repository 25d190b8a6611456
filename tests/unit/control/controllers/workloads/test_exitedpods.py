"""Which exits are recorded, and which pods a ReplicaSet then does not replace."""

import json

import pytest

from steersman._reconciliation.intents import Create
from steersman_common.pods import exits
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS
from steersman_control.controllers.workloads import exitedpods, replicaset
from steersman_control.views.kinds import Pod

DELETED = {"deletionTimestamp": "2026-01-01T11:59:00Z"}
DISRUPTED = {"conditions": [{"type": "DisruptionTarget", "status": "True"}]}


def exited_pod(restart="no", code=0, reason="Completed", metadata=None, status=None):
    annotations = {CONTAINER_OPTIONS: json.dumps({"restart": restart})}
    statuses = [{"name": "c", "state": {"terminated": {"exitCode": code, "reason": reason}}}]
    return Pod.from_dict(
        {
            "metadata": {"name": "a", "annotations": annotations, **(metadata or {})},
            "status": {"phase": "Running", "containerStatuses": statuses, **(status or {})},
        }
    )


@pytest.fixture
def owner(replica_set):
    def with_record(codes, replicas=1):
        return replica_set(replicas=replicas, meta={"annotations": {exits.EXITED: json.dumps(codes)}})

    return with_record


def patches(view, now):
    return [intent.patch for intent in exitedpods.reconcile(view, now).intents]


@pytest.mark.parametrize(("restart", "code"), [("no", 0), ("no", 3), ("on-failure", 0)])
def test_a_final_exit_is_recorded(owner, now, restart, code):
    view = exitedpods.View(owner({}), (exited_pod(restart, code),))
    assert patches(view, now) == [exits.patch({"a": code})]


@pytest.mark.parametrize(
    "stopped",
    [
        exited_pod("always"),
        exited_pod("on-failure", 1),
        exited_pod(code=137, reason="ContainerStatusUnknown"),
        exited_pod(metadata=DELETED),
        exited_pod(status=DISRUPTED),
        exited_pod(status={"phase": "Failed"}),
    ],
)
def test_a_container_that_restarts_or_that_the_cluster_stopped_is_not_recorded(owner, now, stopped):
    assert not patches(exitedpods.View(owner({}), (stopped,)), now)


@pytest.mark.parametrize(
    "pods",
    [(), (exited_pod(metadata=DELETED),), (exited_pod(status=DISRUPTED),), (exited_pod(status={"phase": "Failed"}),)],
)
def test_the_record_outlives_its_pod(owner, now, pods):
    assert not patches(exitedpods.View(owner({"a": 0}), pods), now)


def test_scaling_to_zero_clears_the_record(owner, now):
    assert patches(exitedpods.View(owner({"a": 0}, replicas=0)), now) == [exits.patch({})]


def test_a_workload_that_an_earlier_client_applied_has_no_record(owner, now):
    assert patches(exitedpods.View(owner({"a": 0}), is_kept=False), now) == [exits.patch({})]


@pytest.mark.parametrize(("running", "created"), [((), 2), (("a",), 2), (("b",), 1), (("b", "c"), 0)])
def test_only_recorded_pods_are_not_replaced(owner, pod, now, running, created):
    rs = owner({"a": 0}, replicas=3)
    result = replicaset.reconcile(replicaset.View(rs, tuple(pod(name, owner=rs) for name in running)), now)
    assert sum(isinstance(intent, Create) for intent in result.intents) == created
