"""Requests that began before a definition changed, and members that start after it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest

from steersman import ApiError
from steersman.clock import SeededEntropy
from steersman_control import registry
from steersman_control.api.customresources.serving import CustomResources
from steersman_control.controllers.framework.informers import Informers
from steersman_control.store.interface import Txn, TxnResult
from tests.support.patience import PATIENCE_S
from tests.unit.control.api.customresources.conftest import CRD, CRON, CustomResourceApi, cron_tab, definition

NAME = "crontabs.stable.example.com"


async def add_field(cluster: CustomResourceApi) -> None:
    versions = registry.copy(definition())["spec"]["versions"]
    versions[0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["zone"] = {"type": "string"}
    await cluster.client.patch(CRD, NAME, {"spec": {"versions": versions}})


def before_next_commit(cluster: CustomResourceApi, monkeypatch: pytest.MonkeyPatch, action: Any) -> None:
    """Run `action` between the planning of the next write and its commit, as a slow webhook would allow."""
    store = cluster.context.store

    async def commit(txns: Sequence[Txn]) -> list[TxnResult]:
        monkeypatch.undo()
        await action()
        return await store.commit(txns)

    monkeypatch.setattr(store, "commit", commit)


async def test_a_patch_in_flight_keeps_a_new_field(cluster: CustomResourceApi, monkeypatch: pytest.MonkeyPatch) -> None:
    await cluster.define(definition())
    await cluster.client.create(cron_tab())

    async def use_new_field() -> None:
        changed = cluster.context.registry.changed
        await add_field(cluster)
        await changed.wait()
        await cluster.client.patch(CRON, "a", {"spec": {"zone": "UTC"}}, "default")

    before_next_commit(cluster, monkeypatch, use_new_field)
    await cluster.client.patch(CRON, "a", {"spec": {"replicas": 2}}, "default")
    spec = (await cluster.client.get(CRON, "a", "default"))["spec"]
    assert (spec.get("zone"), spec["replicas"]) == ("UTC", 2)


async def test_a_create_in_flight_does_not_outlive_its_definition(
    cluster: CustomResourceApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.define(definition())

    async def delete_definition() -> None:
        await cluster.client.delete(CRD, NAME)
        while await cluster.client.list(CRD):
            await asyncio.sleep(0)

    before_next_commit(cluster, monkeypatch, delete_definition)
    with pytest.raises(ApiError, match="no matches for kind"):
        await cluster.client.create(cron_tab())
    assert not cluster.context.store.present("/stable.example.com/").kvs


async def test_a_restarted_member_refuses_to_resume_from_before_a_change(cluster: CustomResourceApi) -> None:
    await cluster.define(definition())
    await cluster.client.create(cron_tab())
    revision = cluster.context.store.revision
    await add_field(cluster)
    CustomResources(cluster.context, lambda _: None).refresh()
    with pytest.raises(ApiError, match="too old resource version"):
        await anext(cluster.client.watch_batches(CRON, revision=revision))


async def test_a_broken_conversion_webhook_does_not_keep_the_controllers_from_starting(
    cluster: CustomResourceApi,
) -> None:
    """As in kubernetes/kubernetes#101078. The webhook's own pods may need the controllers."""
    await cluster.define(definition())
    await cluster.client.create(cron_tab())
    (old,) = definition(storage=False)["spec"]["versions"]
    await cluster.client.patch(CRD, NAME, {"spec": {"versions": [old, old | {"name": "v2", "storage": True}]}})
    await cluster.client.list(CRON)  # the fixture's own registry has now caught up, and will not replace the next one

    async def convert(_documents: list[Any], _api_version: str) -> list[Any]:
        raise ApiError("InternalError", "the conversion webhook failed")

    CustomResources(cluster.context, lambda _: convert).refresh()
    informers = Informers(cluster.client, SeededEntropy(1))
    await informers.discover()
    informers.add_others()
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        before = asyncio.all_tasks()
        await informers.start(group)
        for task in asyncio.all_tasks() - before:
            task.cancel()
    assert [informer.name for informer in informers if not informer.cache.is_synced] == ["CronTab"]
