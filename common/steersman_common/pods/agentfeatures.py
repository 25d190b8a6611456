"""The pod fields that older agents silently ignore.

Admission refuses them while a node has such an agent, and a rollback to such a version stops while pods use them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from steersman.document import Document


class Feature(NamedTuple):
    """A field that agents act on from version `since`.

    Attributes:
        check: the name of the rollback's check, for --ignore-check.
        is_used: takes a pod spec or a container.
    """

    name: str
    since: str
    check: str
    is_used: Callable[[Document], object]


FEATURES: Final = (
    Feature(
        "appArmorProfile",
        "0.3.0",
        "apparmor-profile",
        lambda part: (part.get("securityContext") or {}).get("appArmorProfile"),
    ),
    Feature(
        "seLinuxOptions",
        "0.3.0",
        "selinux-options",
        lambda part: (part.get("securityContext") or {}).get("seLinuxOptions"),
    ),
    Feature(
        "RestartAllContainers",
        "0.3.0",
        "restart-all-containers",
        lambda part: any(rule.get("action") == "RestartAllContainers" for rule in part.get("restartPolicyRules") or ()),
    ),
    Feature(
        "fileKeyRef",
        "0.6.0",
        "file-key-ref",
        lambda part: any((variable.get("valueFrom") or {}).get("fileKeyRef") for variable in part.get("env") or ()),
    ),
)


def features_of(spec: Document) -> list[Feature]:
    """Return the features that a pod spec uses."""
    parts = (spec, *(spec.get("containers") or ()), *(spec.get("initContainers") or ()))
    return [feature for feature in FEATURES if any(map(feature.is_used, parts))]
