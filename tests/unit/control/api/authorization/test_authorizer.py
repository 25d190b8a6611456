"""A right is for what it says and nothing beside it, whichever way a request comes."""

from __future__ import annotations

import msgspec
import pytest

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.authorization import Access
from steersman_control.api.authorization.authorizer import ClusterAuthorizer
from steersman_control.ca.identity import Caller
from steersman_control.registry import REGISTRY

POD = pb.Type(api_version="v1", kind="Pod")
CONFIG_MAP = pb.Type(api_version="v1", kind="ConfigMap")
SOMEBODY = Caller("somebody")


class Only:
    """Allows verbs on resources that it was given, and remembers what was asked."""

    def __init__(self, *allowed: str) -> None:
        self.allowed = allowed
        self.checked: list[Access] = []

    def refusal(self, _caller: Caller, access: Access) -> str | None:
        self.checked.append(access)
        return None if f"{access.verb} {access.combined}" in self.allowed else ""


def allow(api, *allowed):
    only = Only(*allowed)
    object.__setattr__(api.context, "given_authorizer", only)
    api.context.__dict__.pop("authorizer", None)
    return only


async def refused(work):
    with pytest.raises(ApiError) as error:
        await work
    return error.value


@pytest.mark.parametrize("stream", ["log", "exec", "attach", "portforward", "proxy", "eviction", "binding"])
async def test_who_may_use_a_stream_of_a_pod_may_not_therefore_read_the_pod(api, stream):
    await api.pod("a")
    allow(api, f"get pods/{stream}")
    request = pb.GetRequest(type=POD, namespace="default", name="a", subresource=stream)
    assert (await refused(api.handlers.get(request, SOMEBODY))).reason == "MethodNotAllowed"


async def test_who_may_read_the_status_reads_the_status(api):
    await api.pod("a")
    allow(api, "get pods/status")
    request = pb.GetRequest(type=POD, namespace="default", name="a", subresource="status")
    assert (await api.handlers.get(request, SOMEBODY)).object.name == "a"


async def test_deleting_a_collection_needs_no_right_to_list(api):
    await api.config_map("a")
    allow(api, "deletecollection configmaps")
    request = pb.DeleteCollectionRequest(list=pb.ListRequest(type=CONFIG_MAP, namespace="default"))
    (deleted,) = msgspec.json.decode((await api.handlers.delete_collection(request, SOMEBODY)).items)
    assert deleted["metadata"]["name"] == "a"
    assert await api.keys("/core/configmaps/default/") == []
    allow(api, "list configmaps", "delete configmaps")
    assert (await refused(api.handlers.delete_collection(request, SOMEBODY))).reason == "Forbidden"


async def test_a_watch_passes_its_selector_to_the_authorizer(api):
    only = allow(api)
    agent = Caller("system:node:n1", frozenset(("system:nodes",)))
    request = pb.WatchRequest(type=POD, field_selector="spec.nodeName=n1")
    await refused(anext(api.handlers.watch(request, agent)))
    assert only.checked[-1].fields == (("spec.nodeName", "n1"),)


@pytest.mark.parametrize(
    "write",
    [
        pb.BatchRequest.Write(create=pb.CreateRequest()),
        pb.BatchRequest.Write(create=pb.CreateRequest(type=pb.Type(kind="TokenReview"))),
        pb.BatchRequest.Write(apply=pb.ApplyRequest()),
    ],
    ids=["create", "typed create", "apply"],
)
async def test_what_is_only_answered_is_never_stored(api, write):
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "metadata": {"name": "x"}}
    review["spec"] = {"token": "secret"}
    which = getattr(write, write.WhichOneof("write"))
    which.object.json = msgspec.json.encode(review)
    before = api.store.revision
    (result,) = (await api.handlers.batch(pb.BatchRequest(writes=[write]), api.admin)).results
    assert result.error.reason == "MethodNotAllowed"
    assert api.store.revision == before


@pytest.mark.parametrize("subresource", ["binding", "eviction"])
async def test_a_document_posted_to_a_pod_may_not_name_another(api, subresource):
    """The audit log records the request's pod: the document's must be the same."""
    await api.namespace("other")
    await api.pod("a")
    document = {"apiVersion": "v1", "kind": "Binding", "target": {"name": "n1"}}
    for field, metadata in (("namespace", {"namespace": "other"}), ("name", {"name": "b"})):
        body = pb.Object(json=msgspec.json.encode({**document, "metadata": metadata}))
        request = pb.CreateRequest(object=body, type=POD, namespace="default", name="a", subresource=subresource)
        error = await refused(api.handlers.create(request, api.admin))
        assert error.reason == "BadRequest"
        assert f"the {field} of the provided object does not match" in error.message


