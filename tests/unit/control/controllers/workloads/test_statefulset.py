"""What a StatefulSet does next, given its pods, claims and revisions."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from steersman._reconciliation.intents import Create, Delete, Failure, Patch, RecordEvent, UpdateStatus
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.wellknown import CONTROLLER_REVISION_HASH
from steersman_control.controllers.workloads.revisions import revision_name
from steersman_control.controllers.workloads.statefulset import View, reconcile
from steersman_control.views.kinds import ControllerRevision
from tests.support.steps import at_most_calls

CLAIM = {"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "1Gi"}}}}


def revision_of(sts: Any, number: int = 1) -> ControllerRevision:
    """The revision that a StatefulSet's template is stored as."""
    (made,) = created(reconcile(View(sts), None), "ControllerRevision")
    owner = made["metadata"]["ownerReferences"]
    meta = {**made["metadata"], "uid": f"uid-{made['metadata']['name']}", "ownerReferences": owner}
    return ControllerRevision.decode(msgspec.json.encode({**made, "metadata": meta, "revision": number}))


def created(result: Any, kind: str = "Pod") -> list[Any]:
    return [one.document for one in result.intents if isinstance(one, Create) and one.kind_name == kind]


def names(result: Any) -> list[str]:
    return [document["metadata"]["name"] for document in created(result)]


def deleted(result: Any) -> list[str]:
    return [one.name for one in result.intents if isinstance(one, Delete) and one.kind_name == "Pod"]


def status_of(result: Any) -> dict[str, Any]:
    (update,) = (one for one in result.intents if isinstance(one, UpdateStatus))
    return update.status


@pytest.fixture
def member(pod: Any) -> Any:
    """A pod of a StatefulSet, by its ordinal, with the template of `of` (default: the present one)."""

    def build(sts: Any, ordinal: int, *, of: Any = None, **more: Any) -> Any:
        name = f"{sts.name}-{ordinal}"
        labels = {
            "app": "db",
            CONTROLLER_REVISION_HASH: revision_name(of or sts),
            "statefulset.kubernetes.io/pod-name": name,
        }
        return pod(name, owner=sts, labels=labels, **more)

    return build


def claim_of(sts: Any, name: str, size: str = "1Gi", phase: str = "Bound", **meta: Any) -> PersistentVolumeClaim:
    spec = {"resources": {"requests": {"storage": size}}}
    meta = {"name": name, "namespace": "default", "uid": f"uid-{name}", **meta}
    return PersistentVolumeClaim.from_dict({"metadata": meta, "spec": spec, "status": {"phase": phase}})


def test_a_pod_has_a_name_a_host_name_and_a_claim_of_its_own(stateful_set: Any, now: Any) -> None:
    sts = stateful_set(1, volumeClaimTemplates=[CLAIM], ordinals={"start": 5})
    result = reconcile(View(sts), now)
    assert not created(result)
    (document,) = created(reconcile(View(sts, claims={"data-db-5": claim_of(sts, "data-db-5")}), now))
    assert document["metadata"]["name"] == document["spec"]["hostname"] == "db-5"
    assert document["spec"]["subdomain"] == "db"
    assert document["spec"]["volumes"] == [{"name": "data", "persistentVolumeClaim": {"claimName": "data-db-5"}}]
    assert document["metadata"]["labels"] == {
        "app": "db",
        "statefulset.kubernetes.io/pod-name": "db-5",
        "apps.kubernetes.io/pod-index": "5",
        CONTROLLER_REVISION_HASH: revision_name(sts),
    }
    (claim,) = created(result, "PersistentVolumeClaim")
    assert claim["metadata"] == {"name": "data-db-5", "namespace": "default", "labels": {"app": "db"}}
    (revision,) = created(result, "ControllerRevision")
    assert (revision["metadata"]["name"], revision["revision"]) == (revision_name(sts), 1)


def test_ordered_pods_wait_for_their_predecessor_and_parallel_ones_do_not(
    stateful_set: Any, member: Any, now: Any
) -> None:
    ordered = stateful_set(3)
    assert names(reconcile(View(ordered), now)) == ["db-0"]
    assert names(reconcile(View(ordered, (member(ordered, 0, ready=False),)), now)) == []
    assert names(reconcile(View(ordered, (member(ordered, 0),)), now)) == ["db-1"]
    parallel = stateful_set(3, podManagementPolicy="Parallel")
    assert names(reconcile(View(parallel), now)) == ["db-0", "db-1", "db-2"]


