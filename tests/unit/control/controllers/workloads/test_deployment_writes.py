"""A Deployment's and a ReplicaSet's writes in full: documents, events, counts and conditions, as Kubernetes has them."""

from __future__ import annotations

import itertools

import msgspec
import pytest

from steersman._reconciliation.intents import Create, Delete, Failure, Patch
from steersman_common.annotations import ROLLBACK, ROLLED_BACK
from steersman_control.controllers.workloads import replicaset, rollout
from steersman_control.controllers.workloads.deployment import View, decide, reconcile
from steersman_control.controllers.workloads.pods import deletion_rank, pod_document
from steersman_control.controllers.workloads.waits import Wait
from steersman_control.views.kinds import Deployment
from tests.unit.control.controllers.workloads.intents import DELETING, NOON, condition, event, of, owned_by, status_of

EARLIER = "2026-01-01T11:59:00Z"
PREFIX = "deployment.kubernetes.io/"
SURGE_1 = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 1}}
DONE = 'True NewReplicaSetAvailable ReplicaSet "s2" has successfully progressed.'
UPDATED = 'True ReplicaSetUpdated ReplicaSet "s2" is progressing.'
TIMED_OUT = 'False ProgressDeadlineExceeded ReplicaSet "s2" has timed out progressing.'


@pytest.fixture
def owned(deployment, replica_set):
    """The ReplicaSet of the image web:REVISION, sized for four pods and one more."""

    def build(revision, replicas, available=None, meta=None, notes=None, spec=None, **status):
        available = replicas if available is None else available
        annotations = {
            f"{PREFIX}revision": str(revision),
            f"{PREFIX}desired-replicas": "4",
            f"{PREFIX}max-replicas": "5",
        }
        usual = {"ownerReferences": owned_by(deployment()), "creationTimestamp": str(revision)}
        meta = usual | {"annotations": annotations | (notes or {})} | (meta or {})
        counts = {
            "replicas": replicas,
            "readyReplicas": available,
            "availableReplicas": available,
            "observedGeneration": 1,
        }
        return replica_set(
            f"s{revision}", replicas, image=f"web:{revision}", meta=meta, spec=spec or {}, status=counts | status
        )

    return build


def sizes(result):
    patches = of(result, Patch, "ReplicaSet")
    return {one.name: one.patch["spec"]["replicas"] for one in patches if "replicas" in one.patch.get("spec", {})}


def test_a_new_replica_set_in_full(deployment, owned, now):
    annotations = {"kubernetes.io/change-cause": "why", f"{PREFIX}revision": "1"}
    web = deployment(image="web:2", minReadySeconds=3, strategy=SURGE_1, meta={"annotations": annotations})
    name, digest = rollout.child_name(web)
    labels = {"app": "web", "pod-template-hash": digest}
    result = reconcile(View(web, (owned(1, 4),)), now)
    document = {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": name,
            "namespace": "default",
            "labels": labels,
            "annotations": annotations
            | {f"{PREFIX}revision": "2", f"{PREFIX}desired-replicas": "4", f"{PREFIX}max-replicas": "5"},
            "ownerReferences": owned_by(web),
        },
        "spec": {
            "replicas": 1,
            "minReadySeconds": 3,
            "selector": {"matchLabels": labels},
            "template": msgspec.json.decode(web.spec.template) | {"metadata": {"labels": labels}},
        },
    }
    done = event(web, f"Normal ScalingReplicaSet Scaled up replica set {name} from 0 to 1")
    failed = event(web, f'Warning ReplicaSetCreateError Failed to create new replica set "{name}": ')
    assert of(result, Create) == [Create(document, "default", done, failed)]
    revision = {"metadata": {"annotations": {f"{PREFIX}revision": "2"}}}
    assert of(result, Patch, "Deployment") == [Patch.of(web, revision, subresource="status")]
    assert sizes(result) == {"s1": 3}
    assert of(reconcile(View(deployment(0), ()), now), Create)[0].done is None


def test_the_name_of_a_template_is_the_same_in_every_release(deployment):
    """The names are pinned, because members of two releases must agree on them during an upgrade."""
    assert rollout.child_name(deployment())[0] == "web-d44c7c6bb6"
    assert rollout.child_name(deployment(status={"collisionCount": 1}))[0] == "web-679f7b746c"
    assert len(rollout.child_name(deployment(meta={"name": "x" * 253}))[0]) == 253


