"""Write requests as people build them from the .proto files, without the SDK."""

from __future__ import annotations

import json

import grpc
import pytest

from steersman import AsyncClient
from steersman.transport import GrpcTransport, credentials
from steersman.v1 import objects_pb2 as pb
from steersman.v1 import objects_pb2_grpc
from tests.support.objects import pod

CONFIG_MAPS = pb.Type(resource="configmaps")
CONTRADICTIONS = {"api_version": "v2", "kind": "Secret", "namespace": "other", "name": "b", "uid": "1", "revision": 1}
WRITES = {"create": pb.CreateRequest, "update": pb.UpdateRequest, "apply": pb.ApplyRequest}


@pytest.fixture
def admin(cluster):
    return credentials(cluster.folder / "ca/ca.crt", cluster.folder / "admin.crt", cluster.folder / "admin.key")


@pytest.fixture
async def objects(rest, admin):
    async with grpc.aio.secure_channel(f"127.0.0.1:{rest.port}", admin) as channel:
        yield objects_pb2_grpc.ObjectsStub(channel)


def message(namespace, name="a", /, **typed):
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": namespace, "name": name}}
    return pb.Object(json=json.dumps(document).encode(), **typed)


def warned(response):
    return [warning.partition(":")[0] for warning in response.warnings]


async def send(objects, verb, request, batched=False):
    if not batched:
        return await getattr(objects, verb.title())(request)
    batch = await objects.Batch(pb.BatchRequest(writes=[{}, {verb: request}]))
    assert batch.results[0].HasField("error")
    return batch.results[1].response


@pytest.mark.parametrize("batched", [False, True])
@pytest.mark.parametrize("verb", WRITES)
async def test_each_contradicting_field_of_the_object_gets_a_warning(objects, namespace, verb, batched):
    for field, value in CONTRADICTIONS.items():
        name = field.replace("_", "-")
        if verb == "update":
            await objects.Create(pb.CreateRequest(object=message(namespace, name)))
        response = await send(objects, verb, WRITES[verb](object=message(namespace, name, **{field: value})), batched)
        assert (response.object.namespace, response.object.name) == (namespace, name)
        assert warned(response) == [f"object.{field}"]


async def test_an_object_that_was_read_can_be_sent_back(objects, namespace):
    created = await objects.Create(pb.CreateRequest(object=message(namespace), namespace="only-a-default"))
    updated = await objects.Update(pb.UpdateRequest(object=created.object))
    assert [*created.warnings, *updated.warnings] == []


async def test_the_warning_says_what_was_used_and_what_to_set(objects, namespace):
    response = await objects.Create(pb.CreateRequest(object=message(namespace, namespace="other")))
    assert response.warnings == [
        f'object.namespace: "other" was ignored, and "{namespace}" was used: set metadata.namespace in object.json'
    ]


async def test_ignored_names_in_the_request_get_warnings(objects, namespace):
    created = await objects.Create(pb.CreateRequest(object=message(namespace), name="b"))
    updated = await objects.Update(pb.UpdateRequest(object=message(namespace), namespace="other", name="b"))
    assert warned(created) == ["name"]
    assert warned(updated) == ["namespace", "name"]


async def test_a_type_that_names_two_kinds_gets_a_warning(objects, namespace):
    await objects.Create(pb.CreateRequest(object=message(namespace)))
    target = {"namespace": namespace, "name": "a"}
    patch = {"format": "MERGE", "patch": b"{}", **target}
    agreeing = await objects.Patch(pb.PatchRequest(type=pb.Type(kind="ConfigMap", resource="cm"), **patch))
    patched = await objects.Patch(pb.PatchRequest(type=pb.Type(kind="Secret", resource="cm"), **patch))
    assert [warned(agreeing), warned(patched)] == [[], ["type.kind"]]


async def test_a_scale_may_name_its_parents_kind(objects, rest, namespace):
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    template = {"metadata": {"labels": {"app": "web"}}, "spec": pod()["spec"]}
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template}
    await rest.made(path, {"metadata": {"name": "web"}, "spec": spec})
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"namespace": namespace, "name": "web"}}
    sent = pb.Object(api_version="apps/v1", kind="Deployment", json=json.dumps({**scale, "spec": {}}).encode())
    assert warned(await objects.Update(pb.UpdateRequest(object=sent, subresource="scale"))) == []


@pytest.mark.filterwarnings("error")
async def test_the_sdk_updates_outside_its_default_namespace_without_a_warning(rest, admin, namespace):
    async with AsyncClient(GrpcTransport([f"127.0.0.1:{rest.port}"], admin)) as client:
        await client.update(await client.create(json.loads(message(namespace).json)))


@pytest.mark.parametrize("verb", WRITES)
async def test_a_document_without_a_kind_is_refused_in_the_same_words(objects, verb):
    untyped = pb.Object(api_version="v1", kind="ConfigMap", json=b'{"metadata": {"name": "a"}}')
    with pytest.raises(grpc.aio.AioRpcError, match="every manifest must set apiVersion and kind"):
        await send(objects, verb, WRITES[verb](object=untyped))


@pytest.mark.parametrize("typed", [{}, {"type": CONFIG_MAPS}], ids=["kind-in-document", "kind-in-request"])
@pytest.mark.parametrize("in_default", [False, True])
async def test_a_write_takes_its_namespace_from_the_document_or_uses_default(objects, namespace, typed, in_default):
    sent = message("" if in_default else namespace, namespace)
    created = await objects.Create(pb.CreateRequest(object=sent, **typed))
    updated = await objects.Update(pb.UpdateRequest(object=sent, **typed))
    assert created.object.namespace == updated.object.namespace == ("default" if in_default else namespace)


async def test_calls_without_a_document_ask_for_the_namespace(objects):
    target = {"type": CONFIG_MAPS, "name": "a"}
    for call, request in (
        (objects.Get, pb.GetRequest(**target)),
        (objects.History, pb.HistoryRequest(**target)),
        (objects.Patch, pb.PatchRequest(format="MERGE", patch=b"{}", **target)),
        (objects.Delete, pb.DeleteRequest(**target)),
    ):
        with pytest.raises(grpc.aio.AioRpcError, match="configmaps are namespaced: specify a namespace"):
            await call(request)
