"""The writes of StatefulSets and DaemonSets in full, and what their updates wait for."""

from __future__ import annotations

import msgspec
import pytest

from steersman._reconciliation.intents import Create, Delete, Failure, Patch, Plan, RecordEvent
from steersman.types import Node
from steersman.types.storage import PersistentVolumeClaim
from steersman_control.controllers.workloads import daemonset, revisions, statefulset
from steersman_control.controllers.workloads.daemonset_nodes import Eligibility, Verdict, daemon_pod, node_of, placement
from steersman_control.controllers.workloads.statefulset_pods import ordinal_of, stateful_pod
from steersman_control.controllers.workloads.waits import Wait
from steersman_control.views.kinds import ControllerRevision, Pod
from tests.unit.control.controllers.workloads.intents import DELETING, NOON, event, of, owned_by, status_of

HASH = "controller-revision-hash"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
SIZE = {"resources": {"requests": {"storage": "2Gi"}}}
DATA = {"metadata": {"name": "data", "labels": {"a": "b"}, "annotations": {"c": "d"}}, "spec": SIZE}
ON_DELETE = {"updateStrategy": {"type": "OnDelete"}}


def claim(name, size="2Gi", **metadata):
    spec = {"resources": {"requests": {"storage": size}}}
    metadata |= {"name": name, "namespace": "default"}
    return {name: PersistentVolumeClaim.from_dict({"metadata": metadata, "spec": spec, "status": {"phase": "Bound"}})}


@pytest.fixture
def member(pod):
    def build(sts, ordinal, revision="", **fields):
        labels = {
            "app": "db",
            HASH: revision or revisions.revision_name(sts),
            "statefulset.kubernetes.io/pod-name": f"db-{ordinal}",
        }
        return pod(f"db-{ordinal}", owner=sts, labels=labels, **fields)

    return build


def test_a_revision_in_full(daemon_set):
    ds = daemon_set(meta={"annotations": {"a": "b", "kubectl.kubernetes.io/last-applied-configuration": "{}"}})
    history = revisions.record(ds, (), None, plan := Plan())
    metadata = {
        "name": f"log-{history.hash}",
        "namespace": "default",
        "labels": {"app": "log", HASH: history.hash},
        "annotations": {"a": "b"},
        "ownerReferences": owned_by(ds),
    }
    data = {"spec": {"template": msgspec.json.decode(ds.spec.template) | {"$patch": "replace"}}}
    document = {
        "apiVersion": "apps/v1",
        "kind": "ControllerRevision",
        "metadata": metadata,
        "revision": 1,
        "data": data,
    }
    assert plan.intents == [Create(document, "default")]
    stored = ControllerRevision.decode(msgspec.json.encode(document))
    collided = daemon_set(status={"collisionCount": 2})
    assert revisions.record(collided, [stored], None, plan := Plan()) == revisions.History(
        history.name, history.hash, 2, (stored,)
    )
    assert plan.intents == []


@pytest.mark.parametrize(("name", "ordinal"), [("db-10", 10), ("db-01", None), ("db-a-1", None), ("db-", None)])
def test_only_a_canonical_name_has_an_ordinal(stateful_set, name, ordinal):
    assert ordinal_of(stateful_set(), name) == ordinal


def test_a_claim_replaces_the_templates_volume_of_its_name(stateful_set):
    template = {"spec": {"volumes": [{"name": "data", "emptyDir": {}}, {"name": "tmp"}]}}
    assert stateful_pod(stateful_set(volumeClaimTemplates=[DATA]), template, "r", 1)["spec"]["volumes"] == [
        {"name": "data", "persistentVolumeClaim": {"claimName": "data-db-1"}},
        {"name": "tmp"},
    ]


def test_a_claim_in_full(stateful_set, member, now):
    sts = stateful_set(1, volumeClaimTemplates=[DATA], persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"})
    metadata = {
        "name": "data-db-0",
        "namespace": "default",
        "labels": {"a": "b", "app": "db"},
        "annotations": {"c": "d"},
    }
    document = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata | {"ownerReferences": owned_by(sts)},
    }
    subject = "create Claim data-db-0 Pod db-0 in StatefulSet db"
    events = (
        event(sts, f"Normal SuccessfulCreate {subject} successful"),
        event(sts, f"Warning FailedCreate {subject} failed error: "),
    )
    for pods in ((), (member(sts, 0, phase="Pending", ready=False),)):
        result = statefulset.reconcile(statefulset.View(sts, pods), now)
        assert of(result, Create, "PersistentVolumeClaim") == [Create(document | {"spec": SIZE}, "default", *events)]