@pytest.mark.parametrize(("replicas", "direction"), [(5, "up"), (3, "down")])
def test_scaling_is_annotated_and_recorded(deployment, owned, now, replicas, direction):
    web, rs = deployment(replicas, strategy=SURGE_1), owned(1, 4)
    annotations = {f"{PREFIX}desired-replicas": str(replicas), f"{PREFIX}max-replicas": str(replicas + 1)}
    done = event(web, f"Normal ScalingReplicaSet Scaled {direction} replica set s1 from 4 to {replicas}")
    patch = {"metadata": {"annotations": annotations}, "spec": {"replicas": replicas}}
    assert of(reconcile(View(web, (rs,)), now), Patch, "ReplicaSet") == [Patch.of(rs, patch, done=done)]


def test_only_active_replica_sets_follow_a_new_surge(deployment, owned, now):
    web, new = deployment(image="web:2", strategy={"rollingUpdate": {"maxSurge": 2}}), owned(2, 4)
    patch = {"metadata": {"annotations": {f"{PREFIX}desired-replicas": "4", f"{PREFIX}max-replicas": "6"}}}
    assert of(reconcile(View(web, (owned(1, 0), new)), now), Patch, "ReplicaSet") == [Patch.of(new, patch)]


@pytest.mark.parametrize("fields", [{}, {"paused": True}, {"strategy": {"type": "Recreate"}}], ids=str)
def test_the_new_replica_set_follows_its_deployment(deployment, owned, now, fields):
    web = deployment(minReadySeconds=3, meta={"annotations": {"a": "new", "b": "same"}}, **fields)
    new = owned(1, 0, notes={"a": "old", "b": "same", f"{PREFIX}revision": "2", f"{PREFIX}revision-history": "1"})
    annotations = {"a": "new", f"{PREFIX}revision": "3", f"{PREFIX}revision-history": "1,2"}
    patch = {"metadata": {"annotations": annotations}, "spec": {"minReadySeconds": 3}}
    assert Patch.of(new, patch) in reconcile(View(web, (new, owned(2, 1))), now).intents


@pytest.mark.parametrize(
    ("replicas", "image", "sets", "expected"),
    [
        (2, "web:9", [(1, 0), (2, 0)], {"s2": 2}),
        (2, "web:1", [(1, 0), (2, 0)], {"s1": 2}),
        (2, "web:2", [(1, 1), (2, 0)], {"s1": 2}),
        (2, "web:2", [], {}),
        (4, "web:2", [(1, 1), (2, 4)], {"s1": 0}),
        (4, "web:2", [(1, 1), (2, 4, 3)], {}),
        (0, "web:2", [(1, 3), (2, 2)], {"s1": 0, "s2": 0}),
        (9, "web:2", [(1, 1), (2, 4)], {"s1": 2, "s2": 8}),
        (4, "web:2", [(1, 2), (2, 2)], {"s2": 3}),
        (2, "web:2", [(1, 3), (2, 3)], {"s1": 1, "s2": 2}),
        (6, "web:3", [(1, 1), (2, 3), (3, 1)], {"s2": 5}),
        (7, "web:3", [(1, 1), (2, 3), (3, 1)], {"s2": 5, "s3": 2}),
        (2, "web:3", [(1, 2), (2, 2), (3, 1)], {"s1": 1, "s2": 1}),
    ],
)
def test_a_paused_deployment_scales_as_kubernetes_does(deployment, owned, now, replicas, image, sets, expected):
    web = deployment(replicas, image=image, paused=True, strategy=SURGE_1)
    assert sizes(reconcile(View(web, tuple(owned(*fields) for fields in sets)), now)) == expected


@pytest.mark.parametrize(
    ("sets", "expected"),
    [
        ([(1, 2, 2), (2, 2, 1), (3, 1, 1)], {"s1": 1, "s2": 1}),
        ([(1, 2, 0), (2, 2, 0), (3, 1, 0)], {"s1": 1}),
        ([(1, 1, 1), (2, 2, 2), (3, 2, 2)], {"s1": 0, "s2": 1}),
        ([(1, 2, 0), (2, 2, 1), (3, 1, 1)], {"s1": 0}),
    ],
)
def test_old_replica_sets_lose_unavailable_pods_first_and_the_oldest_first(deployment, owned, now, sets, expected):
    web = deployment(image="web:3", strategy=SURGE_1)
    assert sizes(reconcile(View(web, tuple(owned(*fields) for fields in sets)), now)) == expected


