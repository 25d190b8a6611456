"""During an upgrade, refuses a pod field that some agent is too old for, and would silently ignore.

Only a user's new use of the field is refused. Existing workloads can still be changed, and their pods are replaced.
"""

from __future__ import annotations

from control.admission.chain import CREATE, UPDATE, Request, View
from control.admission.podsecurity import TEMPLATES
from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.cluster import versions
from steersman_common.pods.agentfeatures import features_of


def validate(request: Request, view: View) -> ApiError | None:
    if request.operation not in (CREATE, UPDATE) or request.subresource:
        return None
    if request.subject["metadata"].get("ownerReferences"):
        return None
    spec = pod_spec(request, request.subject)
    for feature in features_of(spec):
        if feature in features_of(pod_spec(request, request.old or {})):
            continue
        for node in view.objects("Node", ""):
            name = node["metadata"]["name"]
            version = versions.of_agent(node.get("status", {}).get("nodeInfo", {}).get("kubeletVersion", ""))
            if version and version < versions.parse(feature.since) and spec.get("nodeName") in (None, "", name):
                return request.forbidden(
                    f"{feature.name} needs agents of version {feature.since} or newer, and node {name} would ignore "
                    "it: upgrade all nodes first, or remove the field"
                )
    return None


def pod_spec(request: Request, document: Document) -> Document:
    for key in (*TEMPLATES.get((request.resource.group, request.resource.plural), ()), "spec"):
        document = document.get(key) or {}
    return document
