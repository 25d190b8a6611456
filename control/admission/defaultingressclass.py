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
    classes = (one["metadata"] for one in view.objects("IngressClass", ""))
    defaults = [one for one in classes if one.get("annotations", {}).get(DEFAULT) == "true"]
    if defaults:
        newest = max(one.get("creationTimestamp", "") for one in defaults)
        ingress["spec"]["ingressClassName"] = min(
            one["name"] for one in defaults if one.get("creationTimestamp", "") == newest
        )
    return None
