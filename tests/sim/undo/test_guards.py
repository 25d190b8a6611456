"""An undo deletes nothing unexpected without confirmation, and writes nothing if it cannot finish."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from steersman import ApiError, AsyncClient
from steersman.undoing import Undoing
from steersman_control.api import simulations
from steersman_control.controllers.cleanup import garbagecollector
from tests.sim.undo.world import CLAIM, POD, UndoCluster, definition, job, manifest, named, simulated, workload

RBAC = "rbac.authorization.k8s.io/v1"


def lost(result: Undoing) -> set[str]:
    return {loss.object.name for loss in result.losses}


async def refused(world: UndoCluster, change: int, user: str = "alice", **options: object) -> Undoing:
    before = world.objects()
    result = await world.undo(change, user, **options)
    assert world.objects() == before
    assert not result.done
    assert any(step.conflicts for step in result.steps)  # older clients know no other refusal
    return result


async def allow_tenant(world: UndoCluster, resource: str, verbs: str = "'*'") -> None:
    rules = f"rules: [{{apiGroups: [''], resources: [{resource}], verbs: [{verbs}]}}]"
    binding = f"{{roleRef: {{kind: Role, name: {resource}}}, subjects: [{{kind: User, name: tenant}}]}}"
    await world.apply(manifest(f"{RBAC}/Role", resource, rules), manifest(f"{RBAC}/RoleBinding", resource, binding))


@pytest.mark.parametrize("finalizers", [[], ["example.com/operator"]])
@simulated
async def test_a_definition_is_not_deleted_with_later_objects_and_their_claims(
    world: UndoCluster, finalizers: list
) -> None:
    change = await world.apply(definition())
    await world.apply(manifest("example.com/v1/Db", "prod", metadata={"finalizers": finalizers}), user="bob")
    await world.apply(manifest("PersistentVolumeClaim", "rows", owner=await world.get("dbs", "prod"), spec=CLAIM))
    assert lost(await refused(world, change)) == {"prod", "rows"}


@simulated
async def test_a_confirmation_covers_only_the_losses_that_were_shown(world: UndoCluster) -> None:
    change = await world.apply(manifest("Namespace", "shop"))
    await world.apply(manifest("coordination.k8s.io/v1/Lease", "shop/first"), user="bob")
    shown = await refused(world, change)
    await world.patch("serviceaccounts", "shop/default", {"imagePullSecrets": [{"name": "key"}]}, "bob")
    shown = await refused(world, change, confirm=shown.confirmation)
    assert lost(shown) == {"first", "default"}
    assert (await world.undo(change, confirm=shown.confirmation)).done
    assert "/core/namespaces/shop" not in world.objects()


@simulated
async def test_pods_on_an_unreachable_node_do_not_hide_the_rest_of_a_namespace(world: UndoCluster) -> None:
    change = await world.apply(manifest("Namespace", "shop"), manifest("Pod", "shop/web", spec=POD))
    await world.apply(manifest("Secret", "shop/key"), user="bob")
    world.cluster.nodes.alive.clear()
    await world.patch("nodes", "node-1", {"status": {"conditions": []}}, subresource="status")
    await world.cluster.settle(30)
    assert lost(await refused(world, change)) == {"key"}


@simulated
async def test_an_object_that_is_created_during_the_simulation_is_a_loss(world: UndoCluster) -> None:
    change = await world.apply(manifest("Namespace", "shop"))
    forecast = world.cluster.handlers.simulations.forecast_undo

    async def slow_forecast(*arguments: object) -> object:
        result = await forecast(*arguments)
        await world.apply(manifest("Secret", "shop/late"), user="bob")
        return result

    world.cluster.handlers.simulations.forecast_undo = slow_forecast
    result = await world.undo(change)
    assert (result.done, lost(result)) == (False, {"late"})


@simulated
async def test_only_the_claim_of_an_apply_needs_confirmation(world: UndoCluster) -> None:
    before = world.contents()
    service = manifest("Service", "shop/web", "spec: {selector: {app: web}, ports: [{port: 80}]}")
    application = manifest("Namespace", "shop"), workload("Deployment", "shop/web"), service, job("migrate")
    assert (await world.undo(await world.apply(*application))).done
    assert world.contents() == before
    change = await world.apply(*application, manifest("PersistentVolumeClaim", "rows", spec=CLAIM))
    assert lost(await refused(world, change)) == {"rows"}


@simulated
async def test_an_adopted_pod_is_a_loss(world: UndoCluster) -> None:
    await world.apply(manifest("Pod", "older", "metadata: {labels: {app: web}}", spec=POD), user="bob")
    assert lost(await refused(world, await world.apply(workload("ReplicaSet", "web")))) == {"older"}


@simulated
async def test_objects_that_the_caller_cannot_read_are_protected_but_not_named(world: UndoCluster) -> None:
    await allow_tenant(world, "configmaps")
    change = await world.apply(manifest("ConfigMap", "settings"), user="tenant")
    await world.apply(manifest("Secret", "classified", owner=await world.get("configmaps", "settings")), user="bob")
    result = await refused(world, change, "tenant")
    assert (result.losses, result.hidden_losses) == ((), 1)
    with pytest.raises(ApiError, match="not allowed to read") as refusal:
        await world.undo(await world.delete("configmaps", "settings", "tenant"), "tenant")
    assert not any(word in f"{result} {refusal.value}".lower() for word in ("classified", "secret", "bob"))


@simulated
async def test_a_write_that_would_fail_stops_everything_unless_a_partial_undo_is_requested(world: UndoCluster) -> None:
    await world.apply(manifest("ConfigMap", "a", "data: {v: old}"), manifest("ConfigMap", "b"))
    change = await world.apply(manifest("ConfigMap", "a", "data: {v: new}"), manifest("ConfigMap", "b", immutable=True))
    for dry_run in (True, False):
        assert "immutable" in (await refused(world, change, dry_run=dry_run)).steps[1].conflicts[0]
    assert not (await world.undo(change, partial=True)).done
    assert (await world.get("configmaps", "a"))["data"] == {"v": "old"}


@simulated
async def test_a_missing_permission_stops_everything(world: UndoCluster) -> None:
    await allow_tenant(world, "configmaps")
    await allow_tenant(world, "secrets", "get")
    change = await world.apply(manifest("Secret", "a"), manifest("ConfigMap", "b"))
    assert "forbidden" in str(await refused(world, change, "tenant"))


@simulated
async def test_without_a_forecast_only_deletions_need_confirmation(world: UndoCluster) -> None:
    change = await world.apply(manifest("ConfigMap", "a"))
    world.cluster.handlers.simulations.forecast_undo = AsyncMock(return_value=simulations.UndoForecast(failure="busy"))
    assert (await world.undo(await world.patch("configmaps", "a", {"data": {"v": "new"}}))).done
    assert (await refused(world, change)).forecast_error == "busy"
    assert (await world.undo(change, confirm="all")).done


@simulated
async def test_an_object_that_is_still_terminating_is_a_conflict(world: UndoCluster) -> None:
    await world.apply(workload("Deployment", "web"))
    world.cluster.nodes.alive.clear()
    change = await world.delete("deployments", "web", propagation="Foreground")
    assert "still terminating" in str(await refused(world, change))


@simulated
async def test_another_object_of_the_same_name_is_left_alone(world: UndoCluster) -> None:
    changes = [await world.apply(manifest("ConfigMap", "a", data={"v": value})) for value in ("old", "new")]
    changes.append(await world.delete("configmaps", "a"))
    await world.apply(manifest("ConfigMap", "a", "data: {v: new}"), user="bob")
    for change in changes:
        assert not (await refused(world, change)).confirmation


@simulated
async def test_the_last_change_of_a_collected_object_is_the_deletion_of_its_owner(world: UndoCluster) -> None:
    await world.apply(manifest("ConfigMap", "owner"))
    await world.apply(manifest("Secret", "a", owner=await world.get("configmaps", "owner")), manifest("Secret", "b"))
    before = world.contents()
    await world.delete("configmaps", "owner")
    assert (await world.undo(named("secrets", "default/a"))).done
    assert world.contents() == before


@simulated
async def test_an_edit_of_one_of_our_annotations_is_the_last_change(world: UndoCluster) -> None:
    await world.apply(workload("Deployment", "web"))
    change = await world.patch("deployments", "web", {"metadata": {"annotations": {"steersman.io/rollback": "true"}}})
    assert (await world.undo(named("deployments", "default/web"))).revision == change


@simulated
async def test_a_deletion_that_cites_an_unrelated_change_does_not_select_that_change(world: UndoCluster) -> None:
    await world.apply(manifest("Secret", "a"))
    unrelated = await world.apply(manifest("ConfigMap", "b"), user="bob")
    collector = AsyncClient(world.cluster.client.transport, actor=garbagecollector.NAME)
    await collector.delete("secrets", "a", "default", cause=unrelated)
    with pytest.raises(ApiError, match="cannot tell which change deleted"):
        await world.undo(named("secrets", "default/a"))


@simulated
async def test_why_advises_a_namespaces_editor_to_undo_deletions(world: UndoCluster) -> None:
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "editor"}
    rules = [{"apiGroups": ["", "apps", "discovery.k8s.io"], "resources": ["*"], "verbs": ["*"]}]
    subjects = [{"kind": "User", "name": "tenant"}]
    await world.apply(
        manifest("rbac.authorization.k8s.io/v1/ClusterRole", "editor", rules=rules),
        manifest("rbac.authorization.k8s.io/v1/RoleBinding", "editor", roleRef=role, subjects=subjects),
        manifest("Service", "web", "{spec: {selector: {app: web}, ports: [{port: 80}]}}"),
        workload("Deployment", "web"),
    )
    for resource, kind in (("services", "Service"), ("deployments", "Deployment")):
        change = await world.delete(resource, "web", "tenant")
        answer = await world.client("tenant").why(resource, "web", "default")
        assert answer.remedy == f"restore it with an undo, which recreates {kind} web: steer undo {change}"


@simulated
async def test_undo_removes_a_setting_of_the_cluster(world: UndoCluster) -> None:
    """An undo replaces the object, and other replacements of kube-system keep the settings that they omit."""
    await world.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system"}})
    before = (await world.get("namespaces", "kube-system"))["metadata"].get("annotations", {})
    disabled = {"metadata": {"annotations": {"steersman.io/component-traefik": "disabled"}}}
    await world.undo(await world.patch("namespaces", "kube-system", disabled))
    assert (await world.get("namespaces", "kube-system"))["metadata"].get("annotations", {}) == before
