"""An operator never sees a custom resource without the status that it had before its deletion."""

from __future__ import annotations

import asyncio
import itertools
import json
from contextlib import suppress

import pytest

from steersman import ApiError
from steersman.document import Document
from steersman.v1 import objects_pb2 as pb
from steersman_common.backups.savedobjects import KEEP_STATUS
from tests.sim.undo.world import UndoCluster, caller, definition, manifest, simulated

DB = "example.com/v1/Db"
RBAC = "rbac.authorization.k8s.io/v1"
KEEPING = {"annotations": {KEEP_STATUS: "true"}}


async def add_database(world: UndoCluster) -> None:
    """The Db `prod` is at generation 2, and owns the ConfigMap `rows`."""
    await world.apply(definition(subresources={"status": {}}), manifest("Namespace", "shop"))
    await world.apply(manifest(DB, "shop/prod", "spec: {instances: 1}"))
    await world.patch("dbs", "shop/prod", {"spec": {"instances": 2}})
    status = {"primary": "db-2", "observedGeneration": 2, "conditions": [{"observedGeneration": 1}]}
    await world.patch("dbs", "shop/prod", {"status": status}, "operator", subresource="status")
    await world.apply(manifest("ConfigMap", "shop/rows", owner=await world.get("dbs", "shop/prod")))


async def allow_tenant(world: UndoCluster, resources: str) -> None:
    rules = f"rules: [{{apiGroups: ['*'], resources: [{resources}], verbs: ['*']}}]"
    binding = "{roleRef: {kind: Role, name: edit}, subjects: [{kind: User, name: tenant}]}"
    await world.apply(
        manifest(f"{RBAC}/Role", "shop/edit", rules), manifest(f"{RBAC}/RoleBinding", "shop/edit", binding)
    )


async def undo_through(world: UndoCluster, change: int, write: object) -> Document:
    request = pb.UndoRequest(change=pb.ChangeName(revision=change))
    return json.loads((await world.cluster.handlers.undo(request, caller("alice"), write)).json)


async def owners(world: UndoCluster) -> list[Document]:
    return (await world.get("configmaps", "shop/rows"))["metadata"].get("ownerReferences", [])


@pytest.mark.parametrize(
    ("resource", "name"),
    [("dbs", "shop/prod"), ("namespaces", "shop"), ("customresourcedefinitions", "dbs.example.com")],
)
@simulated
async def test_the_first_version_has_the_status(world: UndoCluster, resource: str, name: str) -> None:
    await add_database(world)
    result = await world.undo(await world.delete(resource, name))
    assert result.done, result
    stored = world.cluster.state()["/example.com/dbs/shop/prod"]
    database = json.loads(stored.value)
    assert stored.mod_revision == stored.create_revision
    assert database["status"] == {"primary": "db-2", "observedGeneration": 1, "conditions": [{"observedGeneration": 0}]}
    assert KEEP_STATUS not in str(database)
    assert (await owners(world))[0]["uid"] == database["metadata"]["uid"]


@simulated
async def test_a_kind_without_the_subresource_needs_no_permission_for_it(world: UndoCluster) -> None:
    await world.apply(definition(), manifest("Namespace", "shop"))
    await allow_tenant(world, "dbs")
    await world.apply(manifest(DB, "shop/prod"))
    await world.patch("dbs", "shop/prod", {"status": {"primary": "db-2", "observedGeneration": 2}})
    assert (await world.undo(await world.delete("dbs", "shop/prod", "tenant"), "tenant")).done
    assert (await world.get("dbs", "shop/prod"))["status"] == {"primary": "db-2", "observedGeneration": 1}


@pytest.mark.parametrize("step", range(3))
@simulated
async def test_a_killed_undo_keeps_the_status_and_its_repeat_keeps_a_newer_one(world: UndoCluster, step: int) -> None:
    await add_database(world)
    change, steps = await world.delete("dbs", "shop/prod"), itertools.count()

    async def write(batch: pb.BatchRequest) -> pb.BatchResponse:
        if next(steps) == step:
            raise asyncio.CancelledError
        return await world.cluster.handlers.batch(batch, caller("alice"))

    with suppress(asyncio.CancelledError):
        await undo_through(world, change, write)
    primary = "db-2"
    for database in await world.client().list("dbs", "shop"):
        assert database["status"]["primary"] == primary
        primary = "db-1"
        await world.patch("dbs", "shop/prod", {"status": {"primary": primary}}, "operator", subresource="status")
    assert (await world.undo(change)).done
    assert (await world.get("dbs", "shop/prod"))["status"]["primary"] == primary
    assert await owners(world)


