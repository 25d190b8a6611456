"""DefaultIngressClass admission: an Ingress without a class gets the newest class that is marked as the default."""

from __future__ import annotations

from typing import Final

from control.admission.chain import CREATE, Request, View, newest_name
from steersman.errors import ApiError
from steersman_common.wellknown import CLASS_ANNOTATION

DEFAULT: Final = "ingressclass.kubernetes.io/is-default-class"


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation != CREATE or request.subresource or not request.concerns("ingresses", "networking.k8s.io"):
        return None
    ingress = request.subject
    if ingress["spec"].get("ingressClassName") or CLASS_ANNOTATION in ingress["metadata"].get("annotations", {}):
        return None
    classes = view.objects("IngressClass", "")
    if name := newest_name(item for item in classes if item["metadata"].get("annotations", {}).get(DEFAULT) == "true"):
        ingress["spec"]["ingressClassName"] = name
    return None