def test_each_claim_is_updated_even_if_another_is_being_deleted(stateful_set, member, now):
    sts = stateful_set(2, volumeClaimTemplates=[DATA])
    other = {"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": "c"}
    claims = claim("data-db-0", "1Gi", **DELETING) | claim("data-db-1", "1Gi", ownerReferences=[other, *owned_by(sts)])
    result = statefulset.reconcile(statefulset.View(sts, (member(sts, 0), member(sts, 1)), claims=claims), now)
    failed = event(sts, "Warning FailedUpdate update Claim data-db-1 in StatefulSet db failed error: ")
    patch = {"metadata": {"ownerReferences": [other]}, "spec": SIZE}
    assert of(result, Patch) == [Patch.of(claims["data-db-1"], patch, failed=failed)]


def test_a_stateful_set_records_what_it_does_to_its_pods(stateful_set, member, pod, now):
    sts = stateful_set(podManagementPolicy="Parallel")
    failed, adopted = member(sts, 0, phase="Failed", ready=False), pod("db-1", owner=sts, labels={"app": "db"})
    result = statefulset.reconcile(statefulset.View(sts, (failed, adopted)), now)

    def events(verb, name):
        subject = f"{verb.lower()} Pod {name} in StatefulSet db"
        return event(sts, f"Normal Successful{verb} {subject} successful"), event(
            sts, f"Warning Failed{verb} {subject} failed error: "
        )

    assert [(one.done, one.failed) for one in (*of(result, Delete), *of(result, Create, "Pod"))] == [
        events("Delete", "db-0"),
        events("Create", "db-2"),
    ]
    assert of(result, RecordEvent) == [
        event(sts, "Warning RecreatingFailedPod StatefulSet default/db is recreating Failed Pod db-0")
    ]
    labels = {"statefulset.kubernetes.io/pod-name": "db-1", "apps.kubernetes.io/pod-index": "1"}
    assert of(result, Patch) == [Patch.of(adopted, {"metadata": {"labels": labels}})]


def test_a_stateful_sets_status_in_full(stateful_set, member, now):
    sts = stateful_set(
        5, minReadySeconds=5, meta={"generation": 9}, status={"currentRevision": "old", "collisionCount": 7}
    )
    data = {"spec": {"template": {}}}
    metadata = {"name": "old", "labels": {"app": "db"}, "ownerReferences": owned_by(sts)}
    old = ControllerRevision.decode(msgspec.json.encode({"metadata": metadata, "data": data}))
    pods = (
        member(sts, 0, "old"),
        member(sts, 1, "old", meta=dict(DELETING)),
        member(sts, 2),
        member(sts, 3, since=NOON),
        member(sts, 4, "other", ready=False),
    )
    assert status_of(statefulset.reconcile(statefulset.View(sts, pods, (old,)), now)) == {
        "observedGeneration": 9,
        "replicas": 5,
        "readyReplicas": 4,
        "availableReplicas": 3,
        "currentReplicas": 1,
        "updatedReplicas": 2,
        "currentRevision": "old",
        "updateRevision": revisions.revision_name(sts),
        "collisionCount": 7,
    }


NOT_AVAILABLE = "until pod db-1 is available"
PARTITION = {"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 2}}}


@pytest.mark.parametrize(
    ("spec", "second", "wait"),
    [
        ({}, {}, None),
        ({}, {"revision": "old"}, None),
        ({}, {"ready": False},
         Wait(f"no further pod is created, updated or removed {NOT_AVAILABLE}", "podManagementPolicy", "db-1")),
        ({"podManagementPolicy": "Parallel"}, {"ready": False},
         Wait(f"no further pod is updated {NOT_AVAILABLE}", "podManagementPolicy", "db-1")),
        ({}, {"meta": DELETING}, Wait("pod db-1 must be gone before a new pod can have its name", pod="db-1")),
        ({"replicas": 1}, {"meta": DELETING}, Wait("pod db-1 is being scaled down", pod="db-1")),
        ({"minReadySeconds": 5}, {"since": NOON},
         Wait("pod db-1 counts as available only after 5 s of being ready", "minReadySeconds", "db-1")),
        (ON_DELETE, {}, None),
        (ON_DELETE, {"revision": "old"}, Wait("its updateStrategy is OnDelete", "updateStrategy.type", "db-1")),
        (PARTITION, {"revision": "old"},
         Wait("its updateStrategy has the partition 2", "updateStrategy.rollingUpdate.partition")),
        ({"volumeClaimTemplates": [DATA], "replicas": 3}, {},
         Wait("pod db-2 waits for its old claim data-db-2 to be deleted", claim="data-db-2")),
    ],
)  # fmt: skip
def test_what_a_stateful_set_waits_for(stateful_set, member, now, spec, second, wait):
    sts = stateful_set(**{"replicas": 2} | spec)
    view = statefulset.View(sts, (member(sts, 0), member(sts, 1, **second)), claims=claim("data-db-2", **DELETING))
    assert statefulset.decide(view, now).wait == wait


def test_the_partition_counts_from_the_first_ordinal(stateful_set, member, now):
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"partition": 1, "maxUnavailable": 9}}
    sts = stateful_set(ordinals={"start": 5}, updateStrategy=strategy)
    decision = statefulset.decide(
        statefulset.View(sts, (member(sts, 5, "old"), member(sts, 6, "old"), member(sts, 7))), now
    )
    assert ([one.name for one in of(decision.result, Delete)], decision.wait) == (["db-6"], None)


