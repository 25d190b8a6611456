"""Decides which Ingresses this controller serves: those of its own classes, and those for ingress-nginx when no other
controller serves them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

CONTROLLER: Final = "steersman.io/ingress"
CLASS: Final = "steersman"  # the class that every cluster begins with
# Served without an IngressClass of that name; with one, its controller does.
ADOPTED: Final = frozenset((CLASS, "nginx"))
CLASS_ANNOTATION: Final = "kubernetes.io/ingress.class"  # what ingressClassName was before 1.18


def served(name: str | None, annotations: Mapping[str, str], controllers: Mapping[str, str]) -> bool:
    """Whether an Ingress is ours.

    Args:
        name: its spec.ingressClassName.
        annotations: its own, where older manifests name the class.
        controllers: of all IngressClasses, by name.
    """
    chosen = name or annotations.get(CLASS_ANNOTATION)
    if not chosen:  # it is from a time without a default class
        return not any(controller != CONTROLLER for controller in controllers.values())
    return controllers[chosen] == CONTROLLER if chosen in controllers else chosen in ADOPTED
