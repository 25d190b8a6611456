"""Every type of REST route and every gRPC method is authenticated, audited, counted and classified.

The tables name each exemption with its reason. `alice` has no roles, so her calls have no effect.
"""

from __future__ import annotations

import asyncio
import json
import uuid
from contextlib import asynccontextmanager

import grpc
import pytest
from prometheus_client import REGISTRY

from steersman.v1 import node_pb2, objects_pb2_grpc
from steersman.v1 import objects_pb2 as pb
from steersman.v1.objects_pb2_grpc import ObjectsStub
from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.api.grpc.stream_access import FIRST_FRAMES
from steersman_control.api.limits import HEADER_BYTES
from steersman_control.api.methods import Credentials, method_of
from steersman_control.api.rest import bodies
from steersman_control.api.rest.router import Router
from tests.support.objects import pod
from tests.support.patience import PATIENCE_S, until

ROUTES = {
    "_resource_route": (
        "/api/v1/namespaces/default/secrets/a",
        "/api/v1/secrets?watch=1",
        "/api/v1/namespaces/default/pods/a/log",
        "/api/v1/nothings",
    ),
    "_remote_route": ("/apis/guarded.example.com/v1", "/apis/guarded.example.com/v1/things"),
    "_custom_metric_route": ("/apis/external.metrics.k8s.io/v1beta1/namespaces/default/queue",),
    "_image_route": ("/v2/_catalog", "/v2/web/blobs/uploads/a"),
    "_path_route": (
        "/metrics",
        "/readyz/ping",
        "/nowhere",
        "/changes",
        "/problems",
        "/ui/api/me",
        "/ui/",
        "/readyz",
        "/version",
    ),
}
WITHOUT_CREDENTIALS = {
    "/ui/": "the files contain no cluster data",
    "/readyz": "load balancers have no credentials",
    "/version": "public in Kubernetes",
    "/grpc.health.v1.Health/Check": "load balancers have no credentials",
    "/steersman.v1.NodeBootstrap/": "the handler checks the token or certificate in the message",
}
WITHOUT_SEAT = {
    "/api/v1/namespaces/default/pods/a/log": "a stream",
    "/v2/web/blobs/uploads/a": "lasts as long as its client sends",
    "/steersman.v1.Streams/": "streams",
    "/steersman.v1.Simulation/": "simulations have their own slots",
    "/steersman.v1.Objects/Sequence": "each write takes a seat",
    "/steersman.v1.Scheduling/Offers": "a long poll",
    "/steersman.v1.Objects/SurveyData": "waits for the disks of the nodes, which limit their surveys",
    "/grpc.reflection.v1alpha.ServerReflection/": "a stream",
    "/grpc.health.v1.Health/": "a busy member is healthy",
    "/steersman.v1.NodeGateway/": "load must not cost a node its session",
    "/steersman.v1.NodeBootstrap/": "load must not cost a node its certificate",
    "/control.sessions.SessionRelay/": "only members",
    "/control.api.Forwarding/": "the receiving member has classified the requests",
}
SECRET = {"type": pb.Type(api_version="v1", kind="Secret"), "namespace": "default"}
SECRET_OBJECT = pb.Object(json=b'{"apiVersion":"v1","kind":"Secret","metadata":{"name":"a","namespace":"default"}}')
REQUESTS = {  # an empty request would be invalid
    "Get": pb.GetRequest(**SECRET, name="a"),
    "List": pb.ListRequest(**SECRET),
    "Watch": pb.WatchRequest(**SECRET),
    "Create": pb.CreateRequest(object=SECRET_OBJECT),
    "Update": pb.UpdateRequest(object=SECRET_OBJECT),
    "Apply": pb.ApplyRequest(object=SECRET_OBJECT),
    "Patch": pb.PatchRequest(**SECRET, name="a", format="MERGE", patch=b"{}"),
    "Delete": pb.DeleteRequest(**SECRET, name="a"),
    "DeleteCollection": pb.DeleteCollectionRequest(list=pb.ListRequest(**SECRET)),
    "History": pb.HistoryRequest(**SECRET, name="a"),
    "Trace": pb.TraceRequest(change=pb.ChangeName(**SECRET, name="a")),
    "Undo": pb.UndoRequest(change=pb.ChangeName(**SECRET, name="a")),
    "KeptLogs": pb.KeptLogsRequest(namespace="default"),
    "ReadKeptLog": pb.ReadKeptLogRequest(namespace="default", pod="a"),
    "SurveyData": pb.SurveyDataRequest(json=b'{"namespace":"default","project":"a"}'),
    "CheckProxies": pb.CheckProxiesRequest(namespace="default", name="a", host="a.example"),
    "Schema": pb.SchemaRequest(type=SECRET["type"]),
    "Join": node_pb2.JoinRequest(node_name="new", token="abcdef.0123456789abcdef"),
    "PrepareJoin": node_pb2.PrepareJoinRequest(name="new", token="abcdef.0123456789abcdef"),
}
WITHOUT_ROLE = {
    "/steersman.v1.Objects/Schema": "discovery",
    "/apis/guarded.example.com/v1": "discovery",
    "/problems": "shows only what the caller may read",
    "/changes": "shows only what the caller may read",
    "/ui/api/me": "shows only the caller",
    "/steersman.v1.Objects/Kinds": "discovery",
    "/steersman.v1.Cluster/Locate": "names only the node whose machine ID and boot ID the caller knows",
    "/steersman.v1.Objects/Moment": "shows only a revision",
    "/steersman.v1.Objects/Why": "shows only what the caller may read",
    "/steersman.v1.Objects/Problems": "shows only what the caller may read",
    "/steersman.v1.Objects/Changes": "shows only what the caller may read",
    "/steersman.v1.Objects/Batch": "each write is authorized",
    "/steersman.v1.Objects/Sequence": "each write is authorized",
    "/steersman.v1.Scheduling/Bind": "each placement is authorized",
    "/steersman.v1.Simulation/Simulate": "each call inside is authorized",
    "/grpc.reflection.v1alpha.ServerReflection/": "discovery",
    "/grpc.health.v1.Health/": "shows only whether the member serves",
}