def test_after_a_refusal_the_later_pods_are_still_replaced_when_they_end(stateful_set, member, now):
    sts = stateful_set(4, podManagementPolicy="Parallel")
    pods = tuple(member(sts, ordinal, phase="Failed", ready=False) for ordinal in (2, 3))
    result = statefulset.reconcile(
        statefulset.View(sts, pods, failure=Failure("Forbidden", "no", "Pod", "create")), now
    )
    assert (len(of(result, Create, "Pod")), [one.name for one in of(result, Delete)]) == (1, ["db-2", "db-3"])


# --- DaemonSets ---


def node(name, *taints):
    return Node.from_dict({"metadata": {"name": name, "labels": {"a": "b"}}, "spec": {"taints": list(taints)}})


SOFT, HARD = {"key": "t", "effect": "NoSchedule"}, {"key": "t", "value": "v", "effect": "NoExecute"}
NO_NETWORK = {"key": "node.kubernetes.io/network-unavailable", "effect": "NoSchedule"}
NO_NODE = {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{}]}}}
EXCLUDED, UNTOLERATED = Eligibility.EXCLUDED, "which its pods do not tolerate"


@pytest.mark.parametrize(
    ("spec", "taints", "verdict"),
    [
        ({"nodeName": "n", "nodeSelector": {"a": "b"}, "hostNetwork": True}, [NO_NETWORK], (Eligibility.ELIGIBLE,)),
        ({"nodeName": "m"}, [], (EXCLUDED, "is not its nodeName m", "nodeName")),
        ({"nodeSelector": {"a": "c"}}, [], (EXCLUDED, "lacks the label a=c of its nodeSelector", "nodeSelector")),
        ({"affinity": NO_NODE}, [], (EXCLUDED, "does not match its required node affinity", "affinity")),
        ({}, [SOFT, HARD], (EXCLUDED, f"has the taint t=v:NoExecute, {UNTOLERATED}", "tolerations")),
        ({}, [SOFT], (Eligibility.KEEP_EXISTING, f"has the taint t:NoSchedule, {UNTOLERATED}", "tolerations")),
    ],
)
def test_why_a_node_is_not_eligible(daemon_set, spec, taints, verdict):
    assert placement(daemon_set(pod=spec)).decide(node("n", *taints)) == Verdict(*verdict)


def test_a_daemon_pod_is_pinned_and_keeps_its_other_affinities(daemon_set):
    affinity = {
        "podAffinity": {},
        "nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [], REQUIRED: {}},
    }
    spec = daemon_pod(daemon_set(), {"spec": {"affinity": affinity, "hostNetwork": True}}, "h", "n")["spec"]
    pin = {"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n"]}]}]}
    assert spec["affinity"] == affinity | {"nodeAffinity": affinity["nodeAffinity"] | {REQUIRED: pin}}
    assert spec["tolerations"][-1] == NO_NETWORK | {"operator": "Exists"}


@pytest.mark.parametrize("fields", [{"key": "other"}, {"operator": "NotIn"}, {"values": ["a", "b"]}])
def test_only_one_required_name_pins_a_pod(fields):
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n"]} | fields]}
    assert (
        node_of(Pod.from_dict({"spec": {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}}}}))
        == ""
    )


@pytest.fixture
def daemon(pod):
    def build(ds, host, digest="", **fields):
        labels = {"app": "log", HASH: digest or revisions.revision_name(ds).removeprefix("log-")}
        return pod(f"{digest or 'new'}-{host}", owner=ds, node=host, labels=labels, **fields)

    return build


