"""Warns of settings that are meant for k3s, Traefik, MetalLB or another project that Steersman replaces.

If that project is installed in the cluster, its settings get no warnings.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from control.admission.chain import DELETE, Request, View
from control.ingress.ingressclass import class_controllers, served
from steersman.errors import ApiError
from steersman_common import foreign
from steersman_common.foreign.fields import Manifest, mapping, text
from steersman_common.foreign.table import MARKERS
from steersman_common.foreign.values import LOCAL_PATH_CLASS, TRAEFIK_CLASS
from steersman_common.volumes.local import PROVISIONER

CLASSES: Final = {"Ingress": ("IngressClass", TRAEFIK_CLASS), "Gateway": ("GatewayClass", TRAEFIK_CLASS)}
MAX_FINDINGS: Final = 20  # for each object


def admit(request: Request, _view: View) -> ApiError | None:
    """Explain how to replace the built-in class local-path, before validation calls its provisioner immutable."""
    provisioners = text(request.old, "provisioner"), text(request.subject, "provisioner")
    if request.name != LOCAL_PATH_CLASS or provisioners[0] != PROVISIONER or provisioners[1] == PROVISIONER:
        return None
    return request.forbidden(
        "this class is built in, and needs no other provisioner. To replace it, run `steer delete storageclass "
        f"{LOCAL_PATH_CLASS}`, and apply yours right away. Existing volumes keep working"
    )


def validate(request: Request, view: View) -> ApiError | None:
    if request.operation != DELETE and not request.subresource and not request.caller.is_member:
        request.warnings += [finding.message for finding in findings(request.subject, view)]
    return None


def is_enabled(view: View) -> bool:
    return foreign.is_enabled(mapping(view.find("Namespace", "", "kube-system"), "metadata.annotations"))


def findings(document: Manifest, view: View) -> list[foreign.Finding]:
    """Return the settings of an object that do not work in this cluster, the most severe first."""
    if not foreign.review(document):
        return []
    classes = view.objects("IngressClass", "")
    controllers = class_controllers(classes)
    if document["kind"] != "Ingress":
        installed = foreign.installed([*classes, *filter(None, (view.find(kind, "", name) for kind, name in MARKERS))])
    elif served(
        text(document, "spec.ingressClassName"), mapping(document, "metadata.annotations"), controllers, k3s=True
    ):
        installed = set()
    else:
        return []
    kind, name = CLASSES.get(document["kind"], ("StorageClass", LOCAL_PATH_CLASS))
    problems = foreign.problems(document, installed, enabled=is_enabled(view))
    about_class = [finding for finding in problems if finding.key == name]
    with suppress(ApiError):  # the CRD of GatewayClass can be deleted
        if about_class and view.find(kind, "", name) is None:
            return about_class  # nothing serves the object, so its other settings do not matter yet
    return [finding for finding in problems if finding.key != name][:MAX_FINDINGS]
