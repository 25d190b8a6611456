"""The service account tokens that a node may request: those that a pod on the node needs.

A token must be bound to such a pod. Its audience must be named by the pod's projected volumes, or by the CSIDriver of one
of its volumes. A role can allow more audiences. The rule applies to the API (`noderestriction`) and to agents' sessions.

Source: Kubernetes' NodeRestriction, with ServiceAccountNodeAudienceRestriction (KEP-4412).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from steersman.errors import ApiError, not_found
from steersman_common.pods.references import pod_references
from steersman_control.admission.chain import CREATE, Request, View

AUDIENCE_VERB: Final = "request-serviceaccounts-token-audience"  # its resource is the audience


def refusal(request: Request, node: str, view: View) -> str | ApiError | None:
    """Return why the node may not have the token. `request.document` is the TokenRequest."""
    if request.operation != CREATE or request.subresource != "token":
        return None
    spec = request.subject.get("spec")
    bound = spec.get("boundObjectRef") if isinstance(spec, dict) else None
    if not isinstance(bound, dict):
        bound = {}
    name, uid = str(bound.get("name") or ""), bound.get("uid", "")
    if (bound.get("apiVersion"), bound.get("kind")) != ("v1", "Pod") or not name:
        return "node requested token not bound to a pod"
    if not uid:
        return "node requested token with a pod binding without a uid"
    pod = view.find("Pod", request.namespace, name)
    if pod is None:
        return not_found("pods", name)
    if uid != pod["metadata"].get("uid"):
        return (
            f"the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been "
            "deleted and then recreated"
        )
    if pod.get("spec", {}).get("nodeName") != node:
        return "node requested token bound to a pod scheduled on a different node"
    return _audience_refusal(request, pod, view)


def _audience_refusal(request: Request, pod: Mapping[str, Any], view: View) -> str | None:
    requested = request.subject["spec"].get("audiences") or [""]  # "" stands for the API server
    if not isinstance(requested, list) or len(requested) > 1:
        return "node may only request 0 or 1 audiences"
    audience = str(requested[0])
    if audience in _audiences(pod, view):
        return None
    if view.is_allowed(request.caller, AUDIENCE_VERB, audience, request.namespace, request.name):
        return None
    return f'{request.user} is not authorized to request tokens for audience "{audience}"'


def _audiences(pod: Mapping[str, Any], view: View) -> Iterator[str]:
    for volume in pod["spec"].get("volumes") or ():
        for source in (volume.get("projected") or {}).get("sources") or ():
            if source.get("serviceAccountToken") is not None:
                yield source["serviceAccountToken"].get("audience", "")
    for name in _drivers(pod, view):
        for token_request in _spec_of(view, "CSIDriver", "", name).get("tokenRequests") or ():
            yield token_request.get("audience", "")


def _drivers(pod: Mapping[str, Any], view: View) -> Iterator[str]:
    """Yield the names of the CSI drivers of a pod's inline volumes and claims."""
    for volume in pod["spec"].get("volumes") or ():
        if volume.get("csi"):
            yield volume["csi"]["driver"]
    for reference in pod_references(pod["spec"], pod["metadata"]["name"]):
        if reference.kind == "PersistentVolumeClaim":
            claim = _spec_of(view, reference.kind, pod["metadata"]["namespace"], reference.name)
            if source := _spec_of(view, "PersistentVolume", "", claim.get("volumeName", "")).get("csi"):
                yield source["driver"]


def _spec_of(view: View, kind: str, namespace: str, name: str) -> Mapping[str, Any]:
    stored = view.find(kind, namespace, name) if name else None
    return stored.get("spec", {}) if stored is not None else {}
