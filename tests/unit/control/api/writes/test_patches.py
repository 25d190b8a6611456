"""Server-side apply and the managers of fields, as clients meet them (KEP-555)."""

from __future__ import annotations

import copy
import json
from typing import Any

import pytest

from steersman.errors import ApiError
from tests.unit.control.api.writes.patcher import DEPLOYMENT, Patcher, owners, with_

TEMPLATE_FIELDS = {
    "f:selector": {},
    "f:template": {
        "f:metadata": {"f:labels": {"f:app": {}}},
        "f:spec": {"f:containers": {'k:{"name":"c"}': {".": {}, "f:name": {}, "f:image": {}}}},
    },
}
CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "cm"}, "data": {"a": "1"}}


@pytest.fixture
def cluster(api: Any) -> Patcher:
    return Patcher(api)


async def test_apply_creates_and_owns_what_it_says(cluster: Any) -> None:
    made = await cluster.apply(DEPLOYMENT)
    assert cluster.outcome == "CREATED"
    assert owners(made) == {
        ("m", "Apply"): {"f:metadata": {"f:labels": {"f:a": {}}}, "f:spec": {"f:replicas": {}, **TEMPLATE_FIELDS}}
    }
    (entry,) = made["metadata"]["managedFields"]
    assert (entry["apiVersion"], entry["fieldsType"], entry["time"]) == ("apps/v1", "FieldsV1", "2026-01-01T00:00:00Z")


async def test_applying_the_same_again_writes_nothing(cluster: Any) -> None:
    made = await cluster.apply(DEPLOYMENT)
    cluster.api.clock.advance(60)
    again = await cluster.apply(DEPLOYMENT)
    assert (cluster.outcome, again) == ("UNCHANGED", made)


async def test_a_field_that_somebody_else_applied_is_a_conflict_until_forced(cluster: Any) -> None:
    await cluster.apply(DEPLOYMENT, "first")
    with pytest.raises(ApiError) as refused:
        await cluster.apply(with_(DEPLOYMENT, replicas=3), "second")
    error = refused.value
    assert (error.code, error.reason) == (409, "Conflict")
    assert error.message == 'Apply failed with 1 conflict: conflict with "first": .spec.replicas'
    (cause,) = error.causes
    assert (cause.reason, cause.message, cause.field) == (
        "FieldManagerConflict",
        'conflict with "first"',
        ".spec.replicas",
    )
    forced = await cluster.apply(with_(DEPLOYMENT, replicas=3), "second", force=True)
    assert forced["spec"]["replicas"] == 3
    assert "f:replicas" not in owners(forced)["first", "Apply"]["f:spec"]
    assert "f:replicas" in owners(forced)["second", "Apply"]["f:spec"]


async def test_conflicts_with_updates_name_the_version_and_the_subresource(cluster: Any) -> None:
    made = await cluster.create(DEPLOYMENT, "kubectl-client-side-apply")
    await cluster.patch({"spec": {"replicas": 5}}, "merge", "hpa", subresource="scale")
    wanted = with_(DEPLOYMENT, replicas=3)
    wanted["metadata"]["labels"] = {"a": "2"}
    with pytest.raises(ApiError) as refused:
        await cluster.apply(wanted)
    assert refused.value.message.splitlines() == [
        'Apply failed with 2 conflicts: conflicts with "hpa" with subresource "scale" using apps/v1:',
        "- .spec.replicas",
        'conflicts with "kubectl-client-side-apply" using apps/v1:',
        "- .metadata.labels.a",
    ]
    assert made["spec"]["replicas"] == 2


async def test_equal_values_are_shared_and_stay_while_one_owner_is_left(cluster: Any) -> None:
    await cluster.apply(DEPLOYMENT, "first")
    both = await cluster.apply(DEPLOYMENT, "second")
    assert cluster.outcome == "CHANGED"
    assert owners(both)["first", "Apply"] == owners(both)["second", "Apply"]
    less = copy.deepcopy(DEPLOYMENT)
    del less["metadata"]["labels"]
    one = await cluster.apply(less, "first")
    assert one["metadata"]["labels"] == {"a": "1"}
    none = await cluster.apply(less, "second")
    assert "labels" not in none["metadata"]


