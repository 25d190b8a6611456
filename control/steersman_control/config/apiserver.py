"""The settings of a member that takes the place of kube-apiserver in Go's envtest (`steersman_control.envtest`).

`steer-control run` has no flags for them, and the defaults describe an ordinary member.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

NODE: Final = "Node"
RBAC: Final = "RBAC"
ALWAYS_ALLOW: Final = "AlwaysAllow"


class KeyPair(NamedTuple):
    certificate: Path
    key: Path


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiServerConfig:
    """How a member differs from an ordinary one.

    Attributes:
        has_controllers: if False, the member does only what kube-apiserver does. See `steersman_control.member.apitasks`.
        serving: what the REST port presents. None: the member's certificate.
        client_ca: a further CA whose client certificates the REST port accepts.
        proxy_client: what aggregated API servers are presented. None: the member's certificate.
        authentication_info: the data of kube-system/extension-apiserver-authentication. None: the cluster's own CA.
        disabled_admission: names of admission plug-ins. See `steersman_control.admission.PLUGINS`.
        enforce_owner_permissions: the plug-in OwnerReferencesPermissionEnforcement.
        deny_external_ips: the plug-in DenyServiceExternalIPs.
        disabled_apis: the API versions that are not served, such as batch/v1.
        node_ports: the first and the last node port.
        sync_writes: if False, the data survives a killed process, but not a power loss.
        notices: sent as warnings with the first response about a resource.
    """

    has_controllers: bool = True
    serving: KeyPair | None = None
    client_ca: Path | None = None
    proxy_client: KeyPair | None = None
    authentication_info: Mapping[str, str] | None = None
    authorization_modes: frozenset[str] = frozenset((NODE, RBAC))
    disabled_admission: frozenset[str] = frozenset()
    enforce_owner_permissions: bool = False
    deny_external_ips: bool = False
    disabled_apis: frozenset[str] = frozenset()
    node_ports: tuple[int, int] = (30_000, 32_767)  # Kubernetes' default
    sync_writes: bool = True
    notices: tuple[str, ...] = ()
