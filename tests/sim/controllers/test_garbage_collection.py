"""An unusual or invalid owner reference never makes the garbage collector delete an object that must be kept."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock

import pytest

from steersman import ApiError, AsyncClient


@pytest.fixture(autouse=True)
def _metadata_caches_do_not_sleep(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("steersman.cache.GATHER_S", 0)


async def create(world: Any, name: str, *owners: Any, kind: str = "ConfigMap", **metadata: Any) -> dict[str, str]:
    """Create an object, let the controllers act, and return an owner reference to the object."""
    head = {"apiVersion": "v1", "kind": kind}
    created = await world.client.create({**head, "metadata": {"name": name, "ownerReferences": owners, **metadata}})
    await world.fixpoint()
    return {**head, "name": name, "uid": created["metadata"]["uid"]}


async def names(world: Any, resource: str = "configmaps") -> set[str]:
    listed = await world.client.list(resource, "")
    return {item["metadata"]["name"] for item in listed if "deletionTimestamp" not in item["metadata"]}


async def test_an_owner_of_a_kind_that_is_not_served_counts_as_present(world: Any) -> None:
    await create(world, "kept", {"apiVersion": "example.com/v1", "kind": "Database", "name": "db", "uid": "1"})
    await create(world, "collected", {"apiVersion": "v1", "kind": "Secret", "name": "db", "uid": "2"})
    assert await names(world) & {"kept", "collected"} == {"kept"}


@pytest.mark.parametrize(
    ("namespace", "mistake"),
    [("other", {}), ("default", {"name": "missing"}), ("default", {"name": "older"}), ("default", {"kind": "Secret"})],
)
async def test_an_invalid_reference_does_not_affect_the_owners_other_dependents(
    world: Any, namespace: str, mistake: dict[str, str]
) -> None:
    """https://github.com/kubernetes/kubernetes/issues/65200"""
    await create(world, "other", kind="Namespace")
    owner = await create(world, "owner")
    await create(world, "older", owner)
    await create(world, "copy", owner | mistake, namespace=namespace)
    await create(world, "newer", owner)
    assert await names(world) & {"older", "copy", "newer"} == {"older", "newer"}


@pytest.mark.parametrize("propagation", ["Background", "Foreground"])
async def test_a_namespaced_owner_cannot_delete_a_cluster_scoped_object(world: Any, propagation: str) -> None:
    owner = await create(world, "owner")
    await create(world, "kept", owner | {"blockOwnerDeletion": True}, kind="Namespace")
    await world.client.delete("configmaps", "owner", propagation=propagation)
    await world.fixpoint()
    await create(world, "later", owner, kind="Namespace")
    assert {"kept", "later"} <= await names(world, "namespaces")
    assert not (await world.client.list("configmaps", fields="metadata.name=owner")).items


async def test_an_owner_that_only_left_the_cache_keeps_its_dependents(world: Any) -> None:
    """A relist omits an object that has lost its last finalizer since the watch expired."""
    await create(world, "kept", await create(world, "owner", kind="Secret", finalizers=["example.com/keep"]))
    world.controllers.caches["Secret"]._replace({}, world.store.revision)
    await world.fixpoint()
    assert "kept" in await names(world)


async def test_an_owner_that_cannot_be_read_keeps_its_dependents(world: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    get = AsyncMock(side_effect=ApiError("ServiceUnavailable", "no leader"))
    monkeypatch.setattr(AsyncClient, "get", get)
    await create(world, "kept", {"apiVersion": "v1", "kind": "Secret", "name": "db", "uid": "2"})
    assert get.called
    assert "kept" in await names(world)


async def delete_in_foreground(world: Any) -> tuple[dict[str, str], dict[str, str]]:
    """Start the deletion of an owner whose dependent blocks it, and return references to both."""
    owner = await create(world, "owner")
    dependent = await create(world, "dependent", owner | {"blockOwnerDeletion": True}, finalizers=["example.com/a"])
    await world.client.delete("configmaps", "owner", propagation="Foreground")
    await world.fixpoint()
    return owner, dependent


async def exists_after(world: Any, name: str, patched: str, reference: dict[str, Any]) -> bool:
    """Give the object `patched` one owner reference, and return whether the object `name` remains."""
    await world.client.patch("configmaps", patched, {"metadata": {"ownerReferences": [reference]}})
    await world.fixpoint()
    return name in {item["metadata"]["name"] for item in await world.client.list("configmaps")}


async def test_an_owner_goes_when_its_dependent_stops_blocking(world: Any) -> None:
    owner, _ = await delete_in_foreground(world)
    assert not await exists_after(world, "owner", "dependent", owner)


@pytest.mark.parametrize("blocks", [False, True])
async def test_only_a_cycle_of_blocking_references_ends_the_wait(world: Any, blocks: bool) -> None:
    _, dependent = await delete_in_foreground(world)
    assert await exists_after(world, "owner", "owner", dependent | {"blockOwnerDeletion": blocks}) != blocks


async def test_a_new_dependent_of_a_waiting_owner_is_deleted(world: Any) -> None:
    owner, _ = await delete_in_foreground(world)
    await create(world, "late", owner)
    assert "late" not in await names(world)


async def test_a_deleted_pod_that_no_node_will_stop_ends_as_failed(world: Any) -> None:
    metadata, spec = {"name": "a", "finalizers": ["example.com/a"]}, {"containers": [{"name": "c", "image": "i"}]}
    await world.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    await world.client.delete("pods", "a")
    await world.advance(30, step=5)
    assert [pod.status.phase for pod in world.pods()] == ["Failed"]
