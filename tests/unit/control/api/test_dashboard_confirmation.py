"""The last check of a confirmed action, between its second simulation and its writes."""

import pytest

from steersman_cli.commands.insight.dashboardactions import Delete
from steersman_cli.commands.insight.dashboardconfirmation import Guard, OutdatedError
from tests.e2e.diagnoses.shorthand import manifest


async def delete_after(api, patch, subresource=""):
    """Let a guard see a Deployment, patch the Deployment, and delete it through a guard that expects the first state."""
    web = await api.client.create(manifest("deploy/web", {}))
    simulated = Guard(api.client)
    await simulated.client().delete("apps/v1/Deployment", "web", "default", dry_run=True)
    await api.client.patch("deployments", "web", patch, "default", subresource=subresource)
    metadata = web["metadata"]
    action = Delete(api_version="apps/v1", kind="Deployment", namespace="default", name="web", uid=metadata["uid"])
    await action.perform(Guard(api.client, simulated.versions, int(metadata["resourceVersion"])).client())


@pytest.mark.parametrize(
    "patch",
    [
        {"spec": {"replicas": 6}},
        {"metadata": {"labels": {"keep": "true"}}},
        {"metadata": {"annotations": {"keep": "true"}}},
    ],
)
async def test_an_object_that_has_just_changed_is_not_written(api, patch):
    with pytest.raises(OutdatedError, match=r"deployment\.apps/web"):
        await delete_after(api, patch)
    assert await api.client.get("deployments", "web", "default")


async def test_a_change_of_status_does_not_count(api):
    await delete_after(api, {"status": {"replicas": 1}}, "status")
    assert not (await api.client.list("deployments", "default")).items