def test_a_pod_is_waited_for_until_it_is_available(stateful_set: Any, member: Any, now: Any) -> None:
    sts = stateful_set(2, minReadySeconds=30)
    result = reconcile(View(sts, (member(sts, 0, since="2026-01-01T11:59:50Z"),)), now)
    assert (names(result), result.requeue_after) == ([], 20.0)


def test_scaling_down_takes_the_highest_first_and_one_at_a_time(stateful_set: Any, member: Any, now: Any) -> None:
    sts = stateful_set(1)
    pods = [member(sts, ordinal) for ordinal in range(4)]
    assert deleted(reconcile(View(sts, tuple(pods)), now)) == ["db-3"]
    pods[3] = member(sts, 3, meta={"deletionTimestamp": "2026-01-01T11:59:59Z"})
    assert deleted(reconcile(View(sts, tuple(pods)), now)) == []
    waits = (member(sts, 0, ready=False), *pods[1:3])
    assert deleted(reconcile(View(sts, waits), now)) == [], "a pod that stays is not well"
    parallel = stateful_set(1, podManagementPolicy="Parallel")
    assert deleted(reconcile(View(parallel, tuple(pods[:3])), now)) == ["db-2", "db-1"]


def test_scaling_down_halts_while_several_pods_are_broken(stateful_set: Any, member: Any, now: Any) -> None:
    broken = [member(stateful_set(0), ordinal, ready=False) for ordinal in range(2)]
    assert deleted(reconcile(View(stateful_set(0), tuple(broken)), now)) == []
    assert deleted(reconcile(View(stateful_set(0), tuple(broken[:1])), now)) == ["db-0"]
    parallel = stateful_set(0, podManagementPolicy="Parallel")
    assert deleted(reconcile(View(parallel, tuple(broken)), now)) == ["db-1", "db-0"]


def test_a_revision_has_the_bytes_that_kubernetes_stores(stateful_set: Any, now: Any) -> None:
    """Kubectl skips a rollback to a revision whose bytes are those of the present template."""
    (revision,) = created(reconcile(View(stateful_set(1)), now), "ControllerRevision")
    stored = msgspec.json.encode(revision["data"])
    assert stored == msgspec.json.encode(revision["data"], order="sorted")
    assert stored.startswith(b'{"spec":{"template":{"$patch":"replace",')


def test_a_rolling_update_goes_from_the_last_pod_down_to_the_partition(
    stateful_set: Any, member: Any, now: Any
) -> None:
    old = stateful_set(4)
    new = stateful_set(4, image="db:2", updateStrategy={"rollingUpdate": {"partition": 2}})
    pods = [member(new, ordinal, of=old) for ordinal in range(4)]
    assert deleted(reconcile(View(new, tuple(pods)), now)) == ["db-3"]
    pods[3] = member(new, 3, ready=False)
    assert deleted(reconcile(View(new, tuple(pods)), now)) == [], "one at a time"
    pods[3] = member(new, 3)
    assert deleted(reconcile(View(new, tuple(pods)), now)) == ["db-2"]
    pods[2] = member(new, 2)
    assert deleted(reconcile(View(new, tuple(pods)), now)) == []


@pytest.mark.parametrize("policy", ["OrderedReady", "Parallel"])
def test_as_many_pods_are_replaced_at_once_as_may_be_unavailable(
    stateful_set: Any, member: Any, now: Any, policy: str
) -> None:
    old = stateful_set(5)
    rolling = {"rollingUpdate": {"maxUnavailable": "40%"}}
    new = stateful_set(5, image="db:2", updateStrategy=rolling, podManagementPolicy=policy)
    pods = tuple(member(new, ordinal, of=old) for ordinal in range(5))
    assert deleted(reconcile(View(new, pods), now)) == ["db-4", "db-3"]


