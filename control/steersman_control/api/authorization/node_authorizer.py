"""The node authorizer: what an agent's certificate (`system:node:NAME` in `system:nodes`) may do over the API.

Steersman's own agent needs none of this: its session delivers the objects that it needs. Other software that runs with
a node's certificate gets the access that Kubernetes gives kubelets.

It can access its own Node, Lease, CSINode, pods, VolumeAttachments and ResourceSlices. It can access Secrets, ConfigMaps,
claims, service accounts and their tokens only if a pod on the node references them. The fixed rules of `system:node`
apply to all other resources. Admission (`steersman_control.admission.noderestriction`) then checks its writes.

The objects that a node's pods refer to are looked up on demand: the store's index knows the pods of a node, and their
references are decoded once per revision of a pod. A cluster whose agents never ask pays nothing.

Source: KEP-279 (limit node access), plugin/pkg/auth/authorizer/node.

Unlike in Kubernetes, no role lets a node delete its own Node. It could register again without its taints and labels.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from steersman_common.images import namespaces
from steersman_common.pods.references import driver_secrets, pod_references
from steersman_common.wellknown import MIRROR_POD
from steersman_control.api.authorization.access import Access
from steersman_control.api.authorization.default_roles import NODE_RULES
from steersman_control.api.authorization.rules import allows
from steersman_control.store.interface import Store

PODS: Final = "/core/pods/"
CLAIMS, VOLUMES = "/core/persistentvolumeclaims/", "/core/persistentvolumes/"
ATTACHMENTS: Final = "/storage.k8s.io/volumeattachments/"
SLICES: Final = "/resource.k8s.io/resourceslices/"
IMAGES: Final = "/v2/"
LEASE_NAMESPACE: Final = "kube-node-lease"
READ: Final = ("get", "list", "watch")
OWN_OBJECT_VERBS: Final = ("get", "create", "update", "patch", "delete")
# Above this many pods the reference cache is cleared, and references are decoded again on demand.
POD_CACHE_SIZE: Final = 20_000

Reference = tuple[str, str]  # resource and name, in the pod's namespace


class NodeAuthorizer:
    """Authorizes agents."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._reference_cache: dict[str, tuple[int, frozenset[Reference]]] = {}  # by a pod's key: revision, references

    def refusal(self, node: str, access: Access) -> str | None:
        """Return None if allowed, otherwise the reason, which may be ""."""
        if access.path.startswith(IMAGES) and access.verb == "get":
            return None  # a node pulls its pods' images from the cluster's registry
        if not access.path:
            match access.resource, access.group:
                case "secrets" | "configmaps", "":
                    return self._read(node, access)
                case "persistentvolumeclaims", "":
                    return self._claim(node, access)
                case ("persistentvolumes", "") | ("volumeattachments", "storage.k8s.io"):
                    return self._authorize_get(node, access)
                case "resourceclaims", "resource.k8s.io":
                    return self._authorize_get(node, access)
                case "resourceslices", "resource.k8s.io":
                    return self._resource_slice(node, access)
                case "podcertificaterequests", "certificates.k8s.io":
                    return ""  # the kind is not served
                case "serviceaccounts", "":
                    return self._account(node, access)
                case "leases", "coordination.k8s.io":
                    return _lease(node, access)
                case "csinodes", "storage.k8s.io":
                    return _csi_node(node, access)
                case namespaces.RESOURCE, namespaces.GROUP:
                    return self._images(node, access)
                case "nodes", "":
                    return _node(node, access)
                case "pods", "":
                    return self._pod(node, access)
        return None if any(allows(rule, access) for rule in NODE_RULES) else ""

    def _read(self, node: str, access: Access) -> str | None:
        if access.verb not in READ:
            return "can only read resources of this type"
        if access.subresource:
            return "cannot read subresource"
        if not access.namespace:
            return "can only read namespaced object of this type"
        return self._authorize_related(node, access)

    def _authorize_get(self, node: str, access: Access) -> str | None:
        if access.verb != "get":
            return "can only get individual resources of this type"
        if access.subresource:
            return "cannot get subresource"
        return self._authorize_related(node, access)

    def _images(self, node: str, access: Access) -> str | None:
        if access.verb != "get":
            return "can only pull images"
        prefix = f"{PODS}{access.namespace}/"
        has_pod = any(key.startswith(prefix) for key in self._pods_of(node))
        return None if has_pod else f"node '{node}' has no pod in this namespace"

    def _claim(self, node: str, access: Access) -> str | None:
        if access.subresource != "status":
            return self._authorize_get(node, access)
        return (
            self._authorize_related(node, access)
            if access.verb in ("update", "patch")
            else "can only get/update/patch this type"
        )

    def _account(self, node: str, access: Access) -> str | None:
        if access.verb == "get" and not access.subresource:
            return self._authorize_related(node, access)
        if access.verb != "create" or not access.name:
            return "can only create tokens for individual service accounts"
        if access.subresource != "token":
            return "can only create token subresource of serviceaccount"
        return self._authorize_related(node, access)

    def _pod(self, node: str, access: Access) -> str | None:
        match access.subresource, access.verb:
            case "", "get":
                return self._authorize_get(node, access)
            case "", "list" | "watch":
                if ("spec.nodeName", node) in access.fields:
                    return None
                if access.name:
                    return self._authorize_related(node, access)
                return "can only list/watch pods with spec.nodeName field selector"
            case ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create"):
                return None  # admission checks that the pod is on this node
        return ""

    def _resource_slice(self, node: str, access: Access) -> str | None:
        if access.subresource:
            return "cannot authorize ResourceSlice subresources"
        match access.verb:
            case "create":
                return None  # admission checks the slice's node
            case "get" | "update" | "patch" | "delete":
                return self._authorize_related(node, access)
            case "list" | "watch" | "deletecollection" if ("spec.nodeName", node) in access.fields:
                return None
        return "can only list/watch/deletecollection resourceslices with nodeName field selector"

    # --- objects related to a node ---

    def _authorize_related(self, node: str, access: Access) -> str | None:
        if not access.name:
            return "No Object name found"
        if self._is_related(node, access):
            return None
        return f"no relationship found between node '{node}' and this object"

    def _is_related(self, node: str, access: Access) -> bool:
        match access.resource:
            case "pods":
                return f"{PODS}{access.namespace}/{access.name}" in self._pods_of(node)
            case "persistentvolumes":
                return _claim_of(self._spec(VOLUMES + access.name)) in self._claims(node)
            case "volumeattachments":
                return self._spec(ATTACHMENTS + access.name).get("nodeName") == node
            case "resourceslices":
                return self._spec(SLICES + access.name).get("nodeName") == node
        reference = (access.resource, access.name)
        prefix = f"{PODS}{access.namespace}/"
        if any(reference in self._references(key) for key in self._pods_of(node) if key.startswith(prefix)):
            return True
        return access.resource == "secrets" and self._is_volume_secret(node, access.namespace, access.name)

    def _pods_of(self, node: str) -> list[str]:
        index = getattr(self._store, "index", None)
        return list(index.lookup(PODS, "node", node)) if index is not None else []

    def _references(self, key: str) -> frozenset[Reference]:
        kv = self._store.peek(key)
        if kv is None:
            self._reference_cache.pop(key, None)
            return frozenset()
        cached = self._reference_cache.get(key)
        if cached is None or cached[0] != kv.mod_revision:
            if len(self._reference_cache) >= POD_CACHE_SIZE:
                self._reference_cache.clear()
            cached = self._reference_cache[key] = kv.mod_revision, frozenset(references(msgspec.json.decode(kv.value)))
        return cached[1]

    def _claims(self, node: str) -> Iterator[tuple[str, str]]:
        for key in self._pods_of(node):
            namespace = key[len(PODS) :].partition("/")[0]
            for resource, name in self._references(key):
                if resource == "persistentvolumeclaims":
                    yield namespace, name

    def _spec(self, key: str) -> Mapping[str, Any]:
        kv = self._store.peek(key)
        return msgspec.json.decode(kv.value).get("spec", {}) if kv is not None else {}

    def _is_volume_secret(self, node: str, namespace: str, name: str) -> bool:
        """Return whether the Secret is needed to mount a volume that one of the node's pods claims."""
        for claim_namespace, claim in self._claims(node):
            volume = self._spec(f"{CLAIMS}{claim_namespace}/{claim}").get("volumeName", "")
            spec = self._spec(VOLUMES + volume)
            if _claim_of(spec) != (claim_namespace, claim):
                continue  # a user can write any volume's name into a claim
            for source in spec.values():
                secrets = driver_secrets(source) if isinstance(source, dict) else ()
                if any((scope or claim_namespace, secret) == (namespace, name) for scope, secret in secrets):
                    return True
        return False


