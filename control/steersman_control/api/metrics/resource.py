"""The metrics.k8s.io API: resource usage of nodes, pods and claims, from `steersman_control.autoscale.metrics_cache`.

Agents report usage only to the leader, so other members query it on the caller's behalf. A pod that was not measured
yet is not listed, and not found: zeros would look like an idle pod.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import sys
from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec

from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import not_found
from steersman.types import KubeObject, ObjectMeta, OwnerReference
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.context import ApiContext
from steersman_control.api.metrics import graphs
from steersman_control.api.selection import Selection
from steersman_control.api.virtual import Virtual, selected
from steersman_control.autoscale.metrics_cache import ClaimUsage, MetricsCache, NodeUsage, PodUsage, Usage
from steersman_control.autoscale.usage_history import Owners
from steersman_control.ca.identity import Caller
from steersman_control.registry.kinds.metrics import CLAIM_METRICS, NODE_METRICS, POD_METRICS, cpu_text, memory_text
from steersman_control.registry.resources import Resource

PODS_PER_SLICE: Final = 500  # pods processed before yielding to the event loop: a few milliseconds
MAX_OWNERS, UID_LENGTH = 4, 36  # bound what the history keeps about a pod
TIMEOUT_S: Final = 5.0  # for querying the leader, which answers from memory

Documents = list[Document]
Ask = Callable[[pb.GetRequest | pb.ListRequest, Caller], Awaitable[Any]]  # reads on the leader; raises ApiError


def _metadata(context: ApiContext, kind: str, namespace: str, name: str) -> ObjectMeta | None:
    """Return the metadata of an object in this member's store."""
    kv = context.store.peek(context.registry.find(kind=kind).key(namespace, name))
    return KubeObject.decode(kv.value).metadata if kv is not None else None


class ResourceMetrics(Virtual):
    """Serves the metrics of nodes, pods or claims. `ask` reaches the leader; it is used only while another member leads."""

    def __init__(self, context: ApiContext, resource: Resource, metrics_cache: MetricsCache, ask: Ask) -> None:
        self._context = context
        self._resource = resource
        self._metrics_cache = metrics_cache
        self._ask = ask
        self._type = pb.Type(api_version=resource.api_version, kind=resource.kind)

    async def get(self, namespace: str, name: str, caller: Caller) -> Document:
        """Return one object's metrics. Raises ApiError NotFound."""
        if not self._context.leadership.is_self:
            response = await self._ask(pb.GetRequest(type=self._type, namespace=namespace, name=name), caller)
            return msgspec.json.decode(response.object.json, type=Document)
        if graph := await self._graph(namespace, name):
            return graph
        if measured := self._find(namespace, name):
            return self._with_history(measured)
        qualified_name = f"{namespace}/{name}" if self._resource.namespaced else name
        raise not_found(
            f"{self._resource.kind.lower()}.{self._resource.group}", qualified_name
        )  # as metrics-server words it

    async def list(self, namespace: str, caller: Caller, selector: Selection) -> Documents:
        """List the matching metrics. Label selectors apply to the measured objects' labels."""
        if not self._context.leadership.is_self:
            request = pb.ListRequest(
                type=self._type,
                namespace=namespace,
                label_selector=selector.label_text,
                field_selector=selector.field_text,
            )
            return msgspec.json.decode((await self._ask(request, caller)).items, type=Documents)
        if graph := await self._graph(namespace, selector.name):
            return [graph]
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
        matching = selected([document for document in documents if document is not None], self._resource, selector)
        return [self._with_history(document) for document in matching] if selector.name else matching

    async def _graph(self, namespace: str, name: str) -> Document | None:
        if self._resource is not POD_METRICS or not namespace or not name.startswith(graphs.NAME_PREFIX):
            return None
        records = self._metrics_cache.history.pods_of(namespace, name.removeprefix(graphs.NAME_PREFIX))
        head = self._head(ObjectMeta(name=name, namespace=namespace), self._context.clock.now())
        return {**head, "window": "0s", "containers": [], **await graphs.combine(records)}

    def _with_history(self, document: Document) -> Document:
        """Return an object that was requested by name, with its usage over the last hour."""
        if self._resource is CLAIM_METRICS:
            return document
        namespace, name = document["metadata"].get("namespace", ""), document["metadata"]["name"]
        pod = _metadata(self._context, "Pod", namespace, name) if namespace else None
        samples = self._metrics_cache.history.totals((namespace, pod.uid if pod else name))
        history = [
            {
                "timestamp": rfc3339(dt.datetime.fromtimestamp(sample.at, dt.UTC)),
                "usage": _usage(Usage(sample.cpu_nano, sample.memory_bytes)),
            }
            for sample in samples
        ]
        return {**document, "history": history}

    def _find(self, namespace: str, name: str) -> Document | None:
        if self._resource is NODE_METRICS:
            node = self._metrics_cache.node_usage(name)
            return self._node(node) if node is not None else None
        if self._resource is CLAIM_METRICS:
            claims = self._metrics_cache.claims(namespace)
            return next((self._claim(claim) for claim in claims if claim.name == name), None)
        pod = self._metrics_cache.pod_usage(namespace, name)
        return self._pod(pod) if pod is not None else None

    def _node(self, node: NodeUsage) -> Document | None:
        object_meta = _metadata(self._context, "Node", "", node.name)
        if object_meta is None:
            return None
        return {**self._head(object_meta, node.at), "window": _duration_text(node.window), "usage": _usage(node.usage)}

    def _pod(self, pod: PodUsage) -> Document | None:
        object_meta = _metadata(self._context, "Pod", pod.namespace, pod.name)
        if object_meta is None or object_meta.uid != pod.uid:
            return None
        containers = [{"name": name, "usage": _usage(usage)} for name, usage in sorted(pod.containers.items())]
        return {**self._head(object_meta, pod.at), "window": _duration_text(pod.window), "containers": containers}

    def _claim(self, claim: ClaimUsage) -> Document | None:
        object_meta = _metadata(self._context, "PersistentVolumeClaim", claim.namespace, claim.name)
        if object_meta is None:
            return None
        return {
            **self._head(object_meta, claim.at),
            "capacityBytes": claim.capacity,
            "usedBytes": claim.used,
            "availableBytes": claim.available,
            "enforced": claim.enforced,
        }

    def _head(self, object_meta: ObjectMeta, at: dt.datetime) -> Document:
        metadata: Document = {"name": object_meta.name}
        if self._resource.namespaced:
            metadata["namespace"] = object_meta.namespace
        metadata["creationTimestamp"] = rfc3339(at)
        if object_meta.labels:
            metadata["labels"] = object_meta.labels
        return {
            "kind": self._resource.kind,
            "apiVersion": self._resource.api_version,
            "metadata": metadata,
            "timestamp": rfc3339(at),
        }