async def test_what_is_no_longer_applied_falls_back_to_its_default_or_goes(cluster: Any) -> None:
    config = copy.deepcopy(DEPLOYMENT)
    config["spec"]["template"]["spec"]["containers"].append({"name": "d", "image": "side"})
    await cluster.apply(config)
    del config["spec"]["replicas"]
    del config["spec"]["template"]["spec"]["containers"][1]
    left = await cluster.apply(config)
    assert left["spec"]["replicas"] == 1
    assert [c["name"] for c in left["spec"]["template"]["spec"]["containers"]] == ["c"]
    assert left["spec"]["template"]["spec"]["containers"][0]["imagePullPolicy"] == "Always"


async def test_what_others_added_stays(cluster: Any) -> None:
    await cluster.apply(DEPLOYMENT)
    body = {"metadata": {"annotations": {"by": "hand"}}, "spec": {"paused": True}}
    await cluster.patch(body, "merge", "hand")
    left = await cluster.apply(with_(DEPLOYMENT, replicas=4))
    assert (left["metadata"]["annotations"], left["spec"]["paused"]) == ({"by": "hand"}, True)
    assert owners(left)["hand", "Update"] == {
        "f:metadata": {"f:annotations": {".": {}, "f:by": {}}},
        "f:spec": {"f:paused": {}},
    }


async def test_an_update_takes_fields_from_their_appliers(cluster: Any) -> None:
    await cluster.apply(DEPLOYMENT)
    changed = await cluster.patch({"spec": {"replicas": 7}}, "strategic", "hand")
    assert owners(changed)["hand", "Update"] == {"f:spec": {"f:replicas": {}}}
    assert "f:replicas" not in owners(changed)["m", "Apply"]["f:spec"]
    # Not applying the field any more does not take it from its current owner.
    config = copy.deepcopy(DEPLOYMENT)
    del config["spec"]["replicas"]
    assert (await cluster.apply(config))["spec"]["replicas"] == 7


async def test_removed_fields_are_nobodys(cluster: Any) -> None:
    await cluster.apply(CONFIG_MAP, "m")
    gone = await cluster.patch([{"op": "remove", "path": "/data/a"}], "json", "hand", "ConfigMap", "cm")
    assert gone["metadata"].get("managedFields", []) == []


async def test_times_move_only_with_the_managers_own_changes(cluster: Any) -> None:
    await cluster.create(CONFIG_MAP, "a")
    cluster.api.clock.advance(60)
    await cluster.patch({"data": {"b": "2"}}, "merge", "b", "ConfigMap", "cm")
    cluster.api.clock.advance(60)
    found = await cluster.patch({"data": {"b": None}}, "merge", "a", "ConfigMap", "cm")
    assert {e["manager"]: e["time"] for e in found["metadata"]["managedFields"]} == {"a": "2026-01-01T00:00:00Z"}
    found = await cluster.patch({"data": {"a": "2"}}, "merge", "a", "ConfigMap", "cm")
    assert {e["manager"]: e["time"] for e in found["metadata"]["managedFields"]} == {"a": "2026-01-01T00:02:00Z"}


async def test_the_client_names_the_manager_where_the_request_does_not(cluster: Any) -> None:
    made = await cluster.create(CONFIG_MAP, "", client="kubectl/v1.33.1 (linux/amd64)")
    assert owners(made) == {("kubectl", "Update"): {"f:data": {".": {}, "f:a": {}}}}


async def test_status_has_managers_of_its_own(cluster: Any) -> None:
    made = await cluster.create({**DEPLOYMENT, "status": {"replicas": 9}})
    assert "f:status" not in owners(made)["creator", "Update"]
    made["status"] = {"observedGeneration": 1, "replicas": 2}
    made["spec"]["replicas"] = 8
    updated = await cluster.update(made, "deployment-controller", "status")
    mine = owners(updated)["deployment-controller", "Update", "status"]
    assert mine == {"f:status": {"f:observedGeneration": {}, "f:replicas": {}}}
    assert updated["spec"]["replicas"] == 2
    applied = await cluster.patch(
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "status": {"readyReplicas": 1}},
        "apply",
        "status-applier",
        subresource="status",
    )
    assert applied["status"] == {"observedGeneration": 1, "replicas": 2, "readyReplicas": 1}
    assert owners(applied)["status-applier", "Apply", "status"] == {"f:status": {"f:readyReplicas": {}}}