def _claim_of(volume_spec: Mapping[str, Any]) -> tuple[str, str]:
    claim = volume_spec.get("claimRef") or {}
    return claim.get("namespace", ""), claim.get("name", "")


def references(pod: Mapping[str, Any]) -> Iterator[Reference]:
    """Yield the objects in its own namespace that a pod refers to.

    A mirror pod yields nothing. Otherwise an agent could create a mirror pod to gain access to any object.
    """
    metadata, spec = pod.get("metadata", {}), pod.get("spec", {})
    if MIRROR_POD in metadata.get("annotations", {}):
        return
    for reference in pod_references(spec, metadata.get("name", "")):
        yield reference.resource, reference.name
    status = pod.get("status", {})
    generated = (*(status.get("resourceClaimStatuses") or ()), status.get("extendedResourceClaimStatus") or {})
    for claim in (*(spec.get("resourceClaims") or ()), *generated):
        if claim.get("resourceClaimName"):
            yield "resourceclaims", claim["resourceClaimName"]


# --- objects named after the node ---


def _lease(node: str, access: Access) -> str | None:
    if access.verb not in OWN_OBJECT_VERBS:
        return "can only get, create, update, patch, or delete a node lease"
    if access.namespace != LEASE_NAMESPACE:
        return f'can only access leases in the "{LEASE_NAMESPACE}" system namespace'
    if access.verb != "create" and access.name != node:
        return "can only access node lease with the same name as the requesting node"
    return None


def _csi_node(node: str, access: Access) -> str | None:
    if access.verb not in OWN_OBJECT_VERBS:
        return "can only get, create, update, patch, or delete a CSINode"
    if access.subresource:
        return "cannot authorize CSINode subresources"
    if access.verb != "create" and access.name != node:
        return "can only access CSINode with the same name as the requesting node"
    return None


def _node(node: str, access: Access) -> str | None:
    match access.subresource, access.verb:
        case ("", "create" | "update" | "patch") | ("status", "update" | "patch"):
            return None  # admission checks that it is the agent's own Node
        case "", "get" | "list" | "watch":
            if access.name == node:
                return None
            if not access.name:
                return f"node '{node}' cannot read all nodes, only its own Node object"
            return f"node '{node}' cannot read '{access.name}', only its own Node object"
    return ""
