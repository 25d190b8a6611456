"""Decides which Ingresses the built-in proxies serve.

They serve their own classes. If the switch allows it, they also serve the classes of ingress-nginx and Traefik, and
Ingresses without a class, unless another controller does.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from steersman.document import Document
from steersman.types.ingress import Ingress
from steersman_common.changes import LAST_APPLIED
from steersman_common.components import switches
from steersman_common.components.switches import Switch
from steersman_common.foreign.values import TRAEFIK_CLASS, TRAEFIK_CONTROLLER
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER
from steersman_common.wellknown import CLASS_ANNOTATION

ACTOR: Final = "ingress-controller"  # the field manager of its writes
CLASS: Final = "steersman"  # the IngressClass of a new cluster
# Class names that are served even if no such IngressClass exists. If one exists, its controller field decides.
ADOPTED: Final = frozenset((CLASS, "nginx"))
DEFAULT: Final = "ingressclass.kubernetes.io/is-default-class"


def class_of(ingress: Ingress) -> str:
    return ingress.spec.ingress_class_name or ingress.metadata.annotations.get(CLASS_ANNOTATION, "")


def class_controllers(classes: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    return {item["metadata"]["name"]: item["spec"].get("controller", "") for item in classes}


def has_class_by_default(document: Document) -> bool:
    """Whether admission chose an Ingress's class. No field manager owns such a value."""
    metadata = document["metadata"]
    owned = [entry.get("fieldsV1", {}).get("f:spec", {}) for entry in metadata.get("managedFields") or ()]
    if not document["spec"].get("ingressClassName") or not any(owned):
        return False
    # A client-side apply of the value that the field already has does not make the client its owner.
    is_applied = '"ingressClassName"' in (metadata.get("annotations") or {}).get(LAST_APPLIED, "")
    return not is_applied and not any("f:ingressClassName" in fields for fields in owned)


class Rule(NamedTuple):
    """The settings of a cluster that decide who serves an Ingress.

    Attributes:
        controllers: the controller of each IngressClass, by class name.
    """

    controllers: Mapping[str, str]
    switch: Switch = Switch()

    @classmethod
    def of(cls, controllers: Mapping[str, str], settings: Mapping[str, str]) -> Rule:
        """`settings` are the annotations of kube-system."""
        return cls(controllers, switches.read(switches.INGRESS, settings))

    def serves(self, ingress: Ingress) -> bool:
        return self.names_our_class(ingress) or (self._is_adopted(ingress) and self.switch.allows(ingress.uid))

    def is_switched_off(self, ingress: Ingress) -> bool:
        """Whether only the switch keeps the proxies from serving an Ingress."""
        return self._is_adopted(ingress) and not self.serves(ingress)

    def names_our_class(self, ingress: Ingress) -> bool:
        name = class_of(ingress)
        return self.controllers[name] == BUILT_IN_CONTROLLER if name in self.controllers else name == CLASS

    def _is_adopted(self, ingress: Ingress) -> bool:
        name = class_of(ingress)
        if not name:  # the Ingress was created while there was no default class
            return all(controller == BUILT_IN_CONTROLLER for controller in self.controllers.values())
        if name in self.controllers:
            return False
        if name == TRAEFIK_CLASS:  # it has no IngressClass, because Traefik's chart could not be installed over one
            return TRAEFIK_CONTROLLER not in self.controllers.values()
        return name in ADOPTED
