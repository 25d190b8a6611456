"""Refuses a pod with two replicated claims, and warns about a workload or a claim that cannot work with that class.

Only the claims and classes that exist can be checked here, so the pod's node checks again.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman_common.volumes import builder, classes, failover
from steersman_control.admission.chain import CREATE, UPDATE, Request, View
from steersman_control.admission.podsecurity import pod_spec
from steersman_control.admission.storageclass import default_class


def validate_pod(request: Request, view: View) -> ApiError | None:
    """Check a new pod, or a user's change of a workload."""
    is_pod = request.concerns("pods")
    is_checked = request.operation == CREATE or (request.operation == UPDATE and not is_pod)
    if not is_checked or request.subresource or (request.caller.is_member and not is_pod):
        return None
    names = _replicated_claims(request, request.subject, view)
    if len(names) < 2:
        return None
    if is_pod:
        return request.forbidden(failover.two_claims_message(names))
    request.warnings.append(f"its pods will be refused: {failover.two_claims_message(names)}")
    return None


def validate_claim(request: Request, view: View) -> ApiError | None:
    """Warn about a new claim that its replicated class will give no volume, such as a block claim."""
    claim = request.subject
    if request.operation != CREATE or claim["spec"].get("volumeName"):
        return None
    storage_class = _replicated_class(classes.class_name(claim), view)
    if storage_class is not None and (problem := builder.class_problem(claim, storage_class)):
        request.warnings.append(f"the claim will get no volume: {problem}")
    return None


def _replicated_claims(request: Request, document: Document, view: View) -> list[str]:
    """Return the names of a pod's or a workload's replicated claims, or nothing if it has fewer than two claims."""
    templates = {}
    if request.concerns("statefulsets", "apps"):
        for template in document["spec"].get("volumeClaimTemplates") or ():
            templates[(template.get("metadata") or {}).get("name", "")] = template
    named = set()
    for volume in pod_spec(request, document).get("volumes") or ():
        if volume.get("name") in templates:  # a StatefulSet's template replaces it
            continue
        if source := volume.get("persistentVolumeClaim"):
            named.add(source.get("claimName", ""))
        elif template := (volume.get("ephemeral") or {}).get("volumeClaimTemplate"):
            templates[volume.get("name", "")] = template
    if len(named) + len(templates) < 2:
        return []
    found = [
        name for name in named if _is_replicated(view.find("PersistentVolumeClaim", request.namespace, name), view)
    ]
    return found + [name for name, template in templates.items() if _is_replicated(template, view, is_template=True)]


def _is_replicated(claim: Mapping[str, Any] | None, view: View, *, is_template: bool = False) -> bool:
    """A claim's volume decides, because its class may have been replaced since."""
    if claim is None:
        return False
    spec = claim.get("spec") or {}
    if spec.get("volumeName"):
        return failover.REPLICATED in annotations_of(view.find("PersistentVolume", "", spec["volumeName"]))
    name = classes.class_name(claim)
    if is_template and not name and spec.get("storageClassName") is None:
        name = default_class(view)
    return _replicated_class(name, view) is not None


def _replicated_class(name: str, view: View) -> Mapping[str, Any] | None:
    storage_class = view.find("StorageClass", "", name) if name else None
    return storage_class if storage_class is not None and failover.is_replicated_class(storage_class) else None
