"""Recognizes Traefik, MetalLB and kube-vip's Service mode in a cluster's objects.

Each kind of evidence includes an object that only a cluster administrator can create. CRDs alone are none, because they
stay after a removal, and arrive with a migration.

    Traefik    its IngressClass, its ClusterRole, or its CRDs together with a workload that runs its image
    MetalLB    its webhook configuration, or the ClusterRole of its controller or speaker
    kube-vip   a workload that may claim Services without a class, in kube-system or in a namespace that an
               administrator has set up for it

While Traefik's CRDs exist, any user who can run its image can cause the detection. That stops no other team's Ingress,
but new ones need the class `steersman`, as `steer why` tells their authors. The detection is not limited to the
workload's namespace: Traefik usually serves others, with a role of any name, and a wrong guess would bypass its logins.
The owner's choice overrides the detection.

Traefik's middlewares on an entry point, and its provider for ingress-nginx, are recognized only in its flags and
variables. A configuration file is not read.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from steersman_common.components.addonsettings import (
    kube_vip_may_claim,
    traefik_entry_point_middlewares,
    traefik_has_nginx_provider,
)
from steersman_common.components.switches import BALANCER, INGRESS
from steersman_common.foreign.fields import Manifest, mapping, select, text
from steersman_common.foreign.findings import METALLB, TRAEFIK
from steersman_common.foreign.values import METALLB_WEBHOOK, TRAEFIK_CONTROLLER
from steersman_common.wellknown import APP_NAME_LABEL

KUBE_VIP: Final = "kube-vip"
TRAEFIK_IMAGES: Final = ("traefik", "mirrored-library-traefik", "library-traefik")  # the last two are Rancher's
KUBE_VIP_IMAGES: Final = ("kube-vip", "kube-vip-iptables", "mirrored-kube-vip-kube-vip-iptables")  # and Rancher's
TRAEFIK_GROUPS: Final = (".traefik.io", ".traefik.containo.us")
DEFINITION: Final = "CustomResourceDefinition"
WORKLOADS: Final = ("DaemonSet", "Deployment", "StatefulSet", "Pod")
KINDS: Final = (
    "IngressClass",
    "ClusterRole",
    "ClusterRoleBinding",
    "ValidatingWebhookConfiguration",
    DEFINITION,
    *WORKLOADS,
)


class Evidence(NamedTuple):
    """An object that shows an add-on. `namespace` is "" if the object is cluster-scoped."""

    project: str
    description: str
    namespace: str
    nginx_provider: bool = False  # Traefik also takes the Ingresses of ingress-nginx
    guards: frozenset[str] = frozenset()  # the namespaces behind the middlewares of Traefik's entry points, or ""


def find(objects: Iterable[Manifest]) -> dict[str, Evidence]:
    """Return the best evidence against each component, given objects of the `KINDS`."""
    ordered = sorted(objects, key=lambda obj: (KINDS.index(obj["kind"]), _namespace(obj), _name(obj)))
    candidates = {INGRESS: _traefik(ordered), BALANCER: _balancers(ordered)}
    return {component: best for component, found in candidates.items() if (best := next(found, None))}


def program_of(image: str) -> str:
    """Return the last part of an image's repository: traefik for docker.io/traefik:v3, but not for traefik/whoami."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def _traefik(objects: Sequence[Manifest]) -> Iterator[Evidence]:
    has_definitions = any(obj["kind"] == DEFINITION and _name(obj).endswith(TRAEFIK_GROUPS) for obj in objects)
    for obj in objects:
        is_class = obj["kind"] == "IngressClass" and text(obj, "spec.controller") == TRAEFIK_CONTROLLER
        if is_class or _is_traefik_role(obj) or (has_definitions and _containers(obj, TRAEFIK_IMAGES)):
            yield _evidence(TRAEFIK, obj)._replace(
                nginx_provider=_has_nginx_provider(obj, objects), guards=frozenset(_guarded_namespaces(obj, objects))
            )


def _guarded_namespaces(shown_by: Manifest, objects: Sequence[Manifest]) -> Iterator[str]:
    """Yield "" if the cluster's Traefik has middlewares on an entry point. A team's own guards only its namespace."""
    for obj in objects:
        if not any(map(traefik_entry_point_middlewares, _containers(obj, TRAEFIK_IMAGES))):
            continue
        if _is_namespace_of("traefik", obj, objects):
            yield ""
        elif obj is shown_by:
            yield _namespace(obj)


def _has_nginx_provider(shown_by: Manifest, objects: Sequence[Manifest]) -> bool:
    """A team's own Traefik says nothing about the one that serves the whole cluster."""
    for obj in objects:
        has_provider = any(map(traefik_has_nginx_provider, _containers(obj, TRAEFIK_IMAGES)))
        if has_provider and (obj is shown_by or _is_namespace_of("traefik", obj, objects)):
            return True
    return False


def _is_traefik_role(obj: Manifest) -> bool:
    """A role that only lets people use Traefik's kinds has no rule for Ingresses, or lets them create some."""
    if not _is_role_of(obj, "traefik"):
        return False
    rules = [rule for rule in select(obj, "rules") if "ingresses" in select(rule, "resources")]
    return any("create" not in select(rule, "verbs") for rule in rules)


def _balancers(objects: Sequence[Manifest]) -> Iterator[Evidence]:
    """kube-vip comes first, because it is the one that must never see a node's address."""
    for obj in objects:
        may_claim = any(map(kube_vip_may_claim, _containers(obj, KUBE_VIP_IMAGES)))
        if may_claim and _is_namespace_of(KUBE_VIP, obj, objects):
            yield _evidence(KUBE_VIP, obj)
    for obj in filter(shows_metallb, objects):
        yield _evidence(METALLB, obj)


def shows_metallb(obj: Manifest) -> bool:
    if _name(obj) == METALLB_WEBHOOK:
        return text(obj, "kind") == "ValidatingWebhookConfiguration"
    return _name(obj).endswith(("controller", "speaker")) and _is_role_of(obj, "metallb")


def _is_namespace_of(project: str, workload: Manifest, objects: Sequence[Manifest]) -> bool:
    """Whether an administrator has set up a workload's namespace for a project."""
    namespace = _namespace(workload)
    if namespace == "kube-system" or project in namespace:
        return True
    bindings = [obj for obj in objects if obj["kind"] == "ClusterRoleBinding"]
    return any(
        project in f"{_name(binding)} {_label(binding)} {text(binding, 'roleRef.name')}"
        and namespace in select(binding, "subjects.namespace")
        for binding in bindings
    )


def _containers(obj: Manifest, programs: Sequence[str]) -> list[Manifest]:
    if obj["kind"] not in WORKLOADS or text(obj, "status.phase") in ("Succeeded", "Failed"):
        return []
    containers = select(obj, "spec.containers" if obj["kind"] == "Pod" else "spec.template.spec.containers")
    return [container for container in containers if program_of(text(container, "image")) in programs]


def _is_role_of(obj: Manifest, project: str) -> bool:
    return obj["kind"] == "ClusterRole" and (project in _name(obj) or _label(obj) == project)


def _evidence(project: str, obj: Manifest) -> Evidence:
    namespace = _namespace(obj)
    key = f"{namespace}/{_name(obj)}" if namespace else _name(obj)
    return Evidence(project, f"{obj['kind']} {key}", namespace)


def _name(obj: Manifest) -> str:
    return text(obj, "metadata.name")


def _namespace(obj: Manifest) -> str:
    return text(obj, "metadata.namespace")


def _label(obj: Manifest) -> str:
    return mapping(obj, "metadata.labels").get(APP_NAME_LABEL, "")