def is_in(table, path):
    return path in table or (path.count("/") == 2 and path.rpartition("/")[0] + "/" in table)


def seats_given(member):
    return member.parts.flows.dispatched()


class AuditLog:
    """The completed events, by the client's user agent."""

    def __init__(self, folder):
        self._path = folder / "audit.log"
        self._offset = self._path.stat().st_size

    async def event(self, agent):
        def events():
            with self._path.open() as file:
                file.seek(self._offset)
                lines = [line for line in file if agent in line and "ResponseComplete" in line and line.endswith("\n")]
            return [json.loads(line) for line in lines]

        await until(events)
        return events()[-1]


def requests_counted(registry, name):
    return sum(s.value for family in registry.collect() for s in family.samples if s.name == name)


@pytest.fixture
async def remote_api(rest, cluster):
    service = {"name": "absent", "namespace": "default"}
    spec = {"group": "guarded.example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
    document = {"metadata": {"name": "v1.guarded.example.com"}, "spec": {**spec, "service": service}}
    await rest.made("/apis/apiregistration.k8s.io/v1/apiservices", document)
    await until(lambda: cluster.members[0].parts.aggregation.remote("/apis/guarded.example.com/v1"))
    yield
    await rest.ask("DELETE", "/apis/apiregistration.k8s.io/v1/apiservices/v1.guarded.example.com")


@pytest.mark.usefixtures("remote_api")
async def test_every_type_of_rest_route_passes_the_guards(cluster, folder, monkeypatch):
    assert {name for name in vars(Router) if name.endswith("_route")} == {"_route", *ROUTES}
    member, log = cluster.members[0], AuditLog(folder)
    monkeypatch.setattr(type(member.parts.prometheus), "is_connected", lambda _: True)
    counters = member.servers.rest._router._rest.metrics
    for path in (path for paths in ROUTES.values() for path in paths):
        for user in ("", "alice"):
            agent = uuid.uuid4().hex
            seats, counted = seats_given(member), requests_counted(counters, "apiserver_request_total")
            answer = await cluster.rest(user=user).get(path, User_Agent=agent)
            event = await log.event(agent)
            assert event["auditID"] == answer.headers["Audit-Id"], path
            assert event["user"]["username"] == (user or "system:anonymous"), path
            assert event["responseStatus"]["code"] == answer.status, path
            assert requests_counted(counters, "apiserver_request_total") == counted + 1, path
            if not user:
                assert (answer.status != 401) == (path in WITHOUT_CREDENTIALS), path
            else:
                assert (answer.status != 403) == (path in WITHOUT_CREDENTIALS | WITHOUT_ROLE), path
                assert seats_given(member) - seats == (path not in WITHOUT_SEAT), path


@asynccontextmanager
async def channel(cluster, address, user, agent="tester"):
    files = [cluster.folder / "ca" / "ca.crt", *(cluster.folder / f"{user}.{end}" for end in ("key", "crt") if user)]
    credentials = grpc.ssl_channel_credentials(*(file.read_bytes() for file in files))
    options = ("grpc.enable_http_proxy", 0), ("grpc.primary_user_agent", agent)
    async with grpc.aio.secure_channel(address, credentials, options) as opened:
        yield opened


async def outcome(opened, method, metadata=()):
    """Send the smallest valid request, and return the status. A stream is cancelled after its first response."""
    request = REQUESTS[method.label].SerializeToString() if method.label in REQUESTS else b""
    if method.is_pod_stream and method.label in FIRST_FRAMES:
        request = StreamFrame(**{FIRST_FRAMES[method.label]: {}}).SerializeToString()
    # This sends the request together with the headers. If a refusal arrives before a separate write, gRPC's asynchronous
    # client replaces its status with INTERNAL. For the server, both kinds of call are the same.
    call = opened.unary_stream(method.path)(request, metadata=metadata, timeout=PATIENCE_S)
    try:
        await call.read()
    except grpc.aio.AioRpcError as error:
        return error.code()
    call.cancel()
    return grpc.StatusCode.OK


def expected_without_role(method):
    """Any other error could come from a handler that runs without authorization."""
    if is_in(WITHOUT_ROLE, method.path):
        return grpc.StatusCode.OK
    if method.label == "RenewExpired":
        return grpc.StatusCode.INVALID_ARGUMENT  # the message lacks the certificate that is its credential
    is_bootstrap = method.row.credentials is Credentials.IN_MESSAGE
    return grpc.StatusCode.UNAUTHENTICATED if is_bootstrap else grpc.StatusCode.PERMISSION_DENIED


def calls_counted(label):
    samples = REGISTRY._names_to_collectors["steersman_api_requests_total"].collect()[0].samples
    return sum(s.value for s in samples if s.name.endswith("_total") and s.labels["verb"] == label)


@pytest.mark.parametrize("port", ["grpc", "rest", "bootstrap"])
async def test_every_grpc_method_passes_the_guards(cluster, folder, port):
    member, log = cluster.members[0], AuditLog(folder)
    server, address = {
        "grpc": (member.servers.grpc, member.config.grpc_listen),
        "rest": (member.servers.bridged, member.config.rest_listen),
        "bootstrap": (member.servers.bootstrap, member.config.bootstrap_address),
    }[port]
    methods = [method_of(method) for service in server.services for method in service.methods]
    agent, wrong = uuid.uuid4().hex, []
    async with channel(cluster, address, "alice", agent) as alice:
        for method in methods:
            seats, counted = seats_given(member), calls_counted(method.label)
            code = await outcome(alice, method)
            assert code is not grpc.StatusCode.UNKNOWN, method.path
            await until(lambda label=method.label, before=counted: calls_counted(label) > before)
            if seats_given(member) - seats != (not is_in(WITHOUT_SEAT, method.path)):
                wrong.append(f"{method.path}: seats")
            if code is not expected_without_role(method):
                wrong.append(f"{method.path}: {code.name} without a role")
        for method in methods:
            event = await log.event(f'"requestURI":"{method.path}"')
            assert agent in event["userAgent"], method.path
            assert event["user"]["username"] == ("system:anonymous" if port == "bootstrap" else "alice")
    if port == "rest":
        async with channel(cluster, address, "") as nobody:
            for method in methods:
                code = await outcome(nobody, method)
                if (code is not grpc.StatusCode.UNAUTHENTICATED) != is_in(WITHOUT_CREDENTIALS, method.path):
                    wrong.append(f"{method.path}: {code.name} without credentials")
    assert wrong == []


async def test_each_write_of_a_sequence_passes_the_guards(cluster, folder):
    member, log = cluster.members[0], AuditLog(folder)
    request = pb.SequenceRequest(writes=[{"apply": REQUESTS["Apply"]}, {"delete": REQUESTS["Delete"]}])
    seats, agent = seats_given(member), uuid.uuid4().hex
    results = []
    async with channel(cluster, member.config.grpc_listen, "alice", agent) as alice:
        while request.writes:
            response = await ObjectsStub(alice).Sequence(request)
            results += response.results
            del request.writes[: len(response.results)]
    assert [result.error.reason for result in results] == ["Forbidden", "Forbidden"]
    assert seats_given(member) - seats == 2
    event = await log.event('"requestURI":"/steersman.v1.Objects/Delete"')
    assert (event["user"]["username"], event["objectRef"]["name"], event["responseStatus"]["code"]) == (
        "alice",
        "a",
        403,
    )


async def test_an_administrator_cannot_impersonate_a_node_towards_its_gateway(cluster):
    member = cluster.members[0]
    (gateway,) = (service for service in member.servers.grpc.services if service.descriptor.name == "NodeGateway")
    metadata = ("impersonate-user", "system:node:a"), ("impersonate-group", "system:nodes")
    async with channel(cluster, member.config.grpc_listen, "admin") as admin:
        codes = {await outcome(admin, method_of(method), metadata) for method in gateway.methods}
    assert codes == {grpc.StatusCode.PERMISSION_DENIED}


@pytest.mark.parametrize(("size", "code"), [(HEADER_BYTES - 100, 200), (HEADER_BYTES + 100, 400)])
async def test_both_interfaces_have_the_same_limit_for_a_header(cluster, rest, size, code):
    assert (await rest.get("/version", X_Long="x" * size)).status == code
    config = cluster.members[0].config
    # The REST port closes a connection whose first request is too long to tell which interface it is for.
    async with channel(cluster, config.rest_listen if code == 200 else config.grpc_listen, "admin") as admin:
        calls = [
            objects_pb2_grpc.ObjectsStub(admin).Moment(pb.MomentRequest(), metadata=[("x-long", "x" * size)])
            for _ in range(5)
        ]
        codes = set(await asyncio.gather(*(call.code() for call in calls)))
    assert codes == {grpc.StatusCode.OK if code == 200 else grpc.StatusCode.INVALID_ARGUMENT}


@pytest.mark.parametrize("dry_run", [True, False])
async def test_no_reply_shows_an_object_that_kubernetes_would_not_show(cluster, rest, place, dry_run):
    namespace = place.rpartition("/")[2]
    rbac = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}"
    rules = [
        {"apiGroups": [""], "verbs": ["create"], "resources": ["pods/eviction", "pods/binding", "bindings"]},
        {"apiGroups": [""], "verbs": ["delete"], "resources": ["configmaps"]},
    ]
    await rest.made(f"{rbac}/roles", {"metadata": {"name": "a"}, "rules": rules})
    binding = {"roleRef": {"kind": "Role", "name": "a"}, "subjects": [{"kind": "User", "name": "alice"}]}
    await rest.made(f"{rbac}/rolebindings", {"metadata": {"name": "a"}, **binding})
    options = pb.WriteOptions(dry_run=dry_run)

    async def writes(suffix):
        names = [f"{action}-{suffix}" for action in ("eviction", "binding", "bindings", "delete")]
        metadata = [{"name": name, "labels": {"only": "for-readers"}} for name in names]
        for meta in metadata[:3]:
            await rest.made(f"{place}/pods", {**pod(meta["name"]), "metadata": meta})
        await rest.made(f"{place}/configmaps", {"metadata": metadata[3]})
        bound = {"apiVersion": "v1", "kind": "Binding", "target": {"kind": "Node", "name": "a"}}
        posts = ("eviction", {"apiVersion": "policy/v1", "kind": "Eviction"}), ("binding", bound), ("", bound)
        for name, (subresource, body) in zip(names, posts, strict=False):
            document = pb.Object(json=json.dumps({**body, "metadata": {"name": name}}).encode())
            target = {"namespace": namespace, "name": name, "subresource": subresource}
            yield "create", pb.CreateRequest(object=document, options=options, **target)
        config_maps = pb.Type(resource="configmaps")
        yield "delete", pb.DeleteRequest(type=config_maps, namespace=namespace, name=names[3], options=options)

    for user in ("alice", "admin"):
        async with channel(cluster, cluster.members[0].config.grpc_listen, user) as opened:
            stub = objects_pb2_grpc.ObjectsStub(opened)
            replies = [await getattr(stub, verb.title())(request) async for verb, request in writes(user)]
            batch = pb.BatchRequest(writes=[{verb: request} async for verb, request in writes(f"{user}-batch")])
            replies += [result.response for result in (await stub.Batch(batch)).results]
        assert all(reply.object.name for reply in replies)
        assert {b"for-readers" in reply.SerializeToString() for reply in replies} == {user == "admin"}


