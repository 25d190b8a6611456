"""Claims, volumes and what belongs to their drivers, as the control plane sends them and as far as mounting needs them."""

from __future__ import annotations

from typing import Any, ClassVar

from msgspec import field

from steersman.types import KubeObject, View
from steersman.types.core import IntOrString
from steersman.types.meta import Condition


class ClaimSpec(View, frozen=True):
    volume_name: str = ""
    volume_mode: str = "Filesystem"


class ClaimStatus(View, frozen=True):
    capacity: dict[str, IntOrString] = field(default_factory=dict)
    conditions: tuple[Condition, ...] = ()
    allocated_resource_statuses: dict[str, str] = field(default_factory=dict)

    @property
    def grows_on_node(self) -> bool:
        """Whether the volume was made larger, and its node has to expand it too."""
        step = self.allocated_resource_statuses.get("storage", "")
        pending = any(one.type == "FileSystemResizePending" and one.status == "True" for one in self.conditions)
        return pending or step in ("NodeResizePending", "NodeResizeInProgress")


class PersistentVolumeClaim(KubeObject, frozen=True):
    API_VERSION: ClassVar[str] = "v1"
    KIND: ClassVar[str] = "PersistentVolumeClaim"
    PLURAL: ClassVar[str] = "persistentvolumeclaims"

    spec: ClaimSpec = field(default_factory=ClaimSpec)
    status: ClaimStatus = field(default_factory=ClaimStatus)


class PersistentVolume(KubeObject, frozen=True):
    """Its spec stays a document: one of its fields names the source, and there are many."""

    API_VERSION: ClassVar[str] = "v1"
    KIND: ClassVar[str] = "PersistentVolume"
    PLURAL: ClassVar[str] = "persistentvolumes"
    NAMESPACED: ClassVar[bool] = False

    spec: dict[str, Any] = field(default_factory=dict)


class TokenRequest(View, frozen=True):
    audience: str = ""
    expiration_seconds: int | None = None


class CSIDriverSpec(View, frozen=True):
    attach_required: bool = True
    pod_info_on_mount: bool = False
    fs_group_policy: str = "ReadWriteOnceWithFSType"
    volume_lifecycle_modes: tuple[str, ...] = ("Persistent",)
    token_requests: tuple[TokenRequest, ...] = ()
    requires_republish: bool = False
    service_account_token_in_secrets: bool = False
    node_allocatable_update_period_seconds: int | None = None


class CSIDriver(KubeObject, frozen=True):
    """What a driver wants of the agent."""

    API_VERSION: ClassVar[str] = "storage.k8s.io/v1"
    KIND: ClassVar[str] = "CSIDriver"
    PLURAL: ClassVar[str] = "csidrivers"
    NAMESPACED: ClassVar[bool] = False

    spec: CSIDriverSpec = field(default_factory=CSIDriverSpec)


class AttachmentStatus(View, frozen=True):
    attached: bool = False
    attachment_metadata: dict[str, str] = field(default_factory=dict)


class VolumeAttachment(KubeObject, frozen=True):
    """That a volume is attached to this node, and what its driver said of it."""

    API_VERSION: ClassVar[str] = "storage.k8s.io/v1"
    KIND: ClassVar[str] = "VolumeAttachment"
    PLURAL: ClassVar[str] = "volumeattachments"
    NAMESPACED: ClassVar[bool] = False

    status: AttachmentStatus = field(default_factory=AttachmentStatus)
