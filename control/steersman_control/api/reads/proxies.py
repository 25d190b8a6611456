"""The call `CheckProxies`: asks every Ready node whether its proxy serves a TLS host of an Ingress."""

from __future__ import annotations

import msgspec

from steersman.errors import ApiError, bad_request
from steersman.types import Node
from steersman.types.ingress import Ingress
from steersman.v1 import objects_pb2 as pb
from steersman_common.cluster import versions
from steersman_common.nodes.inspections import RESPONSE_TIMEOUT_S, TOO_OLD, CheckHttps
from steersman_common.process.concurrency import map_concurrently
from steersman_control.api.context import ApiContext
from steersman_control.ca.identity import Caller
from steersman_control.ingress.ingresses import certificates_of
from steersman_control.transport.duplex import OpenStream
from steersman_control.transport.questions import NODES_AT_ONCE, Unchecked, ask_agent


async def check_proxies(
    context: ApiContext, open_stream: OpenStream | None, request: pb.CheckProxiesRequest, caller: Caller
) -> pb.CheckProxiesResponse:
    """Raises ApiError."""
    namespace, name, host = request.namespace, request.name, request.host
    if not namespace:
        raise bad_request("the request must name a namespace")
    context.require(caller, "get", context.registry.find(name="ingresses"), namespace, name)
    secrets = {
        ingress.name: keys
        for ingress in map(Ingress.from_dict, context.objects("Ingress", namespace))
        for other_host, keys in certificates_of(ingress, problems=[])
        if other_host == host
    }
    if name not in secrets:
        raise ApiError("NotFound", f"namespace {namespace} has no Ingress {name} with the TLS host {host}")
    if open_stream is None:  # the cluster is a simulation
        return pb.CheckProxiesResponse()
    # If several Ingresses have the host, the proxies present the certificate of only one.
    existing = {key for keys in secrets.values() for key in keys if context.find("Secret", *key.split("/", 1))}
    question = CheckHttps(host, tuple(sorted(existing)) if existing.intersection(secrets[name]) else ())
    nodes = map(Node.from_dict, context.objects("Node", ""))
    asked = [node.name for node in nodes if node.ready and versions.of_agent(node.status.node_info.kubelet_version)]
    delays = await map_concurrently(lambda node: _delay(open_stream, node, question), asked, NODES_AT_ONCE)
    return pb.CheckProxiesResponse(delays={node: delay for node, delay in zip(asked, delays, strict=True) if delay})


async def _delay(open_stream: OpenStream, node: str, question: CheckHttps) -> str:
    reply = await ask_agent(open_stream, node, question, RESPONSE_TIMEOUT_S)
    if not isinstance(reply, Unchecked):
        return msgspec.json.decode(reply, type=str)
    is_old = reply.reason == TOO_OLD  # Serves 0.9.0: its agents do not know the question
    return "" if is_old or reply.is_simulated else reply.reason