def test_below_the_partition_pods_come_back_with_the_template_that_they_had(
    stateful_set: Any, member: Any, now: Any
) -> None:
    old = stateful_set(2)
    status = {"currentRevision": revision_name(old)}
    new = stateful_set(2, image="db:2", status=status, updateStrategy={"rollingUpdate": {"partition": 1}})
    result = reconcile(View(new, (), (revision_of(old),)), now)
    (document,) = created(result)
    assert document["spec"]["containers"][0]["image"] == "db:1"
    assert document["metadata"]["labels"][CONTROLLER_REVISION_HASH] == revision_name(old)
    result = reconcile(View(new, (member(new, 0, of=old),), (revision_of(old),)), now)
    assert created(result)[0]["spec"]["containers"][0]["image"] == "db:2"


def test_a_broken_template_does_not_hold_up_the_one_that_fixes_it(stateful_set: Any, member: Any, now: Any) -> None:
    good, broken, mended = stateful_set(3), stateful_set(3, image="db:bad"), stateful_set(3, image="db:2")
    stuck = (member(good, 0), member(good, 1), member(good, 2, of=broken, ready=False))
    assert deleted(reconcile(View(broken, stuck), now)) == []
    assert deleted(reconcile(View(mended, stuck), now)) == ["db-2"]
    assert deleted(reconcile(View(good, stuck), now)) == ["db-2"], "back to the first one"
    never_ready = (member(broken, 0, ready=False, phase="Pending"),)
    assert deleted(reconcile(View(mended, never_ready), now)) == ["db-0"]


def test_a_pod_that_is_not_ready_for_a_moment_is_left_alone_while_another_is_replaced(
    stateful_set: Any, member: Any, now: Any
) -> None:
    old, new = stateful_set(3), stateful_set(3, image="db:2")
    starting = (member(new, 0, of=old), member(new, 1, of=old, ready=False), member(new, 2, ready=False))
    assert deleted(reconcile(View(new, starting), now)) == []
    missing = starting[:2]
    assert deleted(reconcile(View(new, missing), now)) == ["db-1"]


def test_with_on_delete_people_replace_pods(stateful_set: Any, member: Any, now: Any) -> None:
    old, new = stateful_set(2), stateful_set(2, image="db:2", updateStrategy={"type": "OnDelete"})
    assert deleted(reconcile(View(new, (member(new, 0, of=old), member(new, 1, of=old))), now)) == []
    (document,) = created(reconcile(View(new, (member(new, 0, of=old),)), now))
    assert document["spec"]["containers"][0]["image"] == "db:2"


def test_a_pod_that_ended_makes_room_for_the_next_of_its_name(stateful_set: Any, member: Any, now: Any) -> None:
    sts = stateful_set(1)
    result = reconcile(View(sts, (member(sts, 0, phase="Failed", ready=False),)), now)
    assert (deleted(result), names(result)) == (["db-0"], [])
    (event,) = (one for one in result.intents if isinstance(one, RecordEvent))
    assert event.message == "StatefulSet default/db is recreating Failed Pod db-0"


def test_only_pods_with_a_name_of_the_set_are_adopted(stateful_set: Any, pod: Any, now: Any) -> None:
    sts = stateful_set(1)
    result = reconcile(View(sts, (pod("db-0", labels={"app": "db"}), pod("other", labels={"app": "db"}))), now)
    adopted = {one.name for one in result.intents if isinstance(one, Patch) and "ownerReferences" in str(one.patch)}
    assert adopted == {"db-0"}
    labelled = {
        "metadata": {"labels": {"statefulset.kubernetes.io/pod-name": "db-0", "apps.kubernetes.io/pod-index": "0"}}
    }
    assert labelled in [one.patch for one in result.intents if isinstance(one, Patch)]


def test_the_status_tells_old_and_new_apart_until_the_update_is_complete(
    stateful_set: Any, member: Any, now: Any
) -> None:
    old = stateful_set(2)
    new = stateful_set(2, image="db:2", status={"currentRevision": revision_name(old)})
    stored = (revision_of(old), revision_of(new, 2))
    status = status_of(reconcile(View(new, (member(new, 0, of=old), member(new, 1)), stored), now))
    assert status == {
        "observedGeneration": 1,
        "replicas": 2,
        "availableReplicas": 2,
        "readyReplicas": 2,
        "currentReplicas": 1,
        "updatedReplicas": 1,
        "currentRevision": revision_name(old),
        "updateRevision": revision_name(new),
        "collisionCount": 0,
    }
    status = status_of(reconcile(View(new, (member(new, 0), member(new, 1)), stored), now))
    assert (status["currentRevision"], status["currentReplicas"]) == (revision_name(new), 2)


