"""The cluster's settings, which are annotations of the namespace kube-system. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from steersman_common.images.namespaces import DEFAULT_QUOTA
from steersman_common.network import externaladdresses
from steersman_common.pods import surges
from steersman_common.volumes import trash

if TYPE_CHECKING:
    from steersman.types import Namespace

API_OVER_IPV6: Final = "steersman.io/api-over-ipv6"

STRICT_COMPOSE: Final = "steersman.io/strict-compose"  # Serves 0.9.0: its `steer` also reads this on workloads
# Serves 0.9.0: it reads a missing switch as off, so the leader writes each of these as "true".
RETIRED_SWITCHES: Final = (
    "steersman.io/check-source-addresses",
    "steersman.io/default-apparmor-profile",
    "steersman.io/detect-add-ons",
    "steersman.io/fixed-open-files-limit",
    "steersman.io/health-check-roles",
    "steersman.io/internal-networks",
    "steersman.io/k3s-compatibility",
    "steersman.io/kube-scheduler-rules",
    "steersman.io/kubelet-rules",
    "steersman.io/mountable-secrets",
    "steersman.io/request-counts",
    STRICT_COMPOSE,
    "steersman.io/strict-mesh-fails-closed",
    "steersman.io/wait-for-lost-nodes",
    "steersman.io/wait-for-unsupported-features",
)
# Serves 0.9.0: it reads a missing setting as off, so the leader writes these defaults out.
WRITTEN_DEFAULTS: Final = {
    DEFAULT_QUOTA: "50%",
    externaladdresses.ENABLED: "true",
    surges.ENABLED: "true",
    trash.PERIOD: trash.DEFAULT_PERIOD,
}


def is_chosen(system: Namespace | None, annotation: str) -> bool:
    """Whether a setting that opens ports is on. Only "true" opens, so an unknown namespace opens nothing."""
    return system is not None and system.metadata.annotations.get(annotation) == "true"
