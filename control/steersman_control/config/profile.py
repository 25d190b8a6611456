"""The profiles of `steer-control run --profile`: sets of security defaults that other flags can override."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from steersman_common.pods.securitystandards import BASELINE
from steersman_control.admission.podsecuritylevels import LevelVersion, PodSecurityConfig, PodSecurityLevels

DEFAULT, HARDENED = "default", "hardened"


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    """The settings that differ between profiles.

    Attributes:
        audit_log: the audit log's file in the data directory. Empty for no audit log.
        audit_log_maxbackup, audit_log_maxage: the defaults of the flags with these names.
        pod_security: the base that `--admission-control-config-file` changes.
        deny_external_ips: whether new `externalIPs` of Services are refused.
        exclusive_hosts: whether the first namespace on an Ingress host owns all of the host's paths.
        confine_by_default: whether nodes apply the default seccomp and AppArmor profiles to pods that name none.
        extend_tokens: whether a pod's default token stays valid for a year instead of an hour.
    """

    audit_log: str = ""
    audit_log_maxbackup: int = 0
    audit_log_maxage: int = 0
    pod_security: PodSecurityConfig = field(default_factory=PodSecurityConfig)
    deny_external_ips: bool = False
    exclusive_hosts: bool = False
    confine_by_default: bool = False
    extend_tokens: bool = True


_BASELINE: Final = LevelVersion(BASELINE)

PROFILES: Final[Mapping[str, Profile]] = {
    DEFAULT: Profile(),
    HARDENED: Profile(
        audit_log="audit.log",
        audit_log_maxbackup=10,  # the CIS benchmark's values, which bound the log to about 1 GiB
        audit_log_maxage=30,
        # Storage drivers and log collectors need the host, and are usually installed in kube-system.
        pod_security=PodSecurityConfig(
            PodSecurityLevels(_BASELINE, _BASELINE, _BASELINE), namespaces=frozenset(("kube-system",))
        ),
        deny_external_ips=True,
        exclusive_hosts=True,
        confine_by_default=True,
        extend_tokens=False,
    ),
}
