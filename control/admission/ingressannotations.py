"""Warns of unsupported annotations on an Ingress, and refuses snippets.

Only for Ingresses that this cluster's proxies serve: another controller may know more.
"""

from __future__ import annotations

import msgspec

from control.admission.chain import DELETE, Request, View
from control.ingress.annotations import PREFIX, SNIPPETS, settings_of, snippet_problem
from control.ingress.ingressclass import served
from control.ingress.views import Ingress
from steersman.errors import ApiError


def validate(request: Request, view: View) -> ApiError | None:
    if request.operation == DELETE or request.subresource or not request.concerns("ingresses", "networking.k8s.io"):
        return None
    ingress = request.subject
    annotations = ingress["metadata"].get("annotations") or {}
    if not any(name.startswith(PREFIX) for name in annotations):
        return None
    controllers = {one["metadata"]["name"]: one["spec"]["controller"] for one in view.objects("IngressClass", "")}
    if not served(ingress["spec"].get("ingressClassName"), annotations, controllers):
        return None
    for name in sorted(SNIPPETS):
        if PREFIX + name in annotations:
            return request.forbidden(snippet_problem(name))
    request.warnings += settings_of(msgspec.convert(ingress, Ingress)).problems
    return None