def test_while_a_pod_is_missing_no_update_is_complete(stateful_set: Any, member: Any, now: Any) -> None:
    old = stateful_set(2)
    status = {"currentRevision": revision_name(old)}
    new = stateful_set(2, image="db:2", status=status, updateStrategy={"rollingUpdate": {"partition": 1}})
    result = reconcile(View(new, (member(new, 1),), (revision_of(old),)), now)
    assert status_of(result)["currentRevision"] == revision_name(old), "pods below the partition get that one"


def test_a_template_that_comes_back_gets_its_revision_with_a_new_number(
    stateful_set: Any, member: Any, now: Any
) -> None:
    one, two = stateful_set(1), stateful_set(1, image="db:2")
    result = reconcile(View(one, (member(one, 0),), (revision_of(one, 1), revision_of(two, 2))), now)
    assert created(result, "ControllerRevision") == []
    assert [(p.name, p.patch) for p in result.intents if isinstance(p, Patch)] == [
        (revision_name(one), {"revision": 3})
    ]


def test_the_oldest_revisions_go_but_none_that_a_pod_has(stateful_set: Any, member: Any, now: Any) -> None:
    sets = [stateful_set(1, image=f"db:{number}", revisionHistoryLimit=1) for number in range(5)]
    stored = tuple(revision_of(one, number + 1) for number, one in enumerate(sets))
    result = reconcile(View(sets[4], (member(sets[4], 0, of=sets[0]),), stored), now)
    gone = [one.name for one in result.intents if isinstance(one, Delete) and one.kind_name == "ControllerRevision"]
    assert gone == [revision_name(sets[1]), revision_name(sets[2])]


def test_a_name_that_something_else_has_is_counted_as_a_collision(stateful_set: Any, now: Any) -> None:
    sts, other = stateful_set(1), stateful_set(1, meta={"uid": "another"})
    result = reconcile(View(sts, same_name=revision_of(other)), now)
    (revision,) = created(result, "ControllerRevision")
    assert revision["metadata"]["name"] != revision_name(sts)
    assert status_of(result)["collisionCount"] == 1


def test_claims_grow_with_their_template_and_never_shrink(stateful_set: Any, member: Any, now: Any) -> None:
    larger = {**CLAIM, "spec": {"resources": {"requests": {"storage": "2Gi"}}}}
    sts = stateful_set(3, volumeClaimTemplates=[larger])
    claims = {
        "data-db-0": claim_of(sts, "data-db-0"),
        "data-db-1": claim_of(sts, "data-db-1", "3Gi"),
        "data-db-2": claim_of(sts, "data-db-2", phase="Pending"),
    }
    result = reconcile(View(sts, tuple(member(sts, n) for n in range(3)), claims=claims), now)
    grown = [(one.name, one.patch) for one in result.intents if isinstance(one, Patch)]
    assert grown == [("data-db-0", {"spec": {"resources": {"requests": {"storage": "2Gi"}}}})]


@pytest.mark.parametrize(
    ("when_deleted", "when_scaled", "owners"),
    [
        ("Retain", "Retain", [None, None]),
        ("Delete", "Retain", ["uid-db", "uid-db"]),
        ("Retain", "Delete", [None, "uid-db-1"]),
        ("Delete", "Delete", ["uid-db", "uid-db-1"]),
    ],
)
def test_claims_go_with_what_the_retention_policy_says(
    stateful_set: Any, member: Any, now: Any, when_deleted: str, when_scaled: str, owners: list[str | None]
) -> None:
    policy = {"whenDeleted": when_deleted, "whenScaled": when_scaled}
    sts = stateful_set(1, volumeClaimTemplates=[CLAIM], persistentVolumeClaimRetentionPolicy=policy)
    claims = {name: claim_of(sts, name) for name in ("data-db-0", "data-db-1")}
    result = reconcile(View(sts, (member(sts, 0), member(sts, 1)), claims=claims), now)
    given = {
        one.name: one.patch["metadata"]["ownerReferences"][0]["uid"]
        for one in result.intents
        if isinstance(one, Patch) and one.kind_name == "PersistentVolumeClaim"
    }
    assert [given.get(name) for name in claims] == owners
    assert deleted(result) == ([] if when_scaled == "Delete" else ["db-1"]), "claims that go with a pod know it first"


