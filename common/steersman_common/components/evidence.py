"""Recognizes Traefik, MetalLB and kube-vip's Service mode in a cluster's objects.

Each kind of evidence includes an object that only a cluster administrator can create. CRDs alone are none, because they
stay after a removal, and arrive with a migration.

    Traefik    its IngressClass, its ClusterRole, or its CRDs together with a workload that runs its image
    MetalLB    its webhook configuration, or the ClusterRole of its controller or speaker
    kube-vip   a workload in Service mode, in kube-system or in a namespace that an administrator has set up for it

While Traefik's CRDs exist, any user who can run its image can cause the detection. That stops no other team's Ingress,
but new ones need the class `steersman`, as `steer why` tells their authors. The detection is not limited to the
workload's namespace: Traefik usually serves others, with a role of any name, and a wrong guess would bypass its logins.
The owner's choice overrides the detection.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from steersman_common.components.switches import BALANCER, INGRESS
from steersman_common.foreign.fields import Manifest, mapping, select, text
from steersman_common.foreign.findings import METALLB, TRAEFIK
from steersman_common.foreign.values import METALLB_WEBHOOK, TRAEFIK_CONTROLLER
from steersman_common.wellknown import APP_NAME_LABEL

KUBE_VIP: Final = "kube-vip"
TRAEFIK_IMAGES: Final = ("traefik", "mirrored-library-traefik", "library-traefik")  # the last two are Rancher's
KUBE_VIP_IMAGES: Final = ("kube-vip", "kube-vip-iptables")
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
TRUE: Final = ("1", "t", "true")  # as Go's strconv.ParseBool, which kube-vip uses


class Evidence(NamedTuple):
    """An object that shows an add-on. `namespace` is "" if the object is cluster-scoped."""

    project: str
    description: str
    namespace: str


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
            yield _evidence(TRAEFIK, obj)


def _is_traefik_role(obj: Manifest) -> bool:
    """A role that only lets people use Traefik's kinds has no rule for Ingresses, or lets them create some."""
    if not _is_role_of(obj, "traefik"):
        return False
    rules = [rule for rule in select(obj, "rules") if "ingresses" in select(rule, "resources")]
    return any("create" not in select(rule, "verbs") for rule in rules)


def _balancers(objects: Sequence[Manifest]) -> Iterator[Evidence]:
    """kube-vip comes first, because it is the one that must never see a node's address."""
    for obj in objects:
        if any(map(_may_serve_services, _containers(obj, KUBE_VIP_IMAGES))) and _is_kube_vip_namespace(obj, objects):
            yield _evidence(KUBE_VIP, obj)
    for obj in filter(shows_metallb, objects):
        yield _evidence(METALLB, obj)


def shows_metallb(obj: Manifest) -> bool:
    if _name(obj) == METALLB_WEBHOOK:
        return text(obj, "kind") == "ValidatingWebhookConfiguration"
    return _name(obj).endswith(("controller", "speaker")) and _is_role_of(obj, "metallb")


def _may_serve_services(container: Manifest) -> bool:
    """Settings that come from elsewhere count as Service mode, because the other mistake takes nodes off the network."""
    for variable in reversed(select(container, "env")):
        if text(variable, "name") == "svc_enable":
            return "valueFrom" in variable or text(variable, "value").lower() in TRUE
    for word in (*select(container, "command"), *select(container, "args")):
        flag, has_value, value = word.partition("=")
        if flag == "--services":
            return not has_value or value.lower() in TRUE
    return bool(select(container, "envFrom")) or "config_file" in select(container, "env.name")


def _is_kube_vip_namespace(workload: Manifest, objects: Sequence[Manifest]) -> bool:
    namespace = _namespace(workload)
    if namespace == "kube-system" or KUBE_VIP in namespace:
        return True
    bindings = [obj for obj in objects if obj["kind"] == "ClusterRoleBinding"]
    return any(
        KUBE_VIP in f"{_name(binding)} {_label(binding)} {text(binding, 'roleRef.name')}"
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