def test_a_rollout_says_what_it_waits_for(deployment, owned, now):
    def wait(ready=0, old=3, old_pods=None, **spec):
        web = deployment(image="web:2", **{"strategy": SURGE_1} | spec)
        return decide(
            View(web, (owned(1, old), owned(2, 2, 0, readyReplicas=ready)), old_pods=old_pods or {}), now
        ).wait

    reason = "another old pod stops only when a new pod is available, because at most 1 may be unavailable"
    assert wait(ready=1) == wait(minReadySeconds=5) == Wait(reason, "strategy.rollingUpdate")
    assert wait(1, minReadySeconds=5) == Wait(
        "a new pod counts as available only after 5 s of being ready", "minReadySeconds"
    )
    recreate = {"old": 0, "strategy": {"type": "Recreate"}}
    reason = "the strategy Recreate starts no new pod before all old pods are gone"
    assert wait(old_pods={"uid-s1": 1}, **recreate) == Wait(reason, "strategy.type")
    assert wait(old_pods={"uid-s2": 1}, **recreate) is wait(old=0) is None


def test_the_status_adds_up_the_replica_sets(deployment, owned, now):
    web = deployment(
        image="web:2", strategy=SURGE_1, progressDeadlineSeconds=2**31 - 1, meta=DELETING | {"generation": 9}
    )
    sets = owned(1, 6, 2, readyReplicas=3, terminatingReplicas=1), owned(2, 2, 1)
    available = "Available True MinimumReplicasAvailable Deployment has minimum availability."
    (update,) = reconcile(View(web, sets), now).intents
    assert update.status == {
        "observedGeneration": 9,
        "replicas": 8,
        "updatedReplicas": 2,
        "readyReplicas": 4,
        "availableReplicas": 3,
        "unavailableReplicas": 5,
        "terminatingReplicas": 1,
        "conditions": [condition(available, lastUpdateTime=NOON)],
    }
    status = status_of(reconcile(View(web, ()), now))
    unavailable = "Available False MinimumReplicasUnavailable Deployment does not have minimum availability."
    assert {key: value for key, value in status.items() if value is not None} == {
        "observedGeneration": 9,
        "terminatingReplicas": 0,
        "conditions": [condition(unavailable, lastUpdateTime=NOON)],
    }


def test_the_rollback_of_a_recreate_deployment_has_a_deadline(deployment, owned, now):
    """Kubernetes can keep the previous rollout's NewReplicaSetAvailable, even if no pod ever becomes available."""
    conditions = [condition(f"Progressing {DONE.replace('s2', 's1')}", lastUpdateTime=EARLIER)]
    web = deployment(image="web:2", strategy={"type": "Recreate"}, status={"conditions": conditions})
    result = reconcile(View(web, (owned(1, 0), owned(2, 0))), now)
    found = condition('Progressing True FoundNewReplicaSet Found new replica set "s2"', lastUpdateTime=NOON)
    assert found in status_of(result)["conditions"]
    assert result.requeue_after == pytest.approx(600, abs=0.01)


@pytest.mark.parametrize(
    ("before", "counted", "sets", "after", "is_renewed"),
    [
        ("", {}, [(1, 3), (2, 2, 0)], 'True FoundNewReplicaSet Found new replica set "s2"', True),
        (DONE.replace("s2", "s1"), {}, [(1, 3), (2, 2, 0)], 'True FoundNewReplicaSet Found new replica set "s2"', True),
        ("Unknown DeploymentPaused x", {}, [(2, 4)], "Unknown DeploymentResumed Deployment is resumed", True),
        (UPDATED, {}, [(1, 3), (2, 2, 0)], UPDATED, False),
        (UPDATED, {"replicas": 4, "updatedReplicas": 1}, [(1, 3), (2, 2, 0)], UPDATED, True),
        (UPDATED, {"replicas": 6}, [(1, 3), (2, 2, 0)], UPDATED, True),
        (UPDATED, {"readyReplicas": 2}, [(1, 3), (2, 2, 0)], UPDATED, True),
        (UPDATED, {"availableReplicas": 2}, [(1, 3), (2, 2, 0)], UPDATED, True),
        (UPDATED, {}, [(2, 4)], DONE, True),
        (DONE, {}, [(2, 4, 1)], DONE, False),
        (TIMED_OUT, {}, [(1, 3), (2, 2, 0)], TIMED_OUT, False),
        (TIMED_OUT, {}, [(1, 3), (2, 2, 1)], UPDATED, True),
    ],
)
def test_the_condition_progressing(deployment, owned, now, before, counted, sets, after, is_renewed):
    conditions = [condition(f"Progressing {before}", lastUpdateTime=EARLIER)] if before else []
    counts = {"replicas": 5, "updatedReplicas": 2, "readyReplicas": 3, "availableReplicas": 3}
    web = deployment(image="web:2", strategy=SURGE_1, status=counts | counted | {"conditions": conditions})
    result = reconcile(View(web, tuple(owned(*fields) for fields in sets)), now)
    assert (
        condition(f"Progressing {after}", lastUpdateTime=NOON if is_renewed else EARLIER)
        in status_of(result)["conditions"]
    )
    has_deadline = after not in (DONE, TIMED_OUT) and sets != [(2, 4)]
    assert result.requeue_after == (pytest.approx(600 if is_renewed else 540, abs=0.01) if has_deadline else None)


