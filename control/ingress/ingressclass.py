"""Decides which Ingresses this controller serves: those of its own classes, and those for ingress-nginx when no other
controller serves them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

CONTROLLER: Final = "steersman.io/ingress"
CLASS: Final = "steersman"  # the IngressClass of a new cluster
# Class names that are served even if no such IngressClass exists. If one exists, its controller field decides.
ADOPTED: Final = frozenset((CLASS, "nginx"))
CLASS_ANNOTATION: Final = "kubernetes.io/ingress.class"  # replaced by ingressClassName in Kubernetes 1.18


def served(name: str | None, annotations: Mapping[str, str], controllers: Mapping[str, str]) -> bool:
    """Whether this controller serves an Ingress.

    Args:
        name: its spec.ingressClassName.
        annotations: its annotations, in which older manifests name the class.
        controllers: the controller of each IngressClass, by class name.
    """
    class_name = name or annotations.get(CLASS_ANNOTATION)
    if not class_name:  # it was created while there was no default class
        return not any(controller != CONTROLLER for controller in controllers.values())
    return controllers[class_name] == CONTROLLER if class_name in controllers else class_name in ADOPTED