def test_a_claim_that_something_else_controls_is_left_to_that(stateful_set: Any, member: Any, now: Any) -> None:
    policy = {"whenDeleted": "Delete", "whenScaled": "Retain"}
    sts = stateful_set(2, volumeClaimTemplates=[CLAIM], persistentVolumeClaimRetentionPolicy=policy)
    other = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "other", "uid": "o", "controller": True}
    unmarked = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "uid-db"}
    claims = {
        name: claim_of(sts, name, ownerReferences=[owner])
        for name, owner in (("data-db-0", other), ("data-db-1", unmarked))
    }
    result = reconcile(View(sts, (member(sts, 0), member(sts, 1)), claims=claims), now)
    (patch,) = (one for one in result.intents if isinstance(one, Patch))
    assert patch.name == "data-db-1", "its owner is made its controller again"


def test_a_pod_waits_for_a_claim_that_scaling_down_gave_up(stateful_set: Any, now: Any) -> None:
    sts = stateful_set(1, volumeClaimTemplates=[CLAIM])
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "db-0", "uid": "earlier", "controller": True}
    for meta in ({"ownerReferences": [owner]}, {"deletionTimestamp": "2026-01-01T11:59:59Z"}):
        claims = {"data-db-0": claim_of(sts, "data-db-0", **meta)}
        result = reconcile(View(sts, claims=claims), now)
        assert names(result) == []
        assert [one for one in result.intents if isinstance(one, Patch)] == []


def test_one_pod_is_tried_at_a_time_while_the_api_refuses_them(stateful_set: Any, now: Any) -> None:
    sts = stateful_set(9, podManagementPolicy="Parallel")
    assert names(reconcile(View(sts, failure=Failure("Forbidden", "quota", "Pod", "create")), now)) == ["db-0"]


def test_a_set_that_is_being_deleted_does_nothing_but_count(stateful_set: Any, member: Any, now: Any) -> None:
    sts = stateful_set(2, meta={"deletionTimestamp": "2026-01-01T11:59:59Z"})
    result = reconcile(View(sts, (member(sts, 0),)), now)
    assert [type(one) for one in result.intents] == [UpdateStatus]


def test_a_rollout_waits_for_a_running_pod_whose_template_works_for_the_others(stateful_set, member, now):
    old = stateful_set(3)
    proven = member(old, 0).metadata.labels["controller-revision-hash"]
    new = stateful_set(3, image="db:2", status={"currentRevision": proven})
    catching_up = (member(old, 0), member(old, 1, ready=False), member(old, 2))
    assert deleted(reconcile(View(new, catching_up), now)) == []
    cannot_start = (member(old, 0), member(old, 1, ready=False, phase="Pending"))
    assert deleted(reconcile(View(new, cannot_start), now)) == ["db-1"]
    assert deleted(reconcile(View(new, (member(old, 0, ready=False),)), now)) == ["db-0"]


def test_the_work_does_not_grow_with_replicas(stateful_set: Any, member: Any, now: Any) -> None:
    sts = stateful_set(2_000_000_000, podManagementPolicy="Parallel")
    ended = member(sts, 1_999_999_999, phase="Failed")
    with at_most_calls(200_000):
        result = reconcile(View(sts, (ended,)), now)
    assert (len(names(result)), deleted(result)) == (500, [ended.name])


def test_a_long_name_gives_a_revision_that_fits_in_a_label(stateful_set: Any, now: Any) -> None:
    sts = stateful_set(1, meta={"name": "d" * 61})
    stored = revision_of(sts)
    too_long = msgspec.structs.replace(stored.metadata, name=f"{sts.name}-0123456789")
    for revisions in ((), (msgspec.structs.replace(stored, metadata=too_long),)):
        (document,) = created(reconcile(View(sts, revisions=revisions), now))
        assert document["metadata"]["labels"][CONTROLLER_REVISION_HASH] == stored.name
        assert len(stored.name) == 63