async def test_an_audited_error_does_not_quote_a_secret(rest, place, folder):
    log, agent = AuditLog(folder), uuid.uuid4().hex
    await rest.made(f"{place}/secrets", {"metadata": {"name": "a"}})
    patch = {"data": {"password": "not base64: hunter2"}}
    answer = await rest.ask(
        "PATCH", f"{place}/secrets/a", patch, Content_Type="application/merge-patch+json", User_Agent=agent
    )
    event = await log.event(agent)
    assert event["responseStatus"]["code"] == answer.status >= 400
    assert "hunter2" not in json.dumps(event)


async def test_the_audit_log_has_a_generated_name_also_for_a_protobuf_response(rest, place, folder):
    log, agent = AuditLog(folder), uuid.uuid4().hex
    document, protobuf = {"metadata": {"generateName": "a-"}}, "application/vnd.kubernetes.protobuf"
    answer = await rest.ask("POST", f"{place}/configmaps", document, Accept=protobuf, User_Agent=agent)
    name = (await log.event(agent))["objectRef"]["name"]
    assert name.startswith("a-")
    assert name.encode() in answer.body


async def test_single_health_checks_need_credentials(cluster):
    anonymous = cluster.rest(user="")
    assert [(await anonymous.get(path)).status for path in ("/livez", "/livez/ping")] == [200, 401]


async def test_a_manifest_that_never_arrives_does_not_keep_its_seat(rest, monkeypatch):
    monkeypatch.setattr(bodies, "BODY_TIMEOUT_S", 0.1)
    reader, writer = await asyncio.open_connection("127.0.0.1", rest.port, ssl=rest.tls)
    try:
        writer.write(b"PUT /v2/web/manifests/v1 HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\n")
        assert b" 408 " in await asyncio.wait_for(reader.readline(), PATIENCE_S)
    finally:
        writer.close()
