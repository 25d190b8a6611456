"""The cluster's settings, which are annotations of the namespace kube-system. Pure.

A missing setting means its default. The settings that open ports are off by default, and a new cluster starts with them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from steersman_common.annotations import ALLOW_CLEAR_TEXT
from steersman_common.cluster.identity import CREATED_BY_VERSION
from steersman_common.components import switches
from steersman_common.images.namespaces import DEFAULT_QUOTA, DEFAULT_SHARE
from steersman_common.network import externaladdresses, nodebalancer, proxyhealth
from steersman_common.pods import surges
from steersman_common.volumes import trash

if TYPE_CHECKING:
    from steersman.types import KubeObject

API_OVER_IPV6: Final = "steersman.io/api-over-ipv6"
STRICT_COMPOSE: Final = "steersman.io/strict-compose"  # Serves 0.9.0: its `steer` also reads this on workloads
DEFAULTS: Final = {
    DEFAULT_QUOTA: DEFAULT_SHARE,
    externaladdresses.ENABLED: "true",
    surges.ENABLED: "true",
    trash.PERIOD: trash.DEFAULT_PERIOD,
}
# Serves 0.9.0: these switches have no effect here, but that release needs each to be "true".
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
BOOLEANS: Final = (
    ALLOW_CLEAR_TEXT,
    API_OVER_IPV6,
    externaladdresses.ENABLED,
    nodebalancer.ENABLED,
    proxyhealth.ENABLED,
    surges.ENABLED,
)
ALL: Final = frozenset(
    (
        *DEFAULTS,
        *BOOLEANS,
        *switches.CHOICES.values(),
        *switches.DETECTIONS.values(),
        CREATED_BY_VERSION,
        *RETIRED_SWITCHES,
    )
)


def is_enabled(system: KubeObject | None, setting: str) -> bool:
    """Whether a setting is "true", by itself or by default. Nothing is enabled while kube-system is unknown."""
    return system is not None and system.metadata.annotations.get(setting, DEFAULTS.get(setting)) == "true"


def problem(setting: str, value: str) -> str | None:
    """Return why a switch or a choice cannot have this value. Admission checks the durations and the quotas."""
    if setting in RETIRED_SWITCHES and value != "true":
        return 'must be "true", because this behaviour can no longer be turned off'
    if setting in BOOLEANS and value not in ("true", "false"):
        return 'must be "true" or "false"'
    if setting in switches.CHOICES.values() and value not in (switches.ENABLED, switches.DISABLED):
        return f'must be "{switches.ENABLED}" or "{switches.DISABLED}"'
    return None


# Serves 0.9.0: it reads a missing annotation as off.
def spelled_out(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return the annotations that kube-system lacks for the previous release to behave like this one."""
    missing = {setting: value for setting, value in DEFAULTS.items() if setting not in annotations}
    return missing | {switch: "true" for switch in RETIRED_SWITCHES if annotations.get(switch) != "true"}
