"""Models and views with a real member: nothing is lost between reading and writing."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from datetime import UTC, datetime
from enum import Enum
from typing import Any, Literal

import pytest
from msgspec.structs import replace

from steersman import ApiError, Cache, types
from steersman import models as m
from steersman.models.events_v1 import Event
from steersman_control.registry import REGISTRY
from tests.integration.clients.conftest import sdk_client
from tests.support.kinds import EXAMPLES, VOLUME, example_of
from tests.support.roundtrip import check_round_trip

CONTAINERS = [{"name": "web", "image": "web:1", "command": ["serve"]}, {"name": "proxy", "image": "proxy:1"}]
POD = {"containers": CONTAINERS, "schedulerName": "none", "os": {"name": "linux"}, "schedulingGates": [{"name": "a"}]}


@pytest.fixture
async def client(cluster, namespace):
    async with sdk_client(cluster, namespace) as client:
        yield client


@pytest.fixture
async def pod(client):
    await client.wait("serviceaccounts", "default", bool)
    return await client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": POD})


@pytest.mark.release
@pytest.mark.filterwarnings("ignore::UserWarning")  # the server's, such as for deprecated kinds
async def test_every_kind_survives_a_round_trip(client, pod):
    examples = {key: example_of(*key) for key in EXAMPLES}
    examples["v1", "events"] = {"involvedObject": {"namespace": client.namespace}}
    for (version, plural), example in examples.items():
        kind, name = (
            REGISTRY.find(api_version=version, name=plural).kind,
            "192.0.2.1" if plural == "ipaddresses" else "trip",
        )
        await check_round_trip(
            client, await client.create({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **example})
        )
        await client.delete(f"{version}/{kind}", name)


@pytest.mark.release
async def test_the_kinds_without_a_conformance_example_survive_a_round_trip(client):
    now, service = datetime.now(UTC), {"group": "", "kind": "Service", "name": "web"}
    listeners = [{"name": "http", "port": 80, "protocol": "HTTP"}]
    route = {"rules": [{"backendRefs": [{"name": "web", "port": 80}]}]}
    specs = {
        **dict.fromkeys((m.HTTPRoute, m.GRPCRoute, m.TLSRoute, m.TCPRoute, m.UDPRoute), route),
        m.GatewayClass: m.GatewayClassSpec(controller_name="example.com/other"),
        m.Gateway: {"gatewayClassName": "other", "listeners": listeners},
        m.ListenerSet: {"parentRef": {"name": "other"}, "listeners": listeners},
        m.ReferenceGrant: {"from": [{"group": "", "kind": "Pod", "namespace": "other"}], "to": [service]},
        m.BackendTLSPolicy: {
            "targetRefs": [service],
            "validation": {"hostname": "web", "wellKnownCACertificates": "System"},
        },
        m.PythonPolicy: m.PythonPolicySpec(source="", functions=[], memory_mib=64),
        m.APIService: {"group": "trip.example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1},
        m.TrashedVolume: {
            "volumeUID": "1",
            "expirationTime": "2999-01-01T00:00:00Z",
            "volume": {"metadata": {"name": "a"}, "spec": VOLUME},
        },
    }
    event = Event(event_time=now, type="Normal", action="Test", reason="Tested")
    event.reporting_controller, event.reporting_instance = "example.com/test", "test"
    event.regarding.namespace = client.namespace
    for obj in (event, *(cls(spec=spec) for cls, spec in specs.items())):
        obj.metadata.name = "v1.trip.example.com"
        await check_round_trip(client, (await client.create(obj)).to_dict())
        await client.delete(type(obj), obj.name)


@pytest.mark.parametrize("cls", [types.Pod, m.Pod], ids=["view", "model"])
async def test_every_way_of_reading_and_writing_keeps_all_fields(client, pod, cls):
    cache = Cache(client, cls, namespace=client.namespace)
    running = asyncio.create_task(cache.run())
    await cache.synced()
    running.cancel()
    await asyncio.wait([running])
    async with aclosing(client.watch(cls, client.namespace)) as events:
        watched = (await anext(events)).object
    (listed,), (cached,) = await client.list(cls, client.namespace), cache.list()
    for obj in (watched, cached, listed, await client.patch(cls, "web", {}), cls.from_dict(pod)):
        await client.update(await client.update(obj), subresource="status")
    assert await client.get("pods", "web") == pod

    for server_side in (False, True):
        (result,) = await client.apply(listed, server_side=server_side, dry_run=True)
        assert result.document["spec"] == pod["spec"]
    await client.delete(cls, "web")
    if cls is m.Pod:
        await client.create(m.Pod(metadata=m.ObjectMeta(name="copy"), spec=listed.spec))
    else:
        await client.create(replace(listed, metadata=types.ObjectMeta(name="copy")))
    assert (await client.get("pods", "copy"))["spec"] == pod["spec"]


async def test_a_misspelled_key_in_a_dict_is_rejected(client):
    with pytest.raises(ApiError, match="match_labels"):
        await client.create(m.NetworkPolicy(metadata={"name": "a"}, spec={"podSelector": {"match_labels": {"a": "b"}}}))


async def test_a_members_own_views_keep_no_json(cluster):
    assert (await cluster.members[0].client.acting_as("controller").get(types.Namespace, "default"))._origin is None


async def test_a_patch_warns_only_if_it_drops_something_by_default(client):
    await client.create(m.PodTemplate.from_dict({"metadata": {"name": "web"}, "template": {"spec": POD}}))

    async def patch(containers, **options):
        await client.patch(
            m.PodTemplate, "web", {"template": {"spec": {"containers": containers}}}, dry_run=True, **options
        )

    web = m.Container(name="web", image="web:2")
    for containers in ([CONTAINERS[0]], [web, CONTAINERS[1]]):
        with pytest.warns(UserWarning, match=r'template\.spec\.containers.*format="strategic"'):
            await patch(containers)
    await patch([web], format="merge")
    await patch([web], format="strategic")
    await patch([CONTAINERS[1], CONTAINERS[0] | {"command": ["other"]}, {"name": "new", "image": "new"}])


class Colour(Enum):
    RED = "red"


class Part(m.Model):
    parts: list[Part] = m.field()


class GadgetSpec(m.Model):
    image: str
    size: int = m.field(default=1, minimum=1, column="Size")
    mode: Literal["a", "b"] = "a"
    colour: Colour | None = None
    port: int | str = 80
    tags: list[str] = m.field(default=["new"], x_kubernetes_list_type="set")
    key: bytes = m.field(name="tlsKEY")
    settings: dict[str, Any] = m.field()
    part: Part = m.field()
    template: m.PodTemplateSpec = m.field()


class GadgetStatus(m.Model):
    conditions: list[m.Condition] = m.field()


class Gadget(m.Resource, api_version="models.example.com/v1", short_names=["gdg"]):
    spec: GadgetSpec
    status: GadgetStatus = m.field()


async def test_a_class_defines_a_custom_resource(client):
    (definition,) = await client.apply(Gadget.crd(), check=True)
    await client.wait("crd", "gadgets.models.example.com", "Established")
    await check_round_trip(client, definition.document)
    spec = GadgetSpec(
        image="a", colour=Colour.RED, key=b"\0", settings={"a": [{}]}, part=Part(parts=[Part(parts=[Part()])])
    )
    spec.template.metadata.labels["app"] = "a"
    spec.template.spec.containers.append(m.Container(name="a", resources=m.ResourceRequirements(limits={"cpu": "1"})))
    gadget = await client.create(Gadget(metadata=m.ObjectMeta(name="a"), spec=spec))
    assert gadget.spec.to_dict() == spec.to_dict() | {"size": 1, "mode": "a", "port": 80, "tags": ["new"]}
    assert gadget.spec.colour is Colour.RED

    gadget.status.conditions.append(m.Condition(type="Ready", status="True", last_transition_time=datetime.now(UTC)))
    assert (await client.update(gadget, subresource="status")).status == gadget.status
    assert (await client.patch(Gadget, "a", {"spec": {"tags": ["old"]}})).spec.tags == ["old"]
    with pytest.raises(ApiError, match=r"(?s)(?=.*spec\.image: Required)(?=.*spec\.size)(?=.*spec\.mode)"):
        await client.patch("gdg", "a", {"spec": {"image": None, "size": 0, "mode": "c"}})
    await client.delete("crd", "gadgets.models.example.com")
