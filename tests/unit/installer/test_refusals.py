"""The upgrade check names the stored objects that stricter validation would refuse."""

from __future__ import annotations

from control.registry import REGISTRY
from installer.upgradecheck import refusals
from installer.upgradecheck.state import Affected, Cluster
from steersman import ApiError
from steersman_common.cluster.versions import Build
from tests.support.clusters import new_cluster
from tests.support.lenient import as_released, refused_variable

FIELD = "spec.containers[0].env[0].valueFrom.fieldRef.fieldPath"


def pod(*variables: dict, owner_version: str = "") -> dict:
    metadata: dict = {"name": "web"}
    if owner_version:
        owner = {"apiVersion": owner_version, "kind": "Owner", "name": "owner", "uid": "1", "controller": True}
        metadata["ownerReferences"] = [owner]
    container = {"name": "web", "image": "app:1", "env": list(variables)}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}}


async def scanned(*documents: dict) -> Cluster:
    _, client = new_cluster()
    await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
    with as_released():
        for document in documents:
            await client.create(document)
    cluster = Cluster({Build((0, 5, 0))}, {}, {"customresourcedefinitions": []})
    await refusals.scan(client, cluster)
    return cluster


async def reported(*documents: dict) -> list[Affected]:
    cluster = await scanned(*documents)
    affected = list(refusals.refused_objects(cluster))
    assert not cluster.gaps
    return affected


async def test_a_valid_object_is_not_reported():
    assert await reported(pod()) == []


async def test_a_refused_object_is_named_with_its_field_and_does_not_stop_the_upgrade():
    (affected,) = await reported(pod(refused_variable()))
    assert affected.description.startswith(f"pod/web -n default: {FIELD}: ")
    assert not affected.breaks


async def test_a_pod_of_a_built_in_controller_is_not_reported():
    assert await reported(pod(refused_variable(), owner_version="apps/v1")) == []


async def test_a_pod_that_its_operator_could_not_replace_stops_the_upgrade():
    (affected,) = await reported(pod(refused_variable(), owner_version="example.com/v1"))
    assert affected.breaks


async def test_a_kind_that_cannot_be_listed_is_named_as_not_checked(monkeypatch):
    async def forbidden(_client, kind, **_options):
        raise ApiError("Forbidden", f"no access to {kind}")

    monkeypatch.setattr("steersman.client.AsyncClient.list", forbidden)
    cluster = await scanned()
    assert list(refusals.refused_objects(cluster)) == []
    assert "cannot validate all pods: no access to v1/Pod" in cluster.gaps


def test_a_finished_pod_of_an_operator_does_not_stop_the_upgrade():
    finished = pod(refused_variable(), owner_version="example.com/v1") | {"status": {"phase": "Succeeded"}}
    (affected,) = refusals._affected(REGISTRY.find(name="pods"), finished)
    assert not affected.breaks


async def test_an_object_that_cannot_be_validated_is_named_as_not_checked(monkeypatch):
    def fail_for_pods(resource, _document):
        if resource.kind == "Pod":
            raise OverflowError("too large")
        return []

    monkeypatch.setattr(refusals, "stricter_violations", fail_for_pods)
    cluster = await scanned(pod())
    assert list(refusals.refused_objects(cluster)) == []
    assert cluster.gaps == {"cannot validate pod/web -n default: too large"}
