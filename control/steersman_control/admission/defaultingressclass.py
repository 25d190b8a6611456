"""DefaultIngressClass admission: an Ingress without a class gets the newest class that is marked as the default.

A class of the built-in proxies is no default while they are switched off (`steersman_common.components.switches`).
"""

from __future__ import annotations

from steersman.errors import ApiError
from steersman_common.components import evidence, switches
from steersman_common.components.ingressclass import DEFAULT
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER
from steersman_common.wellknown import CLASS_ANNOTATION
from steersman_control.admission.chain import CREATE, Request, View, newest_name
from steersman_control.admission.foreignsettings import cluster_settings


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation != CREATE or request.subresource or not request.concerns("ingresses", "networking.k8s.io"):
        return None
    ingress = request.subject
    if ingress["spec"].get("ingressClassName") or CLASS_ANNOTATION in ingress["metadata"].get("annotations", {}):
        return None
    classes = view.objects("IngressClass", "")
    defaults = [item for item in classes if item["metadata"].get("annotations", {}).get(DEFAULT) == "true"]
    if defaults and _is_switched_off(view):
        defaults = [item for item in defaults if item["spec"].get("controller") != BUILT_IN_CONTROLLER]
    if name := newest_name(defaults):
        ingress["spec"]["ingressClassName"] = name
    return None


def _is_switched_off(view: View) -> bool:
    switch = switches.read(switches.INGRESS, cluster_settings(view))
    if switch.choice or switch.detection is not None:
        return not switch.takes_new_objects
    # One `apply` can create Traefik and an Ingress faster than the leader records Traefik.
    return switches.INGRESS in evidence.find([*view.objects("IngressClass", ""), *view.objects("ClusterRole", "")])
