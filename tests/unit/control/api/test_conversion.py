"""One kind at two versions: one is stored, both are served."""

from __future__ import annotations

from contextlib import aclosing
from typing import Any

import pytest

from steersman import ApiError, AsyncClient
from steersman.clock import ManualClock, SeededEntropy
from steersman_control.api.context import ApiContext
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller
from steersman_control.registry import REGISTRY
from steersman_control.registry.versions import version_of
from steersman_control.store.local import LocalStore

SLICES = REGISTRY.find(kind="EndpointSlice")


def _to_hub(document: dict[str, Any]) -> dict[str, Any]:
    document.setdefault("metadata", {}).setdefault("labels", {})["spoke"] = "no"
    return document


def _from_hub(document: dict[str, Any]) -> dict[str, Any]:
    document["metadata"].setdefault("labels", {})["spoke"] = "yes"
    return document


OLD, NEW = "old.discovery.k8s.io/v1beta1/EndpointSlice", "discovery.k8s.io/v1/EndpointSlice"
SPOKE = version_of(
    SLICES,
    "v1beta1",
    _to_hub,
    _from_hub,
    group="old.discovery.k8s.io",
    definition="io.k8s.api.discovery.v1.EndpointSlice",
)


@pytest.fixture
async def client() -> AsyncClient:
    clock = ManualClock()
    registry = REGISTRY.copy()
    registry.set_custom([SPOKE])
    context = ApiContext(
        LocalStore(clock),
        Leadership("local", alone=True),
        clock,
        SeededEntropy(7),
        registry=registry,
        dynamic_admission=tuple,
    )
    caller = Caller("admin", frozenset((MASTERS, AUTHENTICATED)))
    client = AsyncClient(LocalTransport(Handlers(context), caller), entropy=SeededEntropy(8))
    await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
    return client


def _slice(api_version: str, **more: Any) -> dict[str, Any]:
    metadata = {"name": "s", "namespace": "default"}
    return {"apiVersion": api_version, "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4", **more}


async def test_what_is_written_in_one_version_is_read_in_both(client: AsyncClient) -> None:
    made = await client.create(_slice("old.discovery.k8s.io/v1beta1"))
    assert (made["apiVersion"], made["metadata"]["labels"]) == ("old.discovery.k8s.io/v1beta1", {"spoke": "yes"})
    stored = await client.get(NEW, "s", "default")
    assert (stored["apiVersion"], stored["metadata"]["labels"]) == ("discovery.k8s.io/v1", {"spoke": "no"})
    (listed,) = (await client.list(OLD, "default", labels="spoke=yes")).items
    assert listed["apiVersion"] == "old.discovery.k8s.io/v1beta1"
    assert listed["metadata"]["resourceVersion"] == stored["metadata"]["resourceVersion"]
    patched = await client.patch(OLD, "s", {"endpoints": [{"addresses": ["10.0.0.1"]}]}, "default")
    assert patched["endpoints"]
    assert patched["apiVersion"] == "old.discovery.k8s.io/v1beta1"
    assert (await client.get(NEW, "s", "default"))["endpoints"] == patched["endpoints"]


async def test_a_rule_of_the_stored_version_holds_for_the_other(client: AsyncClient) -> None:
    with pytest.raises(ApiError, match="addressType: Unsupported value"):
        await client.create({**_slice("old.discovery.k8s.io/v1beta1"), "addressType": "carrier pigeon"})


async def test_a_watch_sends_changes_in_the_requested_version(client: AsyncClient) -> None:
    await client.create(_slice("discovery.k8s.io/v1"))
    async with aclosing(client.watch(OLD, "default")) as events:
        async for event in events:
            assert event.object["apiVersion"] == "old.discovery.k8s.io/v1beta1"
            if event.type == "DELETED":
                break
            await client.delete(NEW, "s", "default")


async def test_an_update_that_changes_nothing_is_not_written(client: AsyncClient) -> None:
    made = await client.create(_slice("old.discovery.k8s.io/v1beta1"))
    again = await client.update(made)
    assert again["metadata"]["resourceVersion"] == made["metadata"]["resourceVersion"]