@pytest.mark.parametrize(
    "options",
    [
        {"gracePeriodSeconds": 1 << 70},
        {"gracePeriodSeconds": -1 << 70},
        {"preconditions": {"resourceVersion": "9" * 30}},
    ],
)
async def test_an_evictions_numbers_that_fit_nowhere_are_the_clients_mistake(api, options):
    await api.pod("a")
    body = pb.Object(json=msgspec.json.encode({"metadata": {"name": "a"}, "deleteOptions": options}))
    request = pb.CreateRequest(object=body, type=POD, namespace="default", name="a", subresource="eviction")
    assert (await refused(api.handlers.create(request, api.admin))).reason == "BadRequest"


def requests(resource):
    """Each method of the object service for one kind."""
    kind = pb.Type(api_version=resource.api_version, kind=resource.kind)
    place = {"namespace": "default" if resource.namespaced else "", "name": "one"}
    document = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {"name": "one"}, "spec": {}}
    held = pb.Object(json=msgspec.json.encode(document))
    create = pb.CreateRequest(type=kind, namespace=place["namespace"], object=held)
    yield "create", create
    yield "batch", pb.BatchRequest(writes=[pb.BatchRequest.Write(create=create)])
    if resource.virtual:
        return
    yield "get", pb.GetRequest(type=kind, **place)
    yield "list", pb.ListRequest(type=kind, namespace=place["namespace"])
    yield "history", pb.HistoryRequest(type=kind, **place)
    yield "update", pb.UpdateRequest(type=kind, object=held, **place)
    yield "apply", pb.ApplyRequest(object=held, namespace=place["namespace"])
    yield "apply", pb.ApplyRequest(object=held, server_side=True, options=pb.WriteOptions(field_manager="m"))
    yield "patch", pb.PatchRequest(type=kind, format=pb.PatchRequest.MERGE, patch=b"{}", **place)
    yield "delete", pb.DeleteRequest(type=kind, **place)
    listing = pb.ListRequest(type=kind, namespace=place["namespace"])
    yield "delete_collection", pb.DeleteCollectionRequest(list=listing)
    for subresource in resource.subresources:
        yield "get", pb.GetRequest(type=kind, subresource=subresource, **place)
        yield "update", pb.UpdateRequest(type=kind, object=held, subresource=subresource, **place)
        yield "patch", pb.PatchRequest(type=kind, format=pb.PatchRequest.MERGE, subresource=subresource, **place)
        if subresource in ("binding", "eviction"):
            yield "create", pb.CreateRequest(type=kind, object=held, subresource=subresource, **place)


@pytest.mark.parametrize("resource", REGISTRY.resources, ids=lambda r: f"{r.qualified}-{r.version}")
async def test_each_method_asks_who_may(api, resource):
    only = allow(api)
    for method, request in requests(resource):
        only.checked.clear()
        try:
            answer = await getattr(api.handlers, method)(request, SOMEBODY)
            assert method == "batch", (method, request)
            reason = answer.results[0].error.reason
        except ApiError as error:
            reason = error.reason
        assert reason in ("Forbidden", "MethodNotAllowed"), (method, request, reason)
        if reason == "Forbidden":
            assert only.checked
            assert all(access.resource == resource.plural for access in only.checked)
    if "watch" in resource.verbs:
        watch = api.handlers.watch(
            pb.WatchRequest(type=pb.Type(api_version=resource.api_version, kind=resource.kind)), SOMEBODY
        )
        assert (await refused(anext(watch))).reason == "Forbidden"


async def test_a_binding_posted_by_itself_needs_the_right_to_create_bindings(api):
    await api.pod("a")
    binding = b'{"apiVersion":"v1","kind":"Binding","metadata":{"name":"a"},"target":{"name":"node-1"}}'
    request = pb.CreateRequest(object=pb.Object(json=binding), namespace="default")
    allow(api, "create pods", "create pods/binding")
    assert (await refused(api.handlers.create(request, SOMEBODY))).reason == "Forbidden"
    allow(api, "create bindings")
    await api.handlers.create(request, SOMEBODY)


async def test_who_may_read_a_claim_may_read_how_full_it_is(api, people):
    await people.role("claims", "get", "persistentvolumeclaims", "default")
    await people.bind("claims", "Role/claims", {"kind": "User", "name": "reader"}, namespace="default")
    authorizer = ClusterAuthorizer(api.context.store)
    access = Access("get", "metrics.k8s.io", "persistentvolumeclaims", "default", "data")
    assert authorizer.refusal(people.caller("reader"), access) is None
    assert authorizer.refusal(people.caller("reader"), access._replace(namespace="kube-system")) is not None
    assert authorizer.refusal(people.caller("other"), access) is not None