def register(context: ApiContext, metrics_cache: MetricsCache, ask: Ask) -> None:
    """Register the metrics kinds as virtual resources."""
    for resource in (NODE_METRICS, POD_METRICS, CLAIM_METRICS):
        context.virtuals[resource.prefix] = ResourceMetrics(context, resource, metrics_cache, ask)


def pod_labels(context: ApiContext) -> Callable[[str, str], dict[str, str] | None]:
    """Return a function that looks up a pod's labels in the local store, for the metrics cache."""

    def labels(namespace: str, name: str) -> dict[str, str] | None:
        object_meta = _metadata(context, "Pod", namespace, name)
        return object_meta.labels if object_meta is not None else None

    return labels


def pod_owners(context: ApiContext) -> Owners:
    """Return a function that looks up the UIDs of a pod's owners, including its Deployment or CronJob."""

    def owners_of(kind: str, namespace: str, name: str) -> tuple[OwnerReference, ...]:
        object_meta = _metadata(context, kind, namespace, name)
        return object_meta.owner_references[:MAX_OWNERS] if object_meta is not None else ()

    def uids(namespace: str, name: str) -> tuple[str, ...]:
        owners = direct = owners_of("Pod", namespace, name)
        for owner in direct:
            if owner.kind in ("ReplicaSet", "Job"):
                owners += owners_of(owner.kind, namespace, owner.name)
        return tuple(sys.intern(owner.uid[:UID_LENGTH]) for owner in owners)

    return uids


def _duration_text(window: dt.timedelta) -> str:
    return f"{window.total_seconds():.3f}".rstrip("0").rstrip(".") + "s"


def _usage(usage: Usage) -> Document:
    return {"cpu": cpu_text(usage.cpu_nano), "memory": memory_text(usage.memory_bytes)}