async def test_scale_is_applied_to_the_parents_field(cluster: Any) -> None:
    await cluster.apply(DEPLOYMENT)
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "web"}, "spec": {"replicas": 4}}
    with pytest.raises(ApiError, match=r'conflict with "m": \.spec\.replicas'):
        await cluster.patch(scale, "apply", "hpa", subresource="scale")
    found = await cluster.patch(scale, "apply", "hpa", subresource="scale", force=True)
    assert (found["kind"], found["spec"]["replicas"]) == ("Scale", 4)
    whole = await cluster.patch({}, "merge")
    assert owners(whole)["hpa", "Apply", "scale"] == {"f:spec": {"f:replicas": {}}}
    assert "f:replicas" not in owners(whole)["m", "Apply"]["f:spec"]


@pytest.mark.parametrize("nothing", [[], [{}]])
async def test_managers_can_be_forgotten_and_begin_with_before_first_apply(cluster: Any, nothing: Any) -> None:
    await cluster.apply(DEPLOYMENT)
    reset = [{"op": "replace", "path": "/metadata/managedFields", "value": nothing}]
    assert "managedFields" not in (await cluster.patch(reset, "json"))["metadata"]
    untracked = await cluster.patch({"spec": {"replicas": 3}}, "merge", "hand")
    assert "managedFields" not in untracked["metadata"]
    with pytest.raises(ApiError, match=r'conflict with "before-first-apply" using apps/v1: \.spec\.replicas'):
        await cluster.apply(DEPLOYMENT)
    tracked = await cluster.apply(with_(DEPLOYMENT, replicas=3))
    assert set(owners(tracked)) == {("m", "Apply"), ("before-first-apply", "Update")}


async def test_kubectl_moves_from_client_side_to_server_side_apply(cluster: Any) -> None:
    """As kubectl does it: the client rewrites the entries, the server honours the annotation."""
    config = copy.deepcopy(DEPLOYMENT)
    text = json.dumps(config)
    config["metadata"]["annotations"] = {"kubectl.kubernetes.io/last-applied-configuration": text}
    made = await cluster.create(config, "kubectl-client-side-apply")
    changed = await cluster.apply(with_(DEPLOYMENT, replicas=5), "kubectl")
    assert changed["spec"]["replicas"] == 5
    kept = json.loads(changed["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"])
    assert kept["spec"]["replicas"] == 5
    entries = changed["metadata"]["managedFields"]
    assert len(entries) == 2
    rewritten = [e for e in entries if e["manager"] == "kubectl"]
    body = [{"op": "replace", "path": "/metadata/managedFields", "value": rewritten}]
    found = await cluster.patch(body, "json", "kubectl")
    assert set(owners(found)) == {("kubectl", "Apply")}
    assert made["metadata"]["uid"] == found["metadata"]["uid"]


async def test_unreadable_entries_are_as_good_as_none(cluster: Any) -> None:
    made = await cluster.create(CONFIG_MAP)
    made["metadata"]["managedFields"][0]["fieldsV1"] = {"k:{": {}}
    made["data"]["a"] = "3"
    found = await cluster.update(made, "creator")
    assert owners(found) == {("creator", "Update"): {"f:data": {".": {}, "f:a": {}}}}


async def test_old_updaters_are_put_together(cluster: Any) -> None:
    await cluster.create({**CONFIG_MAP, "data": {"k0": "1"}}, "m0")
    for number in range(1, 13):
        cluster.api.clock.advance(1)
        found = await cluster.patch({"data": {f"k{number}": "1"}}, "merge", f"m{number}", "ConfigMap", "cm")
    entries = found["metadata"]["managedFields"]
    assert len(entries) == 10
    assert set(owners(found)["ancient-changes", "Update"]["f:data"]) == {".", "f:k0", "f:k1", "f:k2", "f:k3"}


async def test_a_dry_run_shows_the_owners_and_keeps_them_not(cluster: Any) -> None:
    made = await cluster.apply(CONFIG_MAP)
    shown = await cluster.apply({**CONFIG_MAP, "data": {"b": "2"}}, "other", dry_run=True)
    assert ("other", "Apply") in owners(shown)
    assert await cluster.apply(CONFIG_MAP) == made


