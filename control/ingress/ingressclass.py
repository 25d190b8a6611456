"""Decides which Ingresses this controller serves.

It serves its own classes, and also those of ingress-nginx and Traefik if no other controller does.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from steersman.types.ingress import Ingress
from steersman_common.foreign.values import TRAEFIK_CLASS, TRAEFIK_CONTROLLER
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER
from steersman_common.wellknown import CLASS_ANNOTATION

CLASS: Final = "steersman"  # the IngressClass of a new cluster
# Class names that are served even if no such IngressClass exists. If one exists, its controller field decides.
ADOPTED: Final = frozenset((CLASS, "nginx"))


def class_of(ingress: Ingress) -> str:
    return ingress.spec.ingress_class_name or ingress.metadata.annotations.get(CLASS_ANNOTATION, "")


def class_controllers(classes: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    return {item["metadata"]["name"]: item["spec"].get("controller", "") for item in classes}


def served(
    name: str | None, annotations: Mapping[str, str], controllers: Mapping[str, str], *, k3s: bool = False
) -> bool:
    """Whether this controller serves an Ingress.

    Args:
        name: its spec.ingressClassName.
        annotations: its annotations, in which older manifests name the class.
        controllers: the controller of each IngressClass, by class name.
        k3s: whether the cluster has the default `k3s-compatibility`. The class traefik has no IngressClass, because
            Traefik's chart could not be installed over it.
    """
    class_name = name or annotations.get(CLASS_ANNOTATION)
    if not class_name:  # the Ingress was created while there was no default class
        return not any(controller != BUILT_IN_CONTROLLER for controller in controllers.values())
    if class_name in controllers:
        return controllers[class_name] == BUILT_IN_CONTROLLER
    if class_name == TRAEFIK_CLASS:
        return k3s and TRAEFIK_CONTROLLER not in controllers.values()
    return class_name in ADOPTED