@pytest.mark.parametrize(("since", "after"), [("2026-01-01T11:50:00Z", TIMED_OUT), ("2027-01-01T00:00:00Z", UPDATED)])
def test_the_deadline_is_exact_and_starts_again_after_a_clock_jump(deployment, owned, now, since, after):
    conditions = [condition(f"Progressing {UPDATED}", lastUpdateTime=since)]
    web = deployment(image="web:2", status={"replicas": 4, "updatedReplicas": 4, "conditions": conditions})
    status = status_of(reconcile(View(web, (owned(2, 4, 0),)), now))
    assert status["conditions"][0] == condition(f"Progressing {after}", lastUpdateTime=NOON)


@pytest.mark.parametrize(
    ("reported", "of_new", "failure", "expected"),
    [
        ("", "True FailedCreate new", None, "True FailedCreate new"),
        ("", "False FailedCreate new", None, "True FailedDelete old"),
        ("True FailedCreate first", "True FailedCreate new", None, "True FailedCreate first"),
        ("True FailedDelete first", "True FailedCreate new", None, "True FailedCreate new"),
        ("True FailedCreate first", "", Failure("Conflict", "no", "ReplicaSet", "patch"), ""),
        ("", "", Failure("Forbidden", "no", "ReplicaSet", "create"), "True FailedCreate no"),
    ],
)
def test_a_replica_failure_is_copied_from_the_newest_replica_set(
    deployment, owned, now, reported, of_new, failure, expected
):
    def failures(text):
        return [condition(f"ReplicaFailure {text}", lastUpdateTime=NOON)] if text else []

    web = deployment(image="web:2", status={"conditions": failures(reported)})
    sets = (
        owned(1, 1, conditions=failures(of_new and "True FailedDelete old")),
        owned(2, 1, conditions=failures(of_new)),
    )
    conditions = status_of(reconcile(View(web, sets, failure=failure), now))["conditions"]
    assert [one for one in conditions if one["type"] == "ReplicaFailure"] == failures(expected)


def test_history_is_deleted_only_after_a_rollout_and_only_without_pods(deployment, owned, now):
    def deleted(generation):
        status = {"replicas": 4, "updatedReplicas": 4, "availableReplicas": 4, "observedGeneration": 1}
        web = deployment(image="web:9", revisionHistoryLimit=0, status=status, meta={"generation": generation})
        return of(reconcile(View(web, sets), now), Delete)

    draining = msgspec.structs.replace(owned(2, 0), status=owned(2, 1).status)
    sets = (owned(1, 0, observedGeneration=0), draining, owned(3, 0, meta=DELETING), owned(4, 0), owned(9, 4))
    assert (deleted(1), deleted(2)) == ([Delete.of(sets[3], propagation="Background")], [])


def test_a_rollback_in_full(deployment, owned, now):
    def patches(verdict=TIMED_OUT, **spec):
        meta = {"annotations": {ROLLBACK: "true", ROLLED_BACK: "a,b"}}
        web = deployment(image="web:2", meta=meta, status={"conditions": [condition(f"Progressing {verdict}")]}, **spec)
        result = reconcile(View(web, (owned(1, 3), owned(2, 2, 0), owned(3, 1, meta=DELETING))), now)
        return [patch for patch in of(result, Patch) if patch.format == "json"]

    operations = [
        {"op": "test", "path": "/metadata/uid", "value": "uid-web"},
        {"op": "replace", "path": "/spec/template", "value": msgspec.json.decode(deployment().spec.template)},
        {"op": "add", "path": "/metadata/annotations/" + ROLLED_BACK.replace("/", "~1"), "value": "a,b,s2"},
        {"op": "add", "path": "/metadata/resourceVersion", "value": "7"},
    ]
    message = 'Rolled back to revision 1: ReplicaSet "s2" made no progress within its deadline'
    done = event(deployment(), f"Warning DeploymentRollback {message}")
    assert patches() == [Patch(Deployment, "web", operations, "default", format="json", done=done)]
    assert patches(paused=True) == patches(UPDATED) == patches(TIMED_OUT.replace("s2", "s1")) == []


