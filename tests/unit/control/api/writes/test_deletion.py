"""Deletion: at once where nothing holds the object, graceful where something does."""

from __future__ import annotations

import msgspec
import pytest

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.store.interface import Put, StoreFullError


async def test_what_nothing_holds_goes_at_once(api):
    await api.config_map("a")
    assert (await api.client.delete("configmaps", "a")).outcome == "DELETED"
    assert await api.keys("/core/configmaps/default/") == []


async def test_a_pod_that_runs_nowhere_goes_at_once(api):
    await api.pod("a")
    assert (await api.client.delete("pods", "a")).outcome == "DELETED"


async def test_a_bound_pod_waits_for_its_agent(api):
    pod = await api.pod("a", "node-1")
    deleting = await api.client.delete("pods", "a", grace=7)
    assert deleting.outcome == "DELETING"
    metadata = deleting.document["metadata"]
    assert (metadata["deletionGracePeriodSeconds"], metadata["deletionTimestamp"]) == (7, "2026-01-01T00:00:07Z")
    assert (await api.client.delete("pods", "a")).outcome == "DELETING"
    gone = await api.client.delete("pods", "a", grace=0, uid=pod["metadata"]["uid"])
    assert gone.outcome == "DELETED"


async def test_asking_again_changes_nothing(api):
    await api.pod("a", "node-1")
    await api.client.delete("pods", "a")
    before = api.store.revision
    await api.client.delete("pods", "a")
    assert api.store.revision == before


async def test_preconditions_protect_the_successor(api):
    await api.config_map("a")
    for wrong in ({"uid": "another"}, {"revision": 1}):
        with pytest.raises(ApiError) as refused:
            await api.client.delete("configmaps", "a", **wrong)
        assert refused.value.reason == "Conflict"


async def test_the_last_finalizer_lets_go(api):
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "finalizers": ["example.com/hold"]}}
    await api.client.create(body)
    assert (await api.client.delete("configmaps", "a")).outcome == "DELETING"
    request = api.client.patch_request("configmaps", "a", {"metadata": {"finalizers": None}})
    (result,) = await api.client.batch([request])
    assert result.outcome == "DELETED"
    assert await api.keys("/core/configmaps/default/") == []


async def test_removing_the_last_finalizer_returns_the_version_before_the_deletion(api):
    """A watch that starts at this version therefore gets the DELETED event."""
    await api.config_map("a")
    await api.client.patch("configmaps", "a", {"metadata": {"finalizers": ["example.test/a"]}})
    deleting = await api.client.delete("configmaps", "a")
    request = pb.PatchRequest(
        type={"kind": "ConfigMap"},
        namespace="default",
        name="a",
        format="MERGE",
        patch=b'{"metadata":{"finalizers":null}}',
    )
    deleted = (await api.handlers.patch(request, api.admin)).object
    version = msgspec.json.decode(deleted.json)["metadata"]["resourceVersion"]
    assert version == deleting.document["metadata"]["resourceVersion"]
    assert deleted.revision > int(version)  # the deletion's own revision, which caches wait for


@pytest.mark.parametrize(("propagation", "finalizer"), [("Foreground", "foregroundDeletion"), ("Orphan", "orphan")])
async def test_propagation_is_left_to_the_garbage_collector(api, propagation, finalizer):
    await api.config_map("a")
    deleting = await api.client.delete("configmaps", "a", propagation=propagation)
    assert (deleting.outcome, deleting.document["metadata"]["finalizers"]) == ("DELETING", [finalizer])


async def test_a_collection_is_deleted_by_selector(api):
    for name, app in (("a", "web"), ("b", "web"), ("c", "api")):
        await api.config_map(name, app=app)
    request = pb.DeleteCollectionRequest(
        list=pb.ListRequest(type=pb.Type(kind="ConfigMap"), namespace="default", label_selector="app=web")
    )
    deleted = await api.handlers.delete_collection(request, api.admin)
    assert [item["metadata"]["name"] for item in msgspec.json.decode(deleted.items)] == ["a", "b"]
    assert await api.keys("/core/configmaps/default/") == ["c"]


@pytest.mark.parametrize(
    ("listing", "deletion", "field"),
    [
        ({"namespace": "default"}, {"name": "a"}, "delete.name"),
        ({}, {"namespace": "kube-public"}, "delete.namespace"),
        ({"namespace": "default"}, {"namespace": "kube-public"}, "delete.namespace"),
        ({"namespace": "default"}, {"type": {"kind": "Secret"}}, "delete.type"),
        ({"type": {"api_version": "v1", "kind": "ConfigMap", "resource": "secrets"}}, {}, "type.resource"),
    ],
)
async def test_a_collection_is_not_deleted_if_the_request_also_names_other_objects(api, listing, deletion, field):
    await api.config_map("a")
    await api.config_map("b")
    request = pb.DeleteCollectionRequest(list={"type": {"kind": "ConfigMap"}, **listing}, delete=deletion)
    with pytest.raises(ApiError, match=field):
        await api.handlers.delete_collection(request, api.admin)
    assert await api.keys("/core/configmaps/default/") == ["a", "b"]


