"""Warns of the annotations for holding requests where they have no effect. `ingressannotations` covers Ingresses."""

from __future__ import annotations

from typing import Final

from steersman.errors import ApiError
from steersman_control.admission.chain import DELETE, Request, View
from steersman_control.ingress import holding
from steersman_control.ingress.gateway.definitions import GROUP

# The routes, and the objects around them on which people also try the annotations.
RESOURCES: Final = frozenset(
    (
        *(
            (plural, GROUP)
            for plural in ("gateways", "grpcroutes", "httproutes", "tcproutes", "tlsroutes", "udproutes")
        ),
        *((plural, "apps") for plural in ("daemonsets", "deployments", "statefulsets")),
        ("horizontalpodautoscalers", "autoscaling"),
        ("namespaces", ""),
        ("services", ""),
    )
)


def validate(request: Request, _view: View) -> ApiError | None:
    annotations = request.subject["metadata"].get("annotations")
    if request.operation == DELETE or request.subresource or not annotations:
        return None
    request.warnings += holding.problems_of(request.resource.kind, annotations, holding.parent_kinds(request.subject))
    return None
