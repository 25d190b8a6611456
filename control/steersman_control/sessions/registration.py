"""Creates or updates a Node from the Hello of its agent."""

from __future__ import annotations

import logging
from typing import Any

import msgspec

from steersman.cache import Cache
from steersman.client import AsyncClient
from steersman.errors import ApiError, bad_request, forbidden
from steersman.types import Node
from steersman.v1 import node_pb2
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_common.network.ipfamilies import pod_cidrs
from steersman_common.nodes import conditionfields
from steersman_common.nodes.nodelabels import may_label
from steersman_common.notfound import or_none
from steersman_common.wellknown import CACHE_TTL, NODE_RESTRICTION
from steersman_control.sessions.documents import NodeDocument
from steersman_control.sessions.reports import has_rebooted, node_status_request
from steersman_control.sessions.returns import Returns

log = logging.getLogger(__name__)

ENSURE_ATTEMPTS = 6  # attempts to update a Node that is being modified concurrently


class _HelloMetadata(msgspec.Struct):
    labels: dict[str, str] = {}


class _HelloSpec(msgspec.Struct, omit_defaults=True):
    taints: list[dict[str, str]] = []
    provider_id: str = msgspec.field(default="", name="providerID")


class _HelloNode(msgspec.Struct):
    """The relevant part of the Node document in a Hello."""

    metadata: _HelloMetadata
    spec: _HelloSpec = msgspec.field(default_factory=_HelloSpec)
    status: dict[str, Any] = {}
    condition_fields: str = msgspec.field(default="", name=conditionfields.REPORTED_AS)


_hello = msgspec.json.Decoder(_HelloNode)


async def ensure_node(
    client: AsyncClient, nodes: Cache[NodeDocument], returns: Returns, greeting: node_pb2.Hello, *, dual_stack: bool
) -> tuple[tuple[str, ...], int]:
    """Update the Node to match the agent's report. Return its pod CIDRs, and the revision at which it matches.

    The agent's labels are merged into the existing labels. Labels and taints that others set are kept. Labels that REST
    would refuse are ignored, so that a node that already has such a label can still connect. As with the kubelet, the
    agent's taints apply only to a new Node, so a removed taint does not come back.
    """
    name = greeting.node_name
    try:
        hello = _hello.decode(greeting.node_json)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise bad_request(f"cannot parse the Node object in Hello: {error}") from None
    labels = hello.metadata.labels
    status_json = msgspec.json.encode({**hello.status, conditionfields.REPORTED_AS: hello.condition_fields})
    provider_id = hello.spec.provider_id
    restricted = sorted(key for key in labels if key.startswith(NODE_RESTRICTION))
    if restricted:
        message = (
            f"an agent may not set the label {restricted[0]}: only administrators may set labels that begin with "
            f"{NODE_RESTRICTION}"
        )
        raise forbidden("nodes", name, message)
    if ignored := sorted(key for key in labels if not may_label(key)):
        log.warning(
            "ignoring labels that node %s may not set on itself: %s. Set them with `steer label node`",
            name,
            ", ".join(ignored),
        )
        labels = {key: value for key, value in labels.items() if key not in ignored}
    # The cache is enough to see that nothing has changed, which is true for most reconnecting nodes. If the cache is
    # stale, a write fails or the first heartbeat triggers another Hello.
    current = nodes.get("", name)
    annotations = {CACHE_TTL: "0", OBSERVED_ADDRESS: greeting.observed_address or None}
    has_tried_annotations = False
    for _ in range(ENSURE_ATTEMPTS):
        current = current or await or_none(client.get(NodeDocument, name))
        try:
            if current is None:
                present = {key: value for key, value in annotations.items() if value}
                metadata = {"name": name, "labels": labels, "annotations": present}
                conditionfields.store(metadata, hello.condition_fields)
                spec = msgspec.to_builtins(hello.spec)
                body = {
                    "apiVersion": "v1",
                    "kind": "Node",
                    "metadata": metadata,
                    "spec": spec,
                    "status": hello.status,
                }
                node = Node.from_dict(await client.create(body))
                log.info("registered node %s", name)
                return pod_cidrs(node), node.metadata.revision
            lacks_ipv6 = dual_stack and len(current.pod_cidrs) == 1  # any update of the Node allocates its IPv6 range
            if lacks_ipv6 or any(current.metadata.labels.get(key) != value for key, value in labels.items()):
                await client.patch(Node, name, {"metadata": {"uid": current.uid, "labels": labels}})
                current = None
                continue
            known = current.metadata.annotations
            annotations[CACHE_TTL] = known.get(CACHE_TTL, "0")
            if any(known.get(key) != value for key, value in annotations.items()) and not has_tried_annotations:
                has_tried_annotations = True  # only once, because a mutating webhook may remove them
                try:
                    await client.patch(Node, name, {"metadata": {"uid": current.uid, "annotations": annotations}})
                except ApiError as error:  # the node must be able to connect while the store is full
                    log.debug("cannot annotate node %s: %s", name, error)
                else:
                    current = None
                    continue
            if provider_id and not current.provider_id:
                await client.patch(Node, name, {"metadata": {"uid": current.uid}, "spec": {"providerID": provider_id}})
                current = None
                continue
            if provider_id not in ("", current.provider_id):
                log.warning(
                    "ignoring --provider-id %r of node %s: its provider ID is %r and cannot change. "
                    "Delete the Node and join it again",
                    provider_id,
                    name,
                    current.provider_id,
                )
            revision = current.metadata.revision
            silence = None
            if current.lost:
                stored = msgspec.json.decode(current.raw)
                rebooted = has_rebooted(stored["status"], hello.status)
                silence = returns.explain(Node.from_dict(stored), greeting, rebooted=rebooted)
            request = node_status_request(name, current, status_json, returns.clock.now(), silence=silence)
            if request is not None:
                (result,) = await client.batch([request])
                node = Node.from_dict(result.document)
                revision = node.metadata.revision
                if silence is not None:
                    returns.announce(node, silence)
        except ApiError as error:
            if error.reason not in ("AlreadyExists", "Conflict", "NotFound"):
                raise
            current = None
        else:
            return current.pod_cidrs, revision
    raise ApiError("ServiceUnavailable", f'node "{name}" is being modified concurrently: try again', retry_after=1)
