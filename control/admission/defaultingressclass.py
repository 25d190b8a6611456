"""DefaultIngressClass admission: an Ingress without a class gets the newest class that is marked as the default."""

from __future__ import annotations

from typing import Final

from control.admission.chain import CREATE, Request, View
from control.registry.kinds.networking import CLASS_ANNOTATION
from steersman.errors import ApiError

DEFAULT: Final = "ingressclass.kubernetes.io/is-default-class"


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation != CREATE or request.subresource or not request.concerns("ingresses", "networking.k8s.io"):
        return None
    ingress = request.subject
    if ingress["spec"].get("ingressClassName") or CLASS_ANNOTATION in ingress["metadata"].get("annotations", {}):
        return None
    classes = (ingress_class["metadata"] for ingress_class in view.objects("IngressClass", ""))
    defaults = [metadata for metadata in classes if metadata.get("annotations", {}).get(DEFAULT) == "true"]
    if defaults:
        newest = max(metadata.get("creationTimestamp", "") for metadata in defaults)
        ingress["spec"]["ingressClassName"] = min(
            metadata["name"] for metadata in defaults if metadata.get("creationTimestamp", "") == newest
        )
    return None
