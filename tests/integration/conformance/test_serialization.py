"""Every way of reading an object gives the JSON that Kubernetes gives. `tests/differential` checks every kind."""

from __future__ import annotations

from tests.integration.conformance.conftest import APPLY, TABLE, Api

EVENT = {
    "metadata": {"name": "a"},
    "eventTime": "2026-01-01T00:00:00.000000Z",
    "reportingController": "scheduler",
    "reportingInstance": "scheduler-1",
    "action": "Binding",
    "reason": "Scheduled",
    "type": "Normal",
}
METADATA = "as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"


async def test_an_event_has_null_times_however_it_is_read(api: Api, namespace: str) -> None:
    new_path = f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"
    await api.post(new_path, {**EVENT, "regarding": {"namespace": namespace}})
    path = f"/api/v1/namespaces/{namespace}/events"
    event = await api.get(f"{path}/a")
    assert (event["firstTimestamp"], event["lastTimestamp"], event["source"]) == (None, None, {})
    assert await api.put(f"{path}/a", event) == event
    async with api.rest.watch(f"{path}?watch=1") as watch:
        assert await watch.next() == {"type": "ADDED", "object": event}
    assert (await api.get(f"{path}?includeObject=Object", Accept=TABLE))["rows"][0]["object"] == event
    item = {name: value for name, value in event.items() if name not in ("kind", "apiVersion")}
    assert (await api.get(path))["items"] == [item]
    assert (await api.get(new_path))["items"][0]["deprecatedLastTimestamp"] is None
    assert (await api.delete(path))["items"][0].keys() == item.keys()


async def test_an_event_without_an_object_can_be_labelled(api: Api) -> None:
    path = "/apis/events.k8s.io/v1/namespaces/default/events"
    await api.post(path, EVENT)
    assert (await api.patch(f"{path}/a", {"metadata": {"labels": {"a": "b"}}}))["regarding"] == {}
    await api.delete(f"{path}/a")


async def test_metadata_items_have_a_kind_unless_the_client_prefers_protobuf(api: Api) -> None:
    as_json = f"application/json;{METADATA}"
    assert (await api.get("/api/v1/namespaces", Accept=as_json))["items"][0]["kind"] == "PartialObjectMetadata"
    listed = await api.get("/api/v1/namespaces", Accept=f"application/vnd.kubernetes.protobuf;{METADATA},{as_json}")
    assert listed["items"][0].keys() == {"metadata"}


async def test_an_applied_manifest_may_be_a_yaml_flow_mapping(api: Api, namespace: str) -> None:
    manifest = "{apiVersion: v1, kind: ConfigMap, metadata: {name: flow}, data: {a: b,}}"
    path = f"/api/v1/namespaces/{namespace}/configmaps/flow?fieldManager=me"
    assert (await api.patch(path, manifest, APPLY, 201))["data"] == {"a": "b"}