async def test_a_collection_is_deleted_if_the_request_repeats_its_selection(api):
    await api.config_map("a")
    await api.config_map("b")
    request = pb.DeleteCollectionRequest(
        list={"type": {"kind": "ConfigMap"}, "namespace": "default", "field_selector": "metadata.name=a"},
        delete={"type": {"resource": "cm"}, "namespace": "default", "name": "a"},
    )
    await api.handlers.delete_collection(request, api.admin)
    assert await api.keys("/core/configmaps/default/") == ["b"]


async def test_an_object_is_not_deleted_if_the_type_names_two_kinds(api):
    await api.config_map("a")
    request = pb.DeleteRequest(type={"kind": "Secret", "resource": "cm"}, namespace="default", name="a")
    with pytest.raises(ApiError, match="set either kind or resource"):
        await api.handlers.delete(request, api.admin)
    assert await api.keys("/core/configmaps/default/") == ["a"]


async def test_an_eviction_deletes_the_pod_it_names(api):
    await api.pod("a", "node-1")
    eviction = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": "a"},
        "deleteOptions": {"gracePeriodSeconds": 3},
    }
    request = api.client.create_request(eviction, "default", subresource="eviction", name="a")
    (result,) = await api.client.batch([request])
    assert result.outcome == "DELETING"
    assert result.document["metadata"]["deletionGracePeriodSeconds"] == 3


async def test_a_namespace_is_terminating_until_it_is_finalized(api):
    await api.namespace("going")
    deleting = await api.client.delete("namespaces", "going", "")
    assert (deleting.outcome, deleting.document["status"]["phase"]) == ("DELETING", "Terminating")
    document = deleting.document
    document["spec"]["finalizers"] = []
    await api.client.update(document, subresource="finalize")
    with pytest.raises(ApiError, match="not found"):
        await api.client.get("namespaces", "going", "")


async def test_a_pod_is_stored_with_its_deletion_time_before_it_is_removed(api):
    await api.pod("a")
    await api.client.delete("pods", "a")
    marked = await api.store.get("/core/pods/default/a", api.store.revision - 1)
    metadata = msgspec.json.decode(marked.value)["metadata"]
    assert (metadata["deletionTimestamp"], metadata["deletionGracePeriodSeconds"]) == ("2026-01-01T00:00:00Z", 0)
    assert await api.keys("/core/pods/") == []


async def test_a_revision_precondition_holds_for_both_steps_of_a_pod_deletion(api):
    pod = await api.pod("a")
    deleted = await api.client.delete("pods", "a", revision=int(pod["metadata"]["resourceVersion"]))
    assert deleted.outcome == "DELETED"


async def test_a_forced_deletion_of_a_terminating_pod_takes_one_write(api):
    await api.pod("a", "node-1")
    await api.client.delete("pods", "a")
    before = api.store.revision
    deleted = await api.client.delete("pods", "a", grace=0)
    assert deleted.document["metadata"]["deletionGracePeriodSeconds"] == 0
    assert api.store.revision == before + 1


async def test_a_full_store_still_removes_a_pod(api, monkeypatch):
    await api.pod("a")
    commit = api.store.commit

    async def refuse_puts(txns):
        if any(isinstance(op, Put) for txn in txns for op in txn.ops):
            raise StoreFullError("no room")
        return await commit(txns)

    monkeypatch.setattr(api.store, "commit", refuse_puts)
    deleted = await api.client.delete("pods", "a")
    assert "deletionTimestamp" in deleted.document["metadata"]
    assert await api.keys("/core/pods/") == []


async def test_the_second_step_spares_a_new_pod_of_the_same_name(api, monkeypatch):
    await api.pod("a")
    commit = api.store.commit

    async def replace_pod_after(txns):
        results = await commit(txns)
        monkeypatch.setattr(api.store, "commit", commit)
        await api.client.delete("pods", "a")
        await api.pod("a")
        return results

    monkeypatch.setattr(api.store, "commit", replace_pod_after)
    assert (await api.client.delete("pods", "a")).outcome == "DELETED"
    assert await api.keys("/core/pods/") == ["default/a"]


async def test_a_negative_grace_period_means_one_second(api):
    await api.pod("a", "node-1")
    deleting = await api.client.delete("pods", "a", grace=-1)
    assert deleting.document["metadata"]["deletionGracePeriodSeconds"] == 1


async def test_a_system_priority_class_cannot_be_deleted(api):
    name = "system-node-critical"
    header = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass"}
    await api.client.create({**header, "metadata": {"name": name}, "value": 2_000_001_000})
    with pytest.raises(ApiError, match="system priority class and cannot be deleted"):
        await api.client.delete("priorityclasses", name, "")
