"""The patches that `why` offers, applied through the API as `steer why --fix` applies them."""

import click
import pytest

from steersman.errors import ApiError
from steersman_cli.commands.insight.fix import apply_fix
from tests.e2e.diagnoses.shorthand import manifest
from tests.unit.control.insight.why.world import crashed, waiting

LIMITED = {"resources": {"limits": {"memory": "128m"}}}
OUT_OF_MEMORY = crashed(137, "OOMKilled")


async def failing_pod(api, fields, state, owner=None):
    """Create a pod with a container status, and return the answer about it."""
    pod = manifest("pod/web", fields)
    pod["spec"]["nodeName"] = "node-1"
    if owner:
        reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": "web", "controller": True}
        pod["metadata"]["ownerReferences"] = [reference | {"uid": owner["metadata"]["uid"]}]
    await api.client.create(pod)
    status = {"name": "main", "image": "", "imageID": "", "ready": False, "restartCount": 0, **state}
    await api.client.patch("pods", "web", {"status": {"containerStatuses": [status]}}, subresource="status")
    return await api.client.why("pods", "web")


@pytest.mark.parametrize(
    ("fields", "state", "change"),
    [
        (LIMITED, OUT_OF_MEMORY, "containers[main].resources.limits.memory: 128m -> 128Mi"),
        (
            {"envFrom": [{"configMapRef": {"name": "setings"}}, {"secretRef": {"name": "setings"}}]},
            waiting("CreateContainerConfigError", 'configmap "setings" not found'),
            "containers[main].envFrom[0].configMapRef.name: setings -> settings",
        ),
        (
            {"env": [{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "colour"}}}]},
            waiting("CreateContainerConfigError", "couldn't find key colour in ConfigMap default/settings"),
            "containers[main].env[A].valueFrom.configMapKeyRef.key: colour -> color",
        ),
    ],
)
async def test_a_pod_is_fixed_in_its_workload(api, fields, state, change):
    await api.client.create(manifest("cm/settings", {"data": {"color": "red"}}))
    answer = await failing_pod(api, fields, state, await api.client.create(manifest("sts/web", fields)))
    assert answer.patch.changes == (f"spec.template.spec.{change}",)
    assert answer.command == "steer why pod/web --fix -n default"
    await api.client.patch("sts", "web", {"status": {"replicas": 1}}, subresource="status")
    await apply_fix(api.client, answer.patch)
    assert change.rpartition(" ")[2] in str((await api.client.get("sts", "web"))["spec"])
    assert (await api.client.why("pods", "web")).patch is None


@pytest.mark.parametrize("template", [{"resources": {"limits": {"memory": "1Gi"}}}, {"name": "other"}])
async def test_a_pod_that_differs_from_its_template_gets_no_patch(api, template):
    answer = await failing_pod(api, LIMITED, OUT_OF_MEMORY, await api.client.create(manifest("sts/web", template)))
    assert (answer.patch, answer.command) == (None, "steer edit statefulset/web -n default")


async def test_a_patch_is_refused_for_a_changed_or_replaced_object(api):
    cron_job = manifest("cronjob/web", {"spec": {"suspend": True}})
    await api.client.create(cron_job)
    patch = (await api.client.why("cronjobs", "web")).patch
    await api.client.patch("cronjobs", "web", {"spec": {"schedule": "0 0 * * *"}})
    with pytest.raises(click.ClickException, match="has changed"):
        await apply_fix(api.client, patch)
    await api.client.delete("cronjobs", "web")
    await api.client.create(cron_job)
    with pytest.raises(click.ClickException, match="has changed"):
        await apply_fix(api.client, patch)


@pytest.mark.parametrize(
    ("metadata", "manager"),
    [
        ({"annotations": {"meta.helm.sh/release-name": "shop"}}, "Helm release shop"),
        ({"labels": {"compose.steersman.io/project": "shop"}}, "Compose project shop"),
        (
            {
                "ownerReferences": [
                    {"apiVersion": "a.io/v1", "kind": "Shop", "name": "a", "uid": "1", "controller": True}
                ]
            },
            "Shop a",
        ),
    ],
)
async def test_a_managed_object_gets_no_patch(api, metadata, manager):
    await api.client.create(
        manifest("cronjob/web", {"spec": {"suspend": True}}) | {"metadata": {"name": "web", **metadata}}
    )
    answer = await api.client.why("cronjobs", "web")
    assert (answer.managed_by, answer.patch, answer.command) == (manager, None, "")
    assert manager in answer.fix


async def test_a_bare_pod_is_replaced_only_if_its_successor_is_admitted(api):
    patch = (await failing_pod(api, LIMITED | {"pod": {"terminationGracePeriodSeconds": 0}}, OUT_OF_MEMORY)).patch
    await api.client.create(
        manifest("limits/small", {"spec": {"limits": [{"type": "Container", "max": {"memory": "100Mi"}}]}})
    )
    with pytest.raises(ApiError, match="maximum memory"):
        await apply_fix(api.client, patch)
    await api.client.delete("limitranges", "small")
    await apply_fix(api.client, patch)
    spec = (await api.client.get("pods", "web"))["spec"]
    assert (spec["nodeName"], spec["containers"][0]["resources"]["limits"]) == ("node-1", {"memory": "128Mi"})


async def test_a_secret_is_repaired_without_its_value_in_the_answer(api):
    await api.client.create(manifest("secret/db", {"stringData": {"PASSWORD": "hunter\n"}}))
    await api.client.create(manifest("pod/web", {"envFrom": [{"secretRef": {"name": "db"}}]}))
    answer = await api.client.why("secrets", "db")
    assert not any(value in answer.encode() for value in (b"hunter", b"aHVudGVy"))
    await apply_fix(api.client, answer.patch)
    assert (await api.client.get("secrets", "db"))["data"] == {"PASSWORD": "aHVudGVy"}
    with pytest.raises(click.ClickException, match="has changed"):
        await apply_fix(api.client, answer.patch)


async def test_a_pod_that_owns_data_is_never_replaced(api):
    volume = {"ephemeral": {"volumeClaimTemplate": {"spec": manifest("pvc/data", {})["spec"]}}}
    answer = await failing_pod(api, LIMITED | {"mount": {"/data": volume}}, OUT_OF_MEMORY)
    assert "change the limit" in answer.fix
    assert answer.patch is None