def test_a_daemon_sets_status_in_full(daemon_set, daemon, now):
    ds = daemon_set(minReadySeconds=5, meta={"generation": 9}, status={"collisionCount": 7})
    nodes = (*map(node, "abcdef"), node("tainted", SOFT), node("empty", SOFT))
    pods = (
        daemon(ds, "removed"),
        daemon(ds, "a"),
        daemon(ds, "b", "old", since=NOON),
        daemon(ds, "c", "old", since=NOON),
        daemon(ds, "d", ready=False),
        daemon(ds, "tainted"),
    )
    assert status_of(daemonset.reconcile(daemonset.View(ds, nodes, pods), now)) == {
        "observedGeneration": 9,
        "desiredNumberScheduled": 6,
        "currentNumberScheduled": 4,
        "numberMisscheduled": 1,
        "numberReady": 3,
        "updatedNumberScheduled": 2,
        "numberAvailable": 1,
        "numberUnavailable": 5,
        "collisionCount": 7,
    }


@pytest.mark.parametrize(
    ("phase", "created", "text"),
    [
        ("Failed", "2026-01-01T11:59:50Z",
         "Warning FailedDaemonPod Found failed daemon pod default/new-a on node a, will try to kill it"),
        ("Succeeded", NOON,
         "Normal SucceededDaemonPod Found succeeded daemon pod default/new-a on node a, will try to delete it"),
    ],
)  # fmt: skip
def test_a_finished_daemon_pod_is_deleted_with_an_event(daemon_set, daemon, now, phase, created, text):
    ds = daemon_set()
    result = daemonset.reconcile(daemonset.View(ds, (node("a"),), (daemon(ds, "a", phase=phase, since=created),)), now)
    assert (of(result, RecordEvent), [one.name for one in of(result, Delete)]) == ([event(ds, text)], ["new-a"])


def rolling(**limits):
    return {"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": limits}}


SURGE = rolling(maxSurge="25%", maxUnavailable=0)
UNREADY, OLD = {"ready": False}, {"digest": "old"}
NEEDS_A = Wait("the update continues only when node a has an available pod", "updateStrategy.rollingUpdate", "new-a")


@pytest.mark.parametrize(
    ("spec", "on_a", "changes", "wait"),
    [
        ({}, [UNREADY], "", NEEDS_A),
        ({}, [{"meta": DELETING}], "", NEEDS_A),
        ({}, [], "+a", None),
        ({}, [OLD | UNREADY], "-old-a", None),
        (rolling(maxUnavailable="34%"), [OLD | UNREADY], "-old-a -old-b", None),
        (rolling(maxUnavailable=0), [{}], "-old-b", None),
        ({"minReadySeconds": 5}, [{"since": NOON}], "",
         Wait("pod new-a counts as available only after 5 s of being ready", "minReadySeconds", "new-a")),
        (ON_DELETE, [{}], "", Wait("its updateStrategy is OnDelete", "updateStrategy.type", "old-b")),
        (SURGE, [{}], "+b", None),
        (SURGE, [OLD, UNREADY], "", NEEDS_A),
        (SURGE, [OLD, {}], "+b -old-a", None),
        (SURGE, [OLD | UNREADY], "+a +b", None),
        (SURGE, [OLD | UNREADY, UNREADY], "-old-a", None),
        (SURGE, [OLD, {"digest": "older"}], "+b -older-a", None),
        (SURGE, [{"meta": DELETING}], "+a +b", None),
    ],
)  # fmt: skip
def test_one_step_of_an_update_while_two_nodes_have_old_pods(daemon_set, daemon, now, spec, on_a, changes, wait):
    ds = daemon_set(**spec)
    pods = (*(daemon(ds, "a", **fields) for fields in on_a), daemon(ds, "b", "old"), daemon(ds, "c", "old"))
    decision = daemonset.decide(daemonset.View(ds, tuple(map(node, "abc")), pods), now)
    created = [f"+{node_of(Pod.from_dict(one.document))}" for one in of(decision.result, Create, "Pod")]
    assert (" ".join([*created, *(f"-{one.name}" for one in of(decision.result, Delete))]), decision.wait) == (
        changes,
        wait,
    )


@pytest.mark.parametrize(("verb", "count"), [("create", 1), ("delete", 2)])
def test_a_daemon_set_tries_one_pod_after_a_refused_creation(daemon_set, now, verb, count):
    view = daemonset.View(daemon_set(), (node("a"), node("b")), failure=Failure("Forbidden", "no", "Pod", verb))
    assert len(of(daemonset.reconcile(view, now), Create, "Pod")) == count


def test_a_daemon_set_that_is_being_deleted_does_nothing(daemon_set, now):
    assert daemonset.reconcile(daemonset.View(daemon_set(meta=DELETING), (node("a"),)), now).intents == ()