@pytest.mark.parametrize(
    ("change", "more", "code", "message"),
    [
        ({}, {"manager": ""}, 422, "fieldManager: Required value: is required for apply patch"),
        ({}, {"manager": "x" * 129}, 422, "may not be more than 128 bytes"),
        ({"kind": "ReplicaSet"}, {}, 400, "invalid object type"),
        ({"apiVersion": "apps/v2"}, {}, 400, "Specified patch version: apps/v2, expected: apps/v1"),
        ({"kind": None}, {}, 400, "'kind' is missing"),
        ({"metadata": {"name": "web", "managedFields": [{}]}}, {}, 400, "metadata.managedFields must be nil"),
        ({"metadata": {"name": "other"}}, {}, 400, "does not match the name on the URL"),
        ({"metadata": {"name": "web", "namespace": "else"}}, {}, 400, "does not match the namespace"),
        ({"metadata": {"name": "web", "resourceVersion": "1"}}, {}, 409, "the object has been modified"),
        ({"metadata": {"name": "web", "uid": "wrong"}}, {}, 409, "UID in precondition: wrong"),
        ({"metadata": 3}, {}, 400, ".metadata: expected map, got 3"),
        ({"spec": {"nope": 1}}, {}, 400, ".spec.nope: field not declared in schema"),
    ],
)
async def test_bad_applies_are_refused(cluster: Any, change: Any, more: Any, code: int, message: str) -> None:
    await cluster.apply(DEPLOYMENT)
    document = {key: value for key, value in {**DEPLOYMENT, **change}.items() if value is not None}
    with pytest.raises(ApiError) as refused:
        await cluster.patch(document, "apply", **more)
    assert (refused.value.code, message in refused.value.message) == (code, True), refused.value.message


async def test_a_uid_asks_for_an_object_that_is_there(cluster: Any) -> None:
    with pytest.raises(ApiError, match="uid mismatch") as refused:
        await cluster.apply({**CONFIG_MAP, "metadata": {"name": "cm", "uid": "u"}})
    assert refused.value.code == 409


async def test_only_applies_can_be_forced(cluster: Any) -> None:
    await cluster.apply(DEPLOYMENT)
    with pytest.raises(ApiError, match="force: Forbidden: may not be specified for non-apply patch"):
        await cluster.patch({}, "merge", force=True)


async def test_the_client_applies_manifests_by_ownership(api: Any) -> None:
    """What `steer apply --server-side --field-manager --force-conflicts` asks for."""

    def manifest(value: str) -> dict[str, Any]:
        return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"k": value}}

    (made,) = await api.client.apply(manifest("1"), server_side=True, field_manager="ann")
    assert made.outcome == "CREATED"
    (refused,) = await api.client.apply(manifest("2"), server_side=True, field_manager="bob")
    assert refused.error is not None
    assert (refused.error.reason, 'conflict with "ann"' in refused.error.message) == ("Conflict", True)
    (taken,) = await api.client.apply(manifest("2"), server_side=True, field_manager="bob", force=True)
    assert taken.outcome == "CHANGED"
    owners = {
        e["manager"]: e["operation"] for e in (await api.client.get("ConfigMap", "a"))["metadata"]["managedFields"]
    }
    assert owners == {"bob": "Apply"}


async def test_a_required_field_that_is_not_applied_stays_with_its_owner(cluster: Any) -> None:
    runtime = {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "sandboxed"}}
    await cluster.apply({**runtime, "handler": "runsc"}, "owner")
    labelled = await cluster.apply({**runtime, "metadata": {"name": "sandboxed", "labels": {"a": "1"}}}, "other")
    assert labelled["handler"] == "runsc"
    assert labelled["metadata"]["labels"] == {"a": "1"}


async def test_updating_the_last_applied_annotation_keeps_the_annotations_of_others(cluster: Any) -> None:
    config = copy.deepcopy(DEPLOYMENT)
    config["metadata"]["annotations"] = {"kubectl.kubernetes.io/last-applied-configuration": "{}", "owner": "bob"}
    await cluster.create(config, "another-manager")
    annotations = (await cluster.apply(DEPLOYMENT, "kubectl"))["metadata"]["annotations"]
    assert annotations["owner"] == "bob"
    assert "bob" not in annotations["kubectl.kubernetes.io/last-applied-configuration"]
