"""Reports the settings that were meant for the source cluster's ingress controller, load balancer and DNS server."""

from __future__ import annotations

import copy
import re
from typing import Any, Final

from steersman.document import Document, annotations_of
from steersman.types import ConfigMap
from steersman.types.ingress import Ingress
from steersman_cli.migration.inventory import containers_of, key, name, namespace, title, uid
from steersman_cli.migration.plan import Level, Plan
from steersman_common import foreign
from steersman_common.backups.savedobjects import core_kind, is_history
from steersman_common.checks.ingress import BROKEN
from steersman_common.components.addonsettings import traefik_entry_point_middlewares
from steersman_common.foreign.values import TRAEFIK_CLASS, TRAEFIK_CONTROLLER
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER
from steersman_common.wellknown import CLASS_ANNOTATION, NGINX_CONTROLLER

REPLACED: Final = (NGINX_CONTROLLER, TRAEFIK_CONTROLLER)
NGINX_CONFIGS: Final = (
    "ingress-nginx-controller",
    "nginx-load-balancer-microk8s-conf",
    "rke2-ingress-nginx-controller",
)
SYSTEM_SETTINGS: Final = ("IPAddressPool", "HelmChartConfig", "TLSStore", "TLSOption")


def class_of(ingress: Document) -> str:
    return str(ingress["spec"].get("ingressClassName") or annotations_of(ingress).get(CLASS_ANNOTATION, ""))


def controller_here(plan: Plan, ingress: Document) -> str:
    """Return the controller that will serve an Ingress in the target cluster, or "" if there is none."""
    classes = {
        name(c): c["spec"]["controller"] for c in (*plan.of_kind("IngressClass"), *plan.target.of_kind("IngressClass"))
    }
    is_adopted = class_of(ingress) in ("", "nginx", TRAEFIK_CLASS)
    return str(classes.get(class_of(ingress), BUILT_IN_CONTROLLER if is_adopted else ""))


def plan_network(plan: Plan) -> None:
    for ingress in plan.of_kind("Ingress"):
        if not controller_here(plan, ingress):
            _replace_class(plan, ingress)
    installed = foreign.installed([*plan.target.objects, *plan.objects.values()])
    for document in [document for document in plan.objects.values() if not is_history(document)]:
        for finding in foreign.problems(document, installed):
            plan.note(
                Level.PROBLEM if finding.effect in (foreign.BROKEN, foreign.CLOSED) else Level.WARNING,
                document,
                finding.message,
            )
    _check_global_middlewares(plan)
    if not plan.namespaces:
        return
    for document in plan.source.objects:
        if document["kind"] in SYSTEM_SETTINGS and namespace(document) not in plan.namespaces:
            for finding in foreign.problems(document, installed):
                plan.note(Level.WARNING, document, finding.message)
        elif (core_kind(document), key(document)) == ("ConfigMap", "kube-system/coredns-custom"):
            plan.note(
                Level.WARNING, document, "does not move, because it changes DNS for all pods. To keep it, apply it here"
            )


def _replace_class(plan: Plan, ingress: Document) -> None:
    """Let the built-in proxy serve a class of ingress-nginx or Traefik with an unusual name, such as MicroK8s's."""
    ingress_class = copy.deepcopy(plan.source.find("IngressClass", class_of(ingress)))
    if not ingress_class or ingress_class["spec"]["controller"] not in REPLACED or plan.options.excludes(ingress_class):
        plan.note(Level.PROBLEM, ingress, f"no controller here serves the class {class_of(ingress)}")
        return
    ingress_class["metadata"] = {"name": name(ingress_class), "uid": uid(ingress_class)}
    plan.objects[uid(ingress_class)] = ingress_class | {"spec": {"controller": BUILT_IN_CONTROLLER}}
    plan.note(Level.TRANSLATED, ingress_class, "is served by the built-in proxy")
    if len(set(map(class_of, plan.source.of_kind("Ingress")))) > 1:
        plan.note(
            Level.PROBLEM,
            ingress_class,
            "shares its addresses with all other classes here. If its Ingresses are internal, restrict them first",
        )


def _check_global_middlewares(plan: Plan) -> None:
    """Leave out the Ingresses that a global Traefik middleware may protect.

    Traefik can put authentication in front of all Ingresses, without any sign of it in the Ingresses.
    """
    for proxy in plan.source.of_kind("Deployment", "DaemonSet"):
        options = [name for entry in containers_of(proxy) for name in traefik_entry_point_middlewares(entry)]
        for option in options:
            for ingress in plan.of_kind("Ingress"):
                if controller_here(plan, ingress) == BUILT_IN_CONTROLLER:
                    plan.drop(
                        Level.PROBLEM,
                        ingress,
                        f"is left out, because {title(proxy)} may protect it with --{option}. Apply it yourself, with the "
                        "restrictions that it needs",
                    )


def check_ingresses(plan: Plan, rules: Any) -> None:
    """Add the findings of `steer ingress check`. `rules` is the control plane's module that computes them."""
    served = {
        key(ingress): ingress
        for ingress in plan.of_kind("Ingress")
        if controller_here(plan, ingress) == BUILT_IN_CONTROLLER
    }
    config_maps = {key(config_map): config_map for config_map in plan.source.of_kind("ConfigMap")}
    settings = next((config_map for config_map in config_maps.values() if name(config_map) in NGINX_CONFIGS), None)
    for difference in rules.differences(
        list(map(Ingress.from_dict, served.values())),
        ConfigMap.from_dict(settings) if settings else None,
        lambda config_key: config_maps.get(config_key, {}).get("data"),
    ):
        subject = served[difference.obj.key] if isinstance(difference.obj, Ingress) else "all Ingresses"
        plan.note(Level.PROBLEM if difference.severity == BROKEN else Level.WARNING, subject, difference.message)
    if served and settings and (keys := sorted(settings.get("data") or ())) and not plan.options.excludes(settings):
        level = (
            Level.PROBLEM if any(re.search("auth|source-range|^block-", setting) for setting in keys) else Level.WARNING
        )
        plan.note(
            level,
            settings,
            "does not move. Copy its settings to the ConfigMap kube-system/ingress-settings, and then exclude it: "
            f"{', '.join(keys)}",
        )
