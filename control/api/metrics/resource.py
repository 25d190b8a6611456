"""The metrics.k8s.io API: resource usage of nodes, pods and claims, from `control.autoscale.metrics_cache`.

Agents send to the leader alone, so a member that does not lead asks it, as the caller. A pod that was not measured yet
is not listed, and not found: zeros would look like an idle pod.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec

from control.api.context import ApiContext
from control.api.selection import Selection
from control.api.virtual import Virtual, selected
from control.autoscale.metrics_cache import ClaimUsage, MetricsCache, NodeUsage, PodUsage, Usage
from control.identity import Caller
from control.registry.kinds.metrics import CLAIM_METRICS, NODE_METRICS, POD_METRICS, cpu_text, memory_text
from control.registry.resources import Resource
from steersman.clock import rfc3339
from steersman.errors import not_found
from steersman.v1 import objects_pb2 as pb

PODS_PER_SLICE: Final = 500  # pods answered in a row, a few milliseconds; then others get their turn
TIMEOUT_S: Final = 5.0  # of asking the leader: it answers from memory

Document = dict[str, Any]
Documents = list[Document]
Ask = Callable[[pb.ListRequest, Caller], Awaitable[pb.ListResponse]]  # the leader, as a caller; raises ApiError


class _Metadata(msgspec.Struct, gc=False):
    """The fields needed from a pod's or node's document; decoding the rest would cost more."""

    name: str
    uid: str = ""
    namespace: str = ""
    labels: dict[str, str] = {}


class _Object(msgspec.Struct, gc=False):
    metadata: _Metadata


_object = msgspec.json.Decoder(_Object)


def _metadata(context: ApiContext, kind: str, namespace: str, name: str) -> _Metadata | None:
    """The metadata of an object in this member's store."""
    kv = context.store.peek(context.registry.find(kind=kind).key(namespace, name))
    return _object.decode(kv.value).metadata if kv is not None else None


class ResourceMetrics(Virtual):
    """One of these kinds. `ask` reaches the leader; it is used only while another member leads."""

    def __init__(self, context: ApiContext, resource: Resource, metrics_cache: MetricsCache, ask: Ask) -> None:
        self._context = context
        self._resource = resource
        self._metrics_cache = metrics_cache
        self._ask = ask

    async def get(self, namespace: str, name: str, caller: Caller) -> Document:
        """Read one. Raises ApiError NotFound."""
        if self._context.leadership.is_self:
            found = self._one(namespace, name)
            if found is not None:
                return self._with_history(found)
        else:
            for document in await self._list(namespace, caller, f"metadata.name={name}"):
                if document["metadata"]["name"] == name:
                    return document
        shown = f"{namespace}/{name}" if self._resource.namespaced else name
        raise not_found(f"{self._resource.kind.lower()}.{self._resource.group}", shown)  # as metrics-server words it

    async def list(self, namespace: str, caller: Caller, selector: Selection) -> Documents:
        """Read those that match: labels are the pods' and nodes' own."""
        if not self._context.leadership.is_self:
            return selected(await self._list(namespace, caller), self._resource, selector)
        documents: list[Document | None] = []
        if self._resource is NODE_METRICS:
            documents += [self._node(node) for node in self._metrics_cache.nodes()]
        elif self._resource is CLAIM_METRICS:
            documents += [self._claim(claim) for claim in self._metrics_cache.claims(namespace)]
        else:
            for index, pod in enumerate(self._metrics_cache.usage(namespace)):
                documents.append(self._pod(pod))
                if index % PODS_PER_SLICE == PODS_PER_SLICE - 1:
                    await asyncio.sleep(0)
        found = selected([document for document in documents if document is not None], self._resource, selector)
        return [self._with_history(document) for document in found] if selector.name else found

    def _with_history(self, document: Document) -> Document:
        """An object that was requested by name, with its usage over the last hour."""
        if self._resource is CLAIM_METRICS:
            return document
        metadata = document["metadata"]
        past = self._metrics_cache.history.of(metadata.get("namespace", ""), metadata["name"])
        history = [
            {
                "timestamp": rfc3339(dt.datetime.fromtimestamp(used.at, dt.UTC)),
                "usage": _usage(Usage(used.cpu_nano, used.memory_bytes)),
            }
            for used in past
        ]
        return {**document, "history": history}

    def _one(self, namespace: str, name: str) -> Document | None:
        if self._resource is NODE_METRICS:
            node = self._metrics_cache.node_usage(name)
            return self._node(node) if node is not None else None
        if self._resource is CLAIM_METRICS:
            claims = self._metrics_cache.claims(namespace)
            return next((self._claim(claim) for claim in claims if claim.name == name), None)
        pod = self._metrics_cache.pod_usage(namespace, name)
        return self._pod(pod) if pod is not None else None

    async def _list(self, namespace: str, caller: Caller, fields: str = "") -> Documents:
        resource = self._resource
        request = pb.ListRequest(
            type=pb.Type(api_version=resource.api_version, kind=resource.kind),
            namespace=namespace,
            field_selector=fields,
        )
        answer = await self._ask(request, caller)
        documents: Documents = msgspec.json.decode(answer.items)
        return documents

    def _node(self, node: NodeUsage) -> Document | None:
        held = _metadata(self._context, "Node", "", node.name)
        if held is None:
            return None
        return {**self._head(held, node.at), "window": _span(node.window), "usage": _usage(node.usage)}

    def _pod(self, pod: PodUsage) -> Document | None:
        held = _metadata(self._context, "Pod", pod.namespace, pod.name)
        if held is None or held.uid != pod.uid:
            return None
        containers = [{"name": name, "usage": _usage(usage)} for name, usage in sorted(pod.containers.items())]
        return {**self._head(held, pod.at), "window": _span(pod.window), "containers": containers}

    def _claim(self, claim: ClaimUsage) -> Document | None:
        held = _metadata(self._context, "PersistentVolumeClaim", claim.namespace, claim.name)
        if held is None:
            return None
        return {
            **self._head(held, claim.at),
            "capacityBytes": claim.capacity,
            "usedBytes": claim.used,
            "availableBytes": claim.available,
            "enforced": claim.enforced,
        }

    def _head(self, held: _Metadata, at: dt.datetime) -> Document:
        metadata: Document = {"name": held.name}
        if self._resource.namespaced:
            metadata["namespace"] = held.namespace
        metadata["creationTimestamp"] = rfc3339(at)
        if held.labels:
            metadata["labels"] = held.labels
        return {
            "kind": self._resource.kind,
            "apiVersion": self._resource.api_version,
            "metadata": metadata,
            "timestamp": rfc3339(at),
        }


def register(context: ApiContext, metrics_cache: MetricsCache, ask: Ask) -> None:
    """Serve all kinds."""
    for resource in (NODE_METRICS, POD_METRICS, CLAIM_METRICS):
        context.virtuals[resource.prefix] = ResourceMetrics(context, resource, metrics_cache, ask)


def pod_labels(context: ApiContext) -> Callable[[str, str], dict[str, str] | None]:
    """A pod's labels as this member has them, for the metrics cache."""

    def labels(namespace: str, name: str) -> dict[str, str] | None:
        held = _metadata(context, "Pod", namespace, name)
        return held.labels if held is not None else None

    return labels


def _span(window: dt.timedelta) -> str:
    return f"{window.total_seconds():.3f}".rstrip("0").rstrip(".") + "s"


def _usage(usage: Usage) -> Document:
    return {"cpu": cpu_text(usage.cpu_nano), "memory": memory_text(usage.memory_bytes)}