def test_a_refused_claim_does_not_hold_up_parallel_pods_that_have_theirs(stateful_set: Any, now: Any) -> None:
    sts = stateful_set(2, volumeClaimTemplates=[CLAIM], podManagementPolicy="Parallel")
    refusal = Failure("Forbidden", "exceeded quota", "PersistentVolumeClaim", "create")
    view = View(sts, claims={"data-db-1": claim_of(sts, "data-db-1")}, failure=refusal)
    assert names(reconcile(view, now)) == ["db-1"]


def test_pod_has_a_generate_name(stateful_set: Any, now: Any) -> None:
    (document,) = created(reconcile(View(stateful_set()), now))
    assert (document["metadata"]["name"], document["metadata"]["generateName"]) == ("db-0", "db-")


def test_revision_has_kubernetes_hash_label(stateful_set: Any) -> None:
    revision = revision_of(stateful_set())
    assert revision.metadata.labels == {"app": "db", "controller.kubernetes.io/hash": revision.name.removeprefix("db-")}


def test_revision_with_the_label_of_an_earlier_release_stays_current(stateful_set: Any, member: Any, now: Any) -> None:
    sts = stateful_set(1)
    revision = revision_of(sts)
    labels = {"app": "db", CONTROLLER_REVISION_HASH: revision.name.removeprefix("db-")}
    stored = msgspec.structs.replace(revision, metadata=msgspec.structs.replace(revision.metadata, labels=labels))
    (update,) = reconcile(View(sts, (member(sts, 0),), (stored,), same_name=stored), now).intents
    assert isinstance(update, UpdateStatus)
    assert update.status["updatedReplicas"] == 1


def test_negative_history_limit_keeps_all_revisions(stateful_set: Any, now: Any) -> None:
    sts = stateful_set(0, revisionHistoryLimit=-1)
    result = reconcile(View(sts, (), (revision_of(stateful_set(image="db:0")), revision_of(sts, 2))), now)
    assert not any(isinstance(intent, Delete) for intent in result.intents)


def test_ready_terminating_pod_counts_as_available(stateful_set: Any, member: Any, now: Any) -> None:
    sts = stateful_set(1)
    terminating = member(sts, 0, meta={"deletionTimestamp": "2026-01-01T12:00:30Z"})
    assert status_of(reconcile(View(sts, (terminating,)), now))["availableReplicas"] == 1


def test_max_unavailable_percentage_is_rounded_down(stateful_set: Any, member: Any, now: Any) -> None:
    sts = stateful_set(3, image="db:2", updateStrategy={"rollingUpdate": {"maxUnavailable": "50%"}})
    pods = tuple(member(sts, ordinal, of=stateful_set()) for ordinal in range(3))
    assert deleted(reconcile(View(sts, pods), now)) == ["db-2"]


def test_claims_are_not_marked_for_deletion_while_the_scale_down_waits(
    stateful_set: Any, member: Any, now: Any
) -> None:
    sts = stateful_set(1, volumeClaimTemplates=[CLAIM], persistentVolumeClaimRetentionPolicy={"whenScaled": "Delete"})
    claims = {name: claim_of(sts, name) for name in ("data-db-0", "data-db-1")}
    result = reconcile(View(sts, (member(sts, 0, ready=False), member(sts, 1)), claims=claims), now)
    assert not any(isinstance(intent, Patch) for intent in result.intents)


def test_claim_gets_the_finalizers_and_owners_of_its_template(stateful_set: Any, now: Any) -> None:
    owners = [{"apiVersion": "example.com/v1", "kind": "Database", "name": "db", "uid": "u", "controller": True}]
    template = CLAIM | {"metadata": {"name": "data", "finalizers": ["example.com/x"], "ownerReferences": owners}}
    sts = stateful_set(volumeClaimTemplates=[template], persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"})
    (claim,) = created(reconcile(View(sts), now), "PersistentVolumeClaim")
    assert (claim["metadata"]["finalizers"], claim["metadata"]["ownerReferences"]) == (["example.com/x"], owners)


def test_ordinal_whose_name_is_taken_does_not_block_parallel_pods(stateful_set: Any, now: Any) -> None:
    taken = Failure("AlreadyExists", 'pods "db-0" already exists', "Pod", "create")
    assert names(reconcile(View(stateful_set(2, podManagementPolicy="Parallel"), failure=taken), now)) == [
        "db-0",
        "db-1",
    ]