@simulated
async def test_a_user_who_may_not_write_the_status_changes_nothing(world: UndoCluster) -> None:
    await add_database(world)
    await allow_tenant(world, "dbs, configmaps")
    change = await world.delete("dbs", "shop/prod", "tenant")
    result = await world.undo(change, "tenant", confirm="all")
    assert (result.done, result.undone_by) == (False, 0)
    assert "dbs/status" in str(result)
    await allow_tenant(world, "dbs, dbs/status, configmaps")
    assert (await world.undo(change, "tenant")).done


@simulated
async def test_a_resource_that_came_back_without_its_status_gets_no_dependents(world: UndoCluster) -> None:
    await add_database(world)
    change = await world.delete("dbs", "shop/prod")
    await world.apply(manifest(DB, "shop/prod", "spec: {instances: 2}"), user="argocd")
    result = await world.undo(change, partial=True)
    assert "--cascade=orphan" in str(result)
    assert not [item for item in world.objects().values() if item["metadata"].get("ownerReferences")]
    await world.delete("dbs", "shop/prod", propagation="Orphan")
    assert (await world.undo(change)).done
    assert (await world.get("dbs", "shop/prod"))["status"]["primary"] == "db-2"


@simulated
async def test_custom_resources_come_back_before_their_owners(world: UndoCluster) -> None:
    await add_database(world)
    await world.apply(manifest(DB, "shop/replica", owner=await world.get("dbs", "shop/prod")))
    assert (await world.undo(await world.delete("dbs", "shop/prod"))).done
    replica, owner = (world.cluster.state()[f"/example.com/dbs/shop/{name}"] for name in ("replica", "prod"))
    assert replica.create_revision < owner.create_revision


@simulated
async def test_an_operator_that_applies_the_status_still_owns_it(world: UndoCluster) -> None:
    async def report(**status: str) -> Document:
        request = pb.PatchRequest(
            type=pb.Type(resource="dbs"),
            namespace="shop",
            name="other",
            format=pb.PatchRequest.APPLY,
            patch=json.dumps(manifest(DB, "shop/other", status=status)).encode(),
            subresource="status",
            options=pb.WriteOptions(field_manager="operator"),
        )
        return json.loads((await world.cluster.handlers.patch(request, caller("operator"))).object.json)["status"]

    await add_database(world)
    await world.apply(manifest(DB, "shop/other"))
    await report(primary="db-2", switching="yes")
    assert (await world.undo(await world.delete("dbs", "shop/other"))).done
    assert await report(primary="db-1") == {"primary": "db-1"}


@simulated
async def test_a_status_is_kept_only_on_request_and_only_for_custom_resources(world: UndoCluster) -> None:
    await add_database(world)
    client = world.client()
    assert "status" not in await client.create(manifest(DB, "shop/copy", "status: {primary: db-2}"))
    namespace = await client.create(manifest("Namespace", "b", "status: {phase: Terminating}", metadata=KEEPING))
    assert namespace["status"]["phase"] == "Active"


@simulated
async def test_a_kept_status_must_match_its_schema(world: UndoCluster) -> None:
    status = {"type": "object", "properties": {"primary": {"type": "string", "maxLength": 4}}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"status": status}}}
    await world.apply(definition(subresources={"status": {}}, schema=schema))
    with pytest.raises(ApiError, match=r"status\.primary"):
        await world.client().create(manifest(DB, "default/a", "status: {primary: too-long}", metadata=KEEPING))


@simulated
async def test_a_policy_for_the_status_applies_to_a_kept_status(world: UndoCluster) -> None:
    group = "admissionregistration.k8s.io/v1"
    rule = "{apiGroups: ['*'], apiVersions: ['*'], operations: [UPDATE], resources: [dbs/status]}"
    check = "{expression: \"object.status.primary != 'db-9'\", message: no such replica}"
    policy = f"spec: {{matchConstraints: {{resourceRules: [{rule}]}}, validations: [{check}]}}"
    await add_database(world)
    await world.apply(
        manifest(f"{group}/ValidatingAdmissionPolicy", "a", policy),
        manifest(f"{group}/ValidatingAdmissionPolicyBinding", "a", "spec: {policyName: a, validationActions: [Deny]}"),
    )
    await world.client().create(manifest(DB, "shop/a", "status: {primary: db-1}", metadata=KEEPING))
    with pytest.raises(ApiError, match="no such replica"):
        await world.client().create(manifest(DB, "shop/b", "status: {primary: db-9}", metadata=KEEPING))
