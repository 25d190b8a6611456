"""Translates a pod's volume into the arguments of CSI calls: IDs, paths, capabilities, contexts and secrets. Pure.

Source: Kubernetes' CSI volume plug-in; drivers count on its paths and keys.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from steersman.types.storage import CSIDriver, VolumeAttachment
from steersman_common.kubelet.payload import group_of
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.csi import attachment_name
from steersman_node.volumes.csi import csi_pb2 as csi
from steersman_node.volumes.csi.driver import Capability, Driver
from steersman_node.volumes.plugin import VolumeUse

PLUGIN: Final = "kubernetes.io/csi"
TOKENS: Final = "csi.storage.k8s.io/serviceAccount.tokens"
_Mode = csi.VolumeCapability.AccessMode
_MODES: Final = {
    "ReadWriteOnce": _Mode.SINGLE_NODE_WRITER,
    "ReadWriteOncePod": _Mode.SINGLE_NODE_WRITER,
    "ReadOnlyMany": _Mode.MULTI_NODE_READER_ONLY,
    "ReadWriteMany": _Mode.MULTI_NODE_MULTI_WRITER,
}
_FINER_MODES: Final = {  # for drivers that distinguish one writer from several on one node
    **_MODES,
    "ReadWriteOnce": _Mode.SINGLE_NODE_MULTI_WRITER,
    "ReadWriteOncePod": _Mode.SINGLE_NODE_SINGLE_WRITER,
}


@dataclass(frozen=True, slots=True)
class PublishRequest:
    """A CSI volume and its paths for one pod.

    Attributes:
        name: the directory name: the PersistentVolume's name, or an inline volume's name in the pod.
    """

    use: VolumeUse
    driver: str
    handle: str
    name: str
    target: Path
    staging: Path

    @property
    def is_ephemeral(self) -> bool:
        """Whether this is an inline volume, which is created and deleted with its pod."""
        return self.use.volume is None


def for_volume(use: VolumeUse, kubelet: Path) -> PublishRequest:
    """Build the request for a volume. `kubelet` is what drivers know as /var/lib/kubelet. Raises ConfigError."""
    driver, uid = str(use.source.get("driver", "")), use.pod.uid
    if use.volume is None:
        handle = "csi-" + hashlib.sha256(f"{uid}{use.name}".encode()).hexdigest()
        name = use.name
    else:
        handle, name = str(use.source.get("volumeHandle", "")), use.volume.name
    if not driver or not handle:
        raise ConfigError(f"volume {name} must specify both driver and volumeHandle")
    plugin = kubelet / "plugins" / PLUGIN
    if use.is_block:
        devices = plugin / "volumeDevices"
        target, staging = devices / "publish" / name / uid, devices / "staging" / name
    else:
        target = kubelet / "pods" / uid / "volumes" / PLUGIN.replace("/", "~") / name / "mount"
        staging = plugin / driver / hashlib.sha256(handle.encode()).hexdigest() / "globalmount"
    return PublishRequest(use, driver, handle, name, target, staging)


def capability(publish: PublishRequest, driver: Driver) -> csi.VolumeCapability:
    """Build the VolumeCapability: the access mode, and block access or the mount options."""
    volume = publish.use.volume
    modes = _FINER_MODES if driver.can(Capability.SINGLE_NODE_MULTI_WRITER) else _MODES
    access_modes = (volume.spec.get("accessModes") or ["ReadWriteOnce"]) if volume is not None else ["ReadWriteOnce"]
    result = csi.VolumeCapability(access_mode=_Mode(mode=modes.get(access_modes[0], _Mode.UNKNOWN)))
    if publish.use.is_block:
        result.block.SetInParent()
        return result
    result.mount.fs_type = publish.use.source.get("fsType") or ""
    result.mount.mount_flags.extend(publish.use.mount_options)
    group = group_of(publish.use.pod)
    if group is not None and driver.can(Capability.VOLUME_MOUNT_GROUP):
        result.mount.volume_mount_group = str(group)
    return result


def context(publish: PublishRequest, csi_driver: CSIDriver | None) -> dict[str, str]:
    """Return the volume context: the volume's attributes, plus pod information if podInfoOnMount is set."""
    attributes = {str(key): str(value) for key, value in (publish.use.source.get("volumeAttributes") or {}).items()}
    if csi_driver is not None and csi_driver.spec.pod_info_on_mount:
        pod = publish.use.pod
        attributes |= {
            "csi.storage.k8s.io/pod.name": pod.name,
            "csi.storage.k8s.io/pod.namespace": pod.namespace,
            "csi.storage.k8s.io/pod.uid": pod.uid,
            "csi.storage.k8s.io/serviceAccount.name": pod.spec.service_account_name,
            "csi.storage.k8s.io/ephemeral": "true" if publish.is_ephemeral else "false",
        }
    return attributes


def secrets(publish: PublishRequest, field: str) -> dict[str, str]:
    """Return the data of the Secret named in a field such as nodeStageSecretRef. Raises ConfigError if it is missing."""
    reference: Mapping[str, Any] = publish.use.source.get(field) or {}
    name = reference.get("name")
    if not name:
        return {}
    key = f"{reference.get('namespace') or publish.use.pod.namespace}/{name}"
    secret = publish.use.surroundings.secrets.get(key)
    if secret is None:
        raise ConfigError(f'fetching {field[0].upper()}{field[1:]} {key} failed: secrets "{name}" not found')
    return {key: base64.b64decode(value).decode("utf-8", "replace") for key, value in secret.data.items()}


def is_attached(publish: PublishRequest, csi_driver: CSIDriver | None) -> bool:
    """Whether the control plane attaches the volume to its node before it is used."""
    return not publish.is_ephemeral and (csi_driver is None or csi_driver.spec.attach_required)


def attachment(publish: PublishRequest, node: str) -> VolumeAttachment | None:
    """Return the volume's attachment to a node, unless it is being detached."""
    found = publish.use.surroundings.attachments.get(attachment_name(publish.driver, publish.handle, node))
    return None if found is None or found.deleting else found


def publish_context(publish: PublishRequest, node: str) -> dict[str, str]:
    """Return what the driver has noted when it attached the volume to a node."""
    found = attachment(publish, node)
    return dict(found.status.attachment_metadata) if found is not None else {}


def gives_group(publish: PublishRequest, csi_driver: CSIDriver | None, driver: Driver) -> bool:
    """Whether the agent must apply fsGroup, according to fsGroupPolicy and the driver's capabilities."""
    if (
        publish.use.is_block
        or publish.use.read_only
        or group_of(publish.use.pod) is None
        or driver.can(Capability.VOLUME_MOUNT_GROUP)
    ):
        return False
    policy = csi_driver.spec.fs_group_policy if csi_driver is not None else "ReadWriteOnceWithFSType"
    if policy != "ReadWriteOnceWithFSType":
        return policy == "File"
    volume = publish.use.volume
    is_single_node = volume is None or not {"ReadWriteOnce", "ReadWriteOncePod"}.isdisjoint(
        volume.spec.get("accessModes") or ()
    )
    return bool(publish.use.source.get("fsType")) and is_single_node
