"""A user's own StorageClass `standard` replaces the placeholder of labs and test clusters."""

from __future__ import annotations

import pytest

from steersman import ApiError, AsyncClient
from steersman.document import Document
from steersman_common.volumes.standardclass import is_placeholder, placeholder
from steersman_common.wellknown import DEFAULT_CLASS_ANNOTATION
from tests.support.clusters import bootstrapped, new_cluster

HEADER = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "standard"}}
OWN = HEADER | {"provisioner": "example.com/disks", "reclaimPolicy": "Retain"}
OWN_AS_STORED = OWN | {"volumeBindingMode": "Immediate"}
AS_DEFAULT = {"metadata": {"name": "standard", "annotations": {DEFAULT_CLASS_ANNOTATION: "true"}}}


@pytest.fixture
async def client() -> AsyncClient:
    _, client = new_cluster()
    await client.create(placeholder())
    return client


async def stored(client: AsyncClient) -> Document:
    """Return the class without the metadata that the server sets."""
    document = await client.get("storageclasses", "standard")
    metadata = {key: value for key, value in document["metadata"].items() if key in ("name", "annotations")}
    return document | {"metadata": metadata}


async def test_create_replaces_the_placeholder(client):
    await client.create(OWN)
    assert await stored(client) == OWN_AS_STORED


async def test_server_side_apply_replaces_the_placeholder(client):
    (result,) = await client.apply([OWN], server_side=True)
    assert result.error is None
    assert await stored(client) == OWN_AS_STORED


async def test_client_side_apply_replaces_the_placeholder(client):
    _, without_placeholder = new_cluster()
    await without_placeholder.apply([OWN], check=True)
    await client.apply([OWN], check=True)
    assert await stored(client) == await stored(without_placeholder)


async def test_a_dry_run_keeps_the_placeholder(client):
    await client.create(OWN, dry_run=True)
    assert await stored(client) == placeholder()


async def test_an_invalid_class_keeps_the_placeholder(client):
    with pytest.raises(ApiError, match="reclaimPolicy"):
        await client.create(OWN | {"reclaimPolicy": "Recycle"})
    assert await stored(client) == placeholder()


async def test_the_placeholder_can_be_made_the_default_and_still_be_replaced(client):
    (result,) = await client.apply([HEADER | AS_DEFAULT], server_side=True)
    assert result.error is None
    assert is_placeholder(await stored(client))

    await client.create(OWN)
    assert await stored(client) == OWN_AS_STORED


async def test_a_patch_cannot_give_the_placeholders_parameters_to_another_provisioner(client):
    with pytest.raises(ApiError, match="immutable"):
        await client.patch("storageclasses", "standard", {"provisioner": OWN["provisioner"]})


@pytest.mark.parametrize("second", [OWN, placeholder()])
async def test_a_users_class_is_not_replaced(client, second):
    await client.create(OWN)
    with pytest.raises(ApiError, match="already exists"):
        await client.create(second)


async def test_a_users_class_is_immutable(client):
    await client.create(OWN)
    with pytest.raises(ApiError, match="immutable"):
        await client.patch("storageclasses", "standard", {"reclaimPolicy": "Delete"})


async def test_installed_clusters_have_no_placeholder():
    client = await bootstrapped()
    assert not any(map(is_placeholder, await client.list("storageclasses")))
