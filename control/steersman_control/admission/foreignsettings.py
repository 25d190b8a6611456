"""Warns of settings that are meant for k3s, Traefik, MetalLB or another project that Steersman replaces.

If that project is installed in the cluster, its settings get no warnings. Installing MetalLB gets one if that costs
Services their addresses.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import msgspec

from steersman.errors import ApiError
from steersman.types.ingress import Ingress
from steersman_common import foreign
from steersman_common.components import evidence, services, switches
from steersman_common.components.ingressclass import Rule, class_controllers
from steersman_common.foreign.fields import Manifest, mapping, text
from steersman_common.foreign.findings import METALLB, TRAEFIK
from steersman_common.foreign.table import MARKERS
from steersman_common.foreign.values import LOCAL_PATH_CLASS, TRAEFIK_CLASS
from steersman_common.volumes.local import PROVISIONER
from steersman_common.wellknown import APP_NAME_LABEL
from steersman_control.admission.chain import DELETE, Request, View

CLASSES: Final = {"Ingress": ("IngressClass", TRAEFIK_CLASS), "Gateway": ("GatewayClass", TRAEFIK_CLASS)}
OWN_OBJECTS: Final = {"traefik": TRAEFIK, "metallb": METALLB}  # by the name label that their charts set
MAX_FINDINGS: Final = 20  # for each object
MAX_SERVICES: Final = 5  # that one warning names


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
        for finding in findings(request.subject, view):
            request.warnings.append(finding.message)
        if not request.resource.namespaced and request.old is None and evidence.shows_metallb(request.subject):
            request.warnings += _addresses_at_risk(view)
    return None


def _addresses_at_risk(view: View) -> list[str]:
    """Return a warning if the built-in load balancers serve Services that MetalLB will take over."""
    keys = [
        f"{service['metadata']['namespace']}/{service['metadata']['name']}"
        for service in view.objects("Service", "")
        if text(service, "spec.type") == "LoadBalancer"
        and not text(service, "spec.loadBalancerClass")
        and services.is_served(dict(service))
    ]
    if not keys:
        return []
    more = f" and {len(keys) - MAX_SERVICES} more" if len(keys) > MAX_SERVICES else ""
    warning = (
        "MetalLB removes every address that is not in one of its pools. Create an IPAddressPool and an L2Advertisement "
        f"as soon as it runs, or these Services will have no address: {', '.join(keys[:MAX_SERVICES])}{more}"
    )
    return [warning]


def cluster_settings(view: View) -> dict[str, str]:
    return mapping(view.find("Namespace", "", "kube-system"), "metadata.annotations")


def ingress_rule(view: View) -> Rule:
    return Rule.of(class_controllers(view.objects("IngressClass", "")), cluster_settings(view))


def _installed(document: Manifest, view: View) -> set[str]:
    """Return the projects that the cluster runs, and the one that this object helps to install."""
    markers = filter(None, (view.find(kind, "", name) for kind, name in MARKERS))
    projects = foreign.installed([*view.objects("IngressClass", ""), *markers])
    settings = cluster_settings(view)
    projects.update(switches.read(component, settings).installed for component in switches.COMPONENTS)
    if project := OWN_OBJECTS.get(mapping(document, "metadata.labels").get(APP_NAME_LABEL, "")):
        projects.add(project)
    return projects


def findings(document: Manifest, view: View) -> list[foreign.Finding]:
    """Return the settings of an object that do not work in this cluster, the most severe first."""
    if not foreign.review(document):
        return []
    if document["kind"] != "Ingress":
        installed = _installed(document, view)
    elif ingress_rule(view).serves(msgspec.convert(document, Ingress)):
        installed = set()
    else:
        return []
    kind, name = CLASSES.get(document["kind"], ("StorageClass", LOCAL_PATH_CLASS))
    problems = foreign.problems(document, installed)
    about_class = [finding for finding in problems if finding.key == name]
    with suppress(ApiError):  # the CRD of GatewayClass can be deleted
        if about_class and view.find(kind, "", name) is None:
            return about_class  # nothing serves the object, so its other settings do not matter yet
    return [finding for finding in problems if finding.key != name][:MAX_FINDINGS]
