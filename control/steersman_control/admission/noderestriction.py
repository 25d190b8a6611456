"""NodeRestriction admission: a node agent may modify only its own Node and the objects bound to it.

The node authorizer checks a request's resource, and this plug-in checks its content. An agent may:

- update its Node, except for the taints, the owners and the protected labels;
- update the status of its pods, delete and evict them, and request tokens for them (`nodetokens`);
- write mirror pods, its Lease, CSINode and ResourceSlices, and the capacity and conditions of claims;
- request its own certificates.

A compromised node therefore cannot attract sensitive pods, or read more than its pods may. Other writes, such as
events, are left to authorization. Source: Kubernetes' NodeRestriction (KEP-279), including the messages.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from steersman.errors import ApiError, not_found
from steersman_common.nodes.nodelabels import may_label, may_unlabel
from steersman_common.pods.references import pod_references
from steersman_common.wellknown import KUBELET_CLIENT_SIGNER, KUBELET_SERVING_SIGNER, MIRROR_POD, NODE_USER_PREFIX
from steersman_control.admission import certificates, nodetokens
from steersman_control.admission.chain import CREATE, DELETE, UPDATE, Request, View

LEASE_NAMESPACE: Final = "kube-node-lease"
NODE_SIGNERS: Final = (KUBELET_SERVING_SIGNER, KUBELET_CLIENT_SIGNER)
# The sources of volumes that refer to other objects than ConfigMaps, Secrets and claims, with Kubernetes' words for them.
_REFERRING_SOURCES: Final = {
    "csi": "csidrivers (via CSI volumes)",
    "glusterfs": "endpoints (via glusterFS volumes)",
    "serviceAccountToken": "service account tokens",
    "clusterTrustBundle": "clustertrustbundles",
    "podCertificate": "podcertificates",
}
# The fields of a pod's status that give its node access to ResourceClaims.
_RESOURCE_CLAIM_STATUS: Final = {
    "resourceClaimStatuses": "resource claim statues",
    "extendedResourceClaimStatus": "extended resource claim status",
    "nodeAllocatableResourceClaimStatuses": "node allocatable resource claim statuses",
}
_CLAIM_STATUS: Final = ("capacity", "conditions", "allocatedResources", "allocatedResourceStatuses")


def admit(request: Request, view: View) -> ApiError | None:
    if not request.user.startswith(NODE_USER_PREFIX):
        return None
    node = request.user.removeprefix(NODE_USER_PREFIX)
    refusal: str | ApiError | None
    match request.resource.plural, request.resource.group:
        case "pods", "":
            refusal = _pod(request, node, view)
        case "nodes", "":
            refusal = _node(request, node)
        case "persistentvolumeclaims", "":
            refusal = _claim(request, node)
        case "serviceaccounts", "":
            refusal = nodetokens.refusal(request, node, view)
        case "leases", "coordination.k8s.io":
            refusal = _lease(request, node)
        case "csinodes", "storage.k8s.io":
            refusal = (
                None if request.name == node else "can only access CSINode with the same name as the requesting node"
            )
        case "resourceslices", "resource.k8s.io":
            refusal = _resource_slice(request, node)
        case "certificatesigningrequests", certificates.GROUP:
            refusal = _certificate_request(request, node)
        case _:
            refusal = None
    if refusal is None or isinstance(refusal, ApiError):
        return refusal
    return request.forbidden(refusal)


# --- pods -----------------------------------------------------------------------------------------------------------


def _pod(request: Request, node: str, view: View) -> str | ApiError | None:
    bound_to = (request.old or {}).get("spec", {}).get("nodeName", "")
    match request.subresource, request.operation:
        case "", "CREATE":
            return _mirror_pod(request, node, view)
        case "", "DELETE":
            return None if bound_to == node else f'node "{node}" can only delete pods with spec.nodeName set to itself'
        case "", operation:
            return f'unexpected operation "{operation}", node "{node}" can only create and delete mirror pods'
        case "status", "UPDATE":
            if bound_to != node:
                own_pods = "pods with spec.nodeName set to itself"
                return f'node "{node}" can only update pod status for {own_pods}'
            if _labels(request.subject) != _labels(request.old or {}):
                return f'node "{node}" cannot update labels through pod status'
            if _finalizers(request.subject) != _finalizers(request.old or {}):
                return f'node "{node}" cannot update finalizers through pod status'
            return _claim_statuses(request, node)
        case "eviction", _:
            pod = view.find("Pod", request.namespace, request.name) or {}
            bound_to = pod.get("spec", {}).get("nodeName", "")
            return None if bound_to == node else f"node {node} can only evict pods with spec.nodeName set to itself"
    return f"unexpected pod subresource \"{request.subresource}\", only 'status' and 'eviction' are allowed"


def _claim_statuses(request: Request, node: str) -> str | None:
    new, old = request.subject.get("status", {}), (request.old or {}).get("status", {})
    for field, description in _RESOURCE_CLAIM_STATUS.items():
        if (new.get(field) or None) != (old.get(field) or None):
            return f'node "{node}" cannot update {description}'
    return None


def _mirror_pod(request: Request, node: str, view: View) -> str | ApiError | None:
    pod = request.subject
    metadata, spec = pod["metadata"], pod.get("spec", {})
    if MIRROR_POD not in metadata.get("annotations", {}):
        return f'pod does not have "{MIRROR_POD}" annotation, node "{node}" can only create mirror pods'
    if spec.get("nodeName", "") != node:
        return f'node "{node}" can only create pods with spec.nodeName set to itself'
    owners = metadata.get("ownerReferences", ())
    if len(owners) > 1:
        return f'node "{node}" can only create pods with a single owner reference set to itself'
    owner = owners[0] if owners else {}
    if (owner.get("apiVersion"), owner.get("kind"), owner.get("name")) != ("v1", "Node", node):
        return f'node "{node}" can only create pods with an owner reference set to itself'
    if not owner.get("controller"):
        return f'node "{node}" can only create pods with a controller owner reference set to itself'
    if owner.get("blockOwnerDeletion"):
        return f'node "{node}" must not set blockOwnerDeletion on an owner reference'
    stored_node = view.find("Node", "", node)
    if stored_node is None:
        return not_found("nodes", node)
    if owner.get("uid") != stored_node["metadata"].get("uid"):
        return f"node {node} UID mismatch: expected {owner.get('uid')} got {stored_node['metadata'].get('uid')}"
    if spec.get("serviceAccountName"):
        return f'node "{node}" can not create pods that reference a service account'
    referenced = next(iter(_referenced_resources(spec)), "")
    return f'node "{node}" can not create pods that reference {referenced}' if referenced else None


def _referenced_resources(spec: Mapping[str, Any]) -> Iterable[str]:
    yield from (reference.resource for reference in pod_references(spec, pod_name=""))
    if spec.get("resourceClaims"):
        yield "resourceclaims"
    for volume in spec.get("volumes", ()):
        projections = (volume.get("projected") or {}).get("sources") or ()
        for source in (volume, *projections):
            yield from (_REFERRING_SOURCES[field] for field in source if field in _REFERRING_SOURCES)


# --- other objects ---


def _node(request: Request, node: str) -> str | None:
    if request.name != node:
        return f'node "{node}" is not allowed to modify node "{request.name}"'
    if request.operation == DELETE:
        return f'node "{node}" is not allowed to delete itself'
    new, old = request.subject, request.old or {}
    source = new.get("spec", {}).get("configSource")
    if source is not None and source != old.get("spec", {}).get("configSource"):
        return f'node "{node}" is not allowed to update configSource to a new non-nil configSource'
    if request.operation == UPDATE and _taints(new) != _taints(old):
        return f'node "{node}" is not allowed to modify taints'
    # With a missing owner, the Node would be deleted, and its agent could register it without its taints and labels.
    if request.operation == UPDATE and _owners(new) != _owners(old):
        return f'node "{node}" is not allowed to modify ownerReferences'
    before, after = _labels(old), _labels(new)
    changed = {key for key in {*before, *after} if before.get(key) != after.get(key)}
    denied = ", ".join(sorted(key for key in changed if not (may_label(key) if key in after else may_unlabel(key))))
    if not denied:
        return None
    if request.operation == CREATE:
        return f'node "{node}" is not allowed to set the following labels: {denied}'
    return f"is not allowed to modify labels: {denied}"


def _claim(request: Request, node: str) -> str | None:
    if request.subresource != "status":
        return "may only update PVC status"
    if request.operation != UPDATE:
        return f'unexpected operation "{request.operation}"'
    if _without_claim_status(request.subject) != _without_claim_status(request.old or {}):
        return f'node "{node}" is not allowed to update fields other than status.capacity and status.conditions'
    return None


def _without_claim_status(claim: Mapping[str, Any]) -> dict[str, Any]:
    metadata = {
        key: value
        for key, value in claim.get("metadata", {}).items()
        if key not in ("resourceVersion", "managedFields")
    }
    status = {key: value for key, value in claim.get("status", {}).items() if key not in _CLAIM_STATUS}
    return {**claim, "metadata": metadata, "status": status}


def _resource_slice(request: Request, node: str) -> str | None:
    if request.operation == UPDATE or request.subject.get("spec", {}).get("nodeName") == node:
        return None  # an update is authorized by the stored slice, whose node cannot change
    return f"can only {request.operation.lower()} ResourceSlice with the same NodeName as the requesting node"


def _certificate_request(request: Request, node: str) -> str | None:
    spec = request.subject.get("spec", {})
    if request.operation != CREATE or spec.get("signerName") not in NODE_SIGNERS:
        return None
    subject = certificates.subject_of(spec.get("request", ""))
    if subject is None:
        return "unable to parse csr"
    if subject.common_names != (NODE_USER_PREFIX + node,):
        return f"can only create a node CSR with CN={NODE_USER_PREFIX}{node}"
    return None


def _lease(request: Request, node: str) -> str | None:
    if request.namespace != LEASE_NAMESPACE:
        return f'can only access leases in the "{LEASE_NAMESPACE}" system namespace'
    if request.name != node:
        return "can only access node lease with the same name as the requesting node"
    return None


def _taints(document: Mapping[str, Any]) -> Any:
    return document.get("spec", {}).get("taints", [])


def _owners(document: Mapping[str, Any]) -> Any:
    return document.get("metadata", {}).get("ownerReferences") or []


def _labels(document: Mapping[str, Any]) -> dict[str, str]:
    return document.get("metadata", {}).get("labels") or {}


def _finalizers(document: Mapping[str, Any]) -> Any:
    return document.get("metadata", {}).get("finalizers") or []