def test_an_empty_selector_gets_kubernetes_event(deployment, now):
    web = deployment(selector={})
    message = "This deployment is selecting all pods. A non-empty selector is required."
    assert reconcile(View(web, ()), now).intents == (event(web, f"Warning SelectingAll {message}"),)


def test_a_pod_takes_only_labels_annotations_and_finalizers_from_its_template(replica_set):
    rs = replica_set("x" * 70)
    copied = {"labels": {"a": "b"}, "annotations": {"c": "d"}, "finalizers": ["e"]}
    metadata = copied | {"generateName": "x" * 57 + "-", "namespace": "default", "ownerReferences": owned_by(rs)}
    document = pod_document(rs, {"metadata": copied | {"name": "ignored"}})
    assert document == {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {}}


def test_a_replica_set_records_each_creation_and_deletion(replica_set, pod, now):
    rs = replica_set(replicas=1)
    (create,) = of(replicaset.reconcile(replicaset.View(rs), now), Create)
    assert (create.namespace, create.done, create.failed) == (
        "default",
        event(rs, "Normal SuccessfulCreate Created pod: {name}"),
        event(rs, "Warning FailedCreate Error creating: "),
    )
    pods = pod("a", owner=rs, node="n1"), pod("b", owner=rs, node="n2")
    done, failed = (
        event(rs, "Normal SuccessfulDelete Deleted pod: b"),
        event(rs, "Warning FailedDelete Error deleting pod b: "),
    )
    result = replicaset.reconcile(replicaset.View(rs, pods, {"n2": 1}), now)
    assert of(result, Delete) == [Delete.of(pods[1], done=done, failed=failed)]


def test_a_replica_sets_status_in_full(replica_set, pod, now):
    template = {"metadata": {"labels": {"app": "web", "tier": "a"}}}
    rs = replica_set(spec={"template": template, "minReadySeconds": 60}, meta={"generation": 9})
    pods = (
        pod("just available", owner=rs, since="2026-01-01T11:59:00Z", labels=template["metadata"]["labels"]),
        pod("nearly available", owner=rs, since="2026-01-01T11:59:01Z"),
        pod("unready", owner=rs, ready=False),
        pod("terminating", owner=rs, meta=dict(DELETING)),
        pod("finished", owner=rs, phase="Failed", meta=dict(DELETING)),
    )
    result = replicaset.reconcile(replicaset.View(rs, pods, failure=Failure("Forbidden", "no", "Pod", "delete")), now)
    assert result.requeue_after == 1
    assert status_of(result) == {
        "replicas": 3,
        "fullyLabeledReplicas": 1,
        "readyReplicas": 2,
        "availableReplicas": 1,
        "terminatingReplicas": 1,
        "observedGeneration": 9,
        "conditions": [condition("ReplicaFailure True FailedDelete no")],
    }
    recovered = replica_set(status=status_of(result))
    assert status_of(replicaset.reconcile(replicaset.View(recovered), now))["conditions"] == []


def test_the_finer_steps_of_the_deletion_order(pod):
    def costing(name, cost, **fields):
        return pod(name, meta={"annotations": {"controller.kubernetes.io/pod-deletion-cost": cost}}, **fields)

    ranked = [
        pod("z", phase="Running"),
        pod("y", node="n", phase="Pending"),
        pod("x", node="n", phase="Unknown"),
        costing("w", "invalid", node="n", status={"containerStatuses": [{"restartCount": 1}]}),
        pod("v", node="n", meta={"creationTimestamp": "2026-01-01T11:30:00Z"}),
        pod("u", node="n"),
        costing("t", "1", node="n", since=NOON),
    ]
    assert all(deletion_rank(one, {}) < deletion_rank(other, {}) for one, other in itertools.pairwise(ranked))


@pytest.mark.parametrize(("replicas", "sizes"), [(4, {"s1": 2, "s2": 3}), (2, {"s1": 1, "s2": 2})])
def test_of_two_equal_sets_the_newer_grows_and_the_older_shrinks(deployment, owned, replicas, sizes):
    notes = {f"{PREFIX}desired-replicas": "3", f"{PREFIX}max-replicas": "4"}
    sets = [owned(revision, 2, notes=notes) for revision in (1, 2)]
    assert rollout.proportions(deployment(replicas, strategy=SURGE_1), sets) == sizes


def test_the_larger_set_shrinks_first(deployment, owned):
    notes = {f"{PREFIX}desired-replicas": "9", f"{PREFIX}max-replicas": "20"}  # so each share exceeds the change
    sets = [owned(1, 3, notes=notes), owned(2, 7, notes=notes)]
    assert rollout.proportions(deployment(8, strategy=SURGE_1), sets) == {"s1": 3, "s2": 6}
