"""What an authenticated stranger, and an agent, may do: nothing. Asked of every method that a member serves."""

from __future__ import annotations

from typing import Any

import grpc
import grpc.aio
import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from google.protobuf import message_factory
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message

from steersman.transport import credentials
from steersman.v1 import cluster_pb2, encryption_pb2, node_pb2, objects_pb2, streams_pb2
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.api import forwarding_pb2
from steersman_control.sessions import relay_pb2
from tests.support.patience import PATIENCE_S

MODULES = (objects_pb2, cluster_pb2, encryption_pb2, streams_pb2, node_pb2, forwarding_pb2, relay_pb2)
METHODS = [
    method
    for module in MODULES
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
    if service.name != "NodeBootstrap"  # on its own port
]
# The kinds, their fields, and which revision was the newest when: open to any client with a certificate.
OPEN = {"Objects.Kinds", "Objects.Schema", "Objects.Moment"}
AGENTS = {
    "NodeGateway.Session",
    "NodeGateway.Stream",
    "NodeGateway.Renew",
    "NodeGateway.MeshCertificate",
    "NodeGateway.ServingCertificate",
    "NodeGateway.KubeletAccess",
}


def plausible(method: MethodDescriptor) -> Message:
    """A request that would be answered if it came from an administrator."""
    request: Any = message_factory.GetMessageClass(method.input_type)()
    fields = method.input_type.fields_by_name
    for holder in (request, request.list if "list" in fields else request):
        if "type" in holder.DESCRIPTOR.fields_by_name:
            # Agents may delete pods, if they are theirs.
            holder.type.kind, holder.type.api_version = ("Deployment", "apps/v1")
        if "namespace" in holder.DESCRIPTOR.fields_by_name:
            holder.namespace = "default"
    if "name" in fields:
        request.name = "control-1"
    if "object" in fields:
        metadata = {"name": "x", "namespace": "default"}
        request.object.json = msgspec.json.encode({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    match method.full_name:
        case "steersman.v1.Objects.Batch" | "steersman.v1.Objects.Sequence":
            request.writes.add().delete.CopyFrom(
                objects_pb2.DeleteRequest(type=objects_pb2.Type(kind="Deployment"), namespace="default", name="x")
            )
        case "steersman.v1.Objects.SurveyData":
            request.json = b'{"namespace": "default", "project": "x"}'
        case "steersman.v1.Encryption.ReportEncryption":
            request.member.name = "control-1"
        case "steersman.v1.Objects.Patch":
            request.format, request.patch = objects_pb2.PatchRequest.MERGE, b"{}"
        case "steersman.v1.Objects.Trace" | "steersman.v1.Objects.Undo":
            request.change.type.kind, request.change.namespace, request.change.name = "Deployment", "default", "x"
        case "steersman.v1.Streams.Logs":
            request.pod = "x"
        case "steersman.v1.Streams.Exec":
            request.exec.CopyFrom(streams_pb2.ExecStart(namespace="default", pod="x", command=["id"]))
        case "steersman.v1.Streams.Attach":
            request.attach.CopyFrom(streams_pb2.AttachStart(namespace="default", pod="x", stdout=True))
        case "steersman.v1.Streams.PortForward":
            request.dial.CopyFrom(streams_pb2.DialStart(namespace="default", pod="x", port=80))
        case "steersman.v1.Streams.NodePage":
            request.page.CopyFrom(streams_pb2.PageStart(node="node-1", path="metrics"))
        case "steersman.v1.Streams.Inspect":
            request.inspect.CopyFrom(streams_pb2.InspectStart(node="node-1"))
        case "steersman.v1.Streams.Volumes":
            request.volumes.CopyFrom(streams_pb2.VolumesStart(node="node-1", mode=streams_pb2.VolumesStart.EXPORT))
    return request


async def call_method(channel: grpc.aio.Channel, method: MethodDescriptor) -> Any:
    """The first answer, or EOF."""
    service = method.containing_service.full_name
    answers = message_factory.GetMessageClass(method.output_type)
    codec = {
        "request_serializer": type(plausible(method)).SerializeToString,
        "response_deserializer": answers.FromString,
    }
    path, request = f"/{service}/{method.name}", plausible(method)
    if not method.server_streaming:
        return await channel.unary_unary(path, **codec)(request, timeout=PATIENCE_S)
    if not method.client_streaming:
        return await channel.unary_stream(path, **codec)(request, timeout=PATIENCE_S).read()
    call = channel.stream_stream(path, **codec)(timeout=PATIENCE_S)
    await call.write(request)
    return await call.read()


async def refusal_of(channel: grpc.aio.Channel, method: MethodDescriptor) -> grpc.aio.AioRpcError:
    """Why a call is refused. A refusal that comes while a stream's first message is written is lost in gRPC's client:
    then once more.
    """
    for _ in range(10):
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await call_method(channel, method)
        if not method.client_streaming or refused.value.details() != "Internal error from Core":
            break
    return refused.value


def credentials_of(control: Any, user: str) -> grpc.ChannelCredentials:
    folder = control.folder
    if user.startswith(NODE_USER_PREFIX) and not (folder / f"{user}.crt").exists():
        key = ec.generate_private_key(ec.SECP256R1())
        csr = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, hashes.SHA256())
        pem = csr.public_bytes(serialization.Encoding.PEM)
        (folder / f"{user}.crt").write_bytes(control.authority.sign_node(pem, user.removeprefix(NODE_USER_PREFIX)))
        plain = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        (folder / f"{user}.key").write_bytes(key.private_bytes(serialization.Encoding.PEM, *plain))
    return credentials(folder / "ca" / "ca.crt", folder / f"{user}.crt", folder / f"{user}.key")


@pytest.mark.parametrize("user", ["alice", "system:node:node-9"])
@pytest.mark.parametrize("method", METHODS, ids=lambda method: f"{method.containing_service.name}.{method.name}")
async def test_a_stranger_gets_nothing(control, user, method):
    name = f"{method.containing_service.name}.{method.name}"
    if name in AGENTS and user != "alice":
        return
    async with grpc.aio.secure_channel(control.members[0].grpc, credentials_of(control, user)) as channel:
        if name in OPEN:
            await call_method(channel, method)
            return
        if name == "Objects.Changes":  # those of objects that the caller may see
            assert (await call_method(channel, method)).json == b"[]"
            return
        if name == "Objects.Problems":
            assert b"records" not in (await call_method(channel, method)).json
            return
        if name == "Cluster.Locate":  # only the node whose machine ID and boot ID the caller knows
            assert not (await call_method(channel, method)).node
            return
        if name in ("Objects.Batch", "Objects.Sequence"):
            assert (await call_method(channel, method)).results[0].error.reason == "Forbidden"
            return
        refused = await refusal_of(channel, method)
        assert refused.code() is grpc.StatusCode.PERMISSION_DENIED, refused.details()
