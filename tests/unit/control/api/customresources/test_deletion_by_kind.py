"""The SDK sends a name such as "group/v1/Kind" as both the kind and the resource. That is no contradiction."""

from __future__ import annotations

from tests.unit.control.api.customresources.conftest import CRON, CustomResourceApi, cron_tab, definition


async def test_an_object_is_deleted_although_its_kind_is_the_plural_of_another(cluster: CustomResourceApi) -> None:
    other = definition()
    other["metadata"]["name"] = "crontab.stable.example.com"
    other["spec"]["names"] = {"plural": "crontab", "kind": "Schedule"}
    await cluster.define(other)
    own = definition()
    own["spec"]["names"]["singular"] = "tab"
    await cluster.define(own)
    await cluster.client.create(cron_tab())
    await cluster.client.delete(CRON, "a", "default")
    assert not await cluster.client.list(CRON, "default")
