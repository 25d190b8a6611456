"""An object that breaks a stricter rule can be kept and brought back, but not written anew."""

from __future__ import annotations

import pytest

from steersman import ApiError, AsyncClient
from steersman_common.backups.savedobjects import RESTORE_MANAGER
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, MEMBERS, Caller
from tests.support.lenient import as_released, refused_variable

VALID = {"name": "LEVEL", "value": "debug"}
ENV = "spec.template.spec.containers[0].env"


def template(*variables: dict) -> dict:
    container = {"name": "web", "image": "app:1", "env": list(variables)}
    return {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}}


def workload(*variables: dict, kind: str = "Deployment", **spec) -> dict:
    spec |= {"selector": {"matchLabels": {"app": "web"}}, "template": template(*variables)}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec}


async def stored_by_release(api, document: dict) -> dict:
    with as_released():
        return await api.client.create(document)


async def set_variables(api, *variables: dict, kind: str = "deployments") -> dict:
    return await api.client.patch(kind, "web", {"spec": {"template": template(*variables)}}, format="merge")


def restorer(api) -> AsyncClient:
    return AsyncClient(api.client.transport, field_manager=RESTORE_MANAGER)


async def refused_fields(awaitable) -> list[str]:
    with pytest.raises(ApiError) as refusal:
        await awaitable
    return [cause.field for cause in refusal.value.causes]


async def test_a_user_cannot_create_it(api):
    fields = await refused_fields(api.client.create(workload(refused_variable())))
    assert fields == [f"{ENV}[0].valueFrom.fieldRef.fieldPath"]


async def test_an_update_can_keep_the_violation_at_another_index(api):
    await stored_by_release(api, workload(refused_variable()))
    updated = await set_variables(api, VALID, refused_variable())
    assert updated["metadata"]["generation"] == 2


async def test_an_update_cannot_add_a_second_violation(api):
    await stored_by_release(api, workload(refused_variable()))
    fields = await refused_fields(set_variables(api, refused_variable(), refused_variable("OTHER")))
    assert fields == [f"{ENV}[1].valueFrom.fieldRef.fieldPath"]


async def test_a_controller_can_create_its_pods(api):
    controller = api.client_of(Caller("system:member:control-1", frozenset((MEMBERS, MASTERS, AUTHENTICATED))))
    pod = template(refused_variable()) | {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web-1"}}
    await controller.create(pod)
    assert await api.keys("/core/pods/default/") == ["web-1"]


async def test_a_restore_creates_it_with_a_warning(api, caplog):
    await restorer(api).create(workload(refused_variable()))
    assert f"{ENV}[0].valueFrom.fieldRef.fieldPath" in caplog.text
    assert "an earlier version stored it" in caplog.text


async def test_a_restore_is_excused_from_more_errors_than_a_response_lists(api):
    variables = [refused_variable(f"POD_{number}") for number in range(150)]
    restored = await restorer(api).create(workload(*variables))
    assert restored["spec"]["template"]["spec"]["containers"][0]["env"] == variables


@pytest.mark.parametrize("count", [1, 150])
async def test_a_restore_is_not_excused_from_older_rules(api, count):
    variables = [refused_variable(f"POD_{number}") for number in range(count)]
    assert await refused_fields(restorer(api).create(workload(*variables, {"name": ""})))
    assert await api.keys("/apps/deployments/") == []


async def test_an_undo_brings_it_back_after_its_deletion(api):
    await stored_by_release(api, workload(refused_variable()))
    deleted = await api.client.delete("deployments", "web")
    await api.client.undo(deleted.object.revision)
    assert (await api.client.get("deployments", "web"))["spec"]["template"]["spec"]["containers"][0]["env"]


async def revision_of(api, owner: dict, document: dict) -> None:
    """Store a workload's revision, as its controller did."""
    reference = {key: owner[key] for key in ("apiVersion", "kind")} | {"name": "web", "uid": owner["metadata"]["uid"]}
    await stored_by_release(api, document | {"metadata": {"name": "web-1", "ownerReferences": [reference]}})


async def test_a_deployment_rolls_back_to_it(api):
    deployment = await stored_by_release(api, workload(refused_variable()))
    await revision_of(api, deployment, workload(refused_variable(), kind="ReplicaSet"))
    await set_variables(api, VALID)
    rolled_back = await set_variables(api, refused_variable())
    assert rolled_back["spec"]["template"] == deployment["spec"]["template"]


@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet"])
async def test_a_workload_with_controller_revisions_rolls_back_to_it(api, kind):
    stored = await stored_by_release(api, workload(refused_variable(), kind=kind))
    data = {"spec": {"template": stored["spec"]["template"] | {"$patch": "replace"}}}
    await revision_of(api, stored, {"apiVersion": "apps/v1", "kind": "ControllerRevision", "revision": 1, "data": data})
    await set_variables(api, VALID, kind=kind)
    rolled_back = await set_variables(api, refused_variable(), kind=kind)
    assert rolled_back["spec"]["template"] == stored["spec"]["template"]


async def test_a_template_that_is_not_in_the_history_is_no_rollback(api):
    deployment = await stored_by_release(api, workload(refused_variable()))
    await revision_of(api, deployment, workload(refused_variable(), kind="ReplicaSet"))
    await set_variables(api, VALID)
    assert await refused_fields(set_variables(api, VALID, refused_variable()))


@pytest.mark.parametrize("removed", [["selector"], ["selector", "ipFamilies", "ipFamilyPolicy"]])
async def test_the_removal_of_a_headless_services_selector_can_be_undone(api, removed):
    spec = {"clusterIP": "None", "selector": {"a": "b"}, "ports": [{"port": 80}]}
    await api.client.create({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s"}, "spec": spec})
    patched = await api.client.patch("services", "s", {"spec": dict.fromkeys(removed)})
    await api.client.undo(int(patched["metadata"]["resourceVersion"]))
    assert (await api.client.get("services", "s"))["spec"]["selector"] == {"a": "b"}
