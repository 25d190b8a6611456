"""The two switches for the built-in components, which are annotations of the namespace kube-system.

A component is named as in k3s's `--disable`. It always serves the objects that name its class. For other objects:

    the owner has enabled it      it serves them
    the owner has disabled it     it serves none
    an add-on was detected        it serves those that it served then. This lasts after the add-on's removal.
    otherwise                     it serves them
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

INGRESS, BALANCER = "traefik", "servicelb"
COMPONENTS: Final = (INGRESS, BALANCER)
ENABLED, DISABLED = "enabled", "disabled"
CHOICES: Final = {INGRESS: "steersman.io/component-traefik", BALANCER: "steersman.io/component-servicelb"}
DETECTIONS: Final = {INGRESS: "steersman.io/detected-traefik", BALANCER: "steersman.io/detected-servicelb"}
ONLY_NEW_CLUSTERS: Final = "the flag applies only to a new cluster. Use `steer cluster components` for an existing one"
UID_LENGTH: Final = 8  # characters. With whole UIDs, the annotations would be full at 6,000 objects.


class Detection(msgspec.Struct, frozen=True):
    """An add-on that the cluster has or had.

    Attributes:
        evidence: the object that showed it, such as "ClusterRole traefik".
        namespace: that object's namespace, or "".
        kept: the `short_uid` of each object that stays served.
        nginx_provider: whether this installation of Traefik has ever taken the Ingresses of ingress-nginx too.
        closed: the `short_uid` of each Ingress that would bypass the middlewares on Traefik's entry points.
    """

    project: str = "an add-on"
    evidence: str = ""
    namespace: str = ""
    installed: bool = False
    kept: frozenset[str] = frozenset()
    nginx_provider: bool = False
    closed: frozenset[str] = frozenset()

    def encode(self) -> str:
        return msgspec.json.encode(self, order="deterministic").decode()


class Switch(NamedTuple):
    """The state of one component. `choice` is ENABLED, DISABLED or ""."""

    choice: str = ""
    detection: Detection | None = None

    @property
    def takes_new_objects(self) -> bool:
        return self.choice == ENABLED if self.choice else self.detection is None

    @property
    def installed(self) -> str:
        """The name of the add-on that is installed now, or ""."""
        return self.detection.project if self.detection is not None and self.detection.installed else ""

    @property
    def closed(self) -> frozenset[str]:
        """The `short_uid` of each Ingress whose requests are rejected, unless the owner has chosen the built-in proxies."""
        return self.detection.closed if self.detection is not None and self.choice != ENABLED else frozenset()

    def keeps(self, uid: str) -> bool:
        """Whether an object is served only because it already was when the add-on appeared."""
        return not self.choice and self.detection is not None and short_uid(uid) in self.detection.kept

    def allows(self, uid: str) -> bool:
        """Whether the component may serve an object that does not name its class."""
        return self.takes_new_objects or self.keeps(uid)


def short_uid(uid: str) -> str:
    return uid[-UID_LENGTH:]


def read(component: str, settings: Mapping[str, str]) -> Switch:
    """Return a component's state, given the annotations of kube-system."""
    choice = settings.get(CHOICES[component], "")
    detection = settings.get(DETECTIONS[component])
    return Switch(choice if choice in (ENABLED, DISABLED) else "", _decode(detection) if detection else None)


def without_evidence(component: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that any user may learn, because they decide whether that user's objects are served."""
    switch = read(component, settings)
    public = {CHOICES[component]: switch.choice}
    if switch.detection is not None:
        public[DETECTIONS[component]] = replace(switch.detection, evidence="", namespace="").encode()
    return public


@lru_cache(8)
def _decode(text: str) -> Detection:
    try:
        return msgspec.json.decode(text, type=Detection)
    except msgspec.DecodeError:
        return Detection()  # a damaged record must not open an application


def parse_components(values: Iterable[str]) -> tuple[str, ...]:
    """Read the values of a flag that can be repeated, and that takes lists. Raises ValueError."""
    names = {name for value in values for name in value.replace(",", " ").split()}
    if unknown := sorted(names.difference(COMPONENTS)):
        raise ValueError(
            f"only traefik and servicelb have a switch, so remove {', '.join(unknown)}. "
            "docs/reference/k3s.md says how to install your own add-ons"
        )
    return tuple(name for name in COMPONENTS if name in names)
