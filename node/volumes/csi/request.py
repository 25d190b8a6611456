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

from node.podspec.environment import ConfigError, Surroundings
from node.volumes.csi import csi_pb2 as csi
from node.volumes.csi.driver import Capability, Driver
from node.volumes.interface import group_of
from node.volumes.plugin import VolumeUse
from steersman.types.storage import CSIDriver
from steersman_common.csivolumes import attachment_name

PLUGIN: Final = "kubernetes.io/csi"
TOKENS: Final = "csi.storage.k8s.io/serviceAccount.tokens"
_Mode = csi.VolumeCapability.AccessMode
_MODES: Final = {
    "ReadWriteOnce": _Mode.SINGLE_NODE_WRITER,
    "ReadWriteOncePod": _Mode.SINGLE_NODE_WRITER,
    "ReadOnlyMany": _Mode.MULTI_NODE_READER_ONLY,
    "ReadWriteMany": _Mode.MULTI_NODE_MULTI_WRITER,
}
_FINER_MODES: Final = {  # of drivers that distinguish one writer from several on one node
    **_MODES,
    "ReadWriteOnce": _Mode.SINGLE_NODE_MULTI_WRITER,
    "ReadWriteOncePod": _Mode.SINGLE_NODE_SINGLE_WRITER,
}


@dataclass(frozen=True, slots=True)
class PublishRequest:
    """A volume, and where a pod is to get it.

    Attributes:
        name: as its directories are called: the PersistentVolume's, or the pod's own name for it.
    """

    use: VolumeUse
    driver: str
    handle: str
    name: str
    target: Path
    staging: Path

    @property
    def is_ephemeral(self) -> bool:
        """Whether it is the pod's alone, made with it and deleted with it."""
        return self.use.volume is None


def wanted(use: VolumeUse, kubelet: Path) -> PublishRequest:
    """`kubelet` is the directory that drivers know as /var/lib/kubelet. Raises ConfigError."""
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


def capability(of: PublishRequest, driver: Driver) -> csi.VolumeCapability:
    """How the volume is used."""
    volume = of.use.volume
    modes = _FINER_MODES if driver.can(Capability.SINGLE_NODE_MULTI_WRITER) else _MODES
    named = (volume.spec.get("accessModes") or ["ReadWriteOnce"]) if volume is not None else ["ReadWriteOnce"]
    found = csi.VolumeCapability(access_mode=_Mode(mode=modes.get(named[0], _Mode.UNKNOWN)))
    if of.use.is_block:
        found.block.SetInParent()
        return found
    found.mount.fs_type = of.use.source.get("fsType") or ""
    found.mount.mount_flags.extend(of.use.mount_options)
    group = group_of(of.use.pod)
    if group is not None and driver.can(Capability.VOLUME_MOUNT_GROUP):
        found.mount.volume_mount_group = str(group)
    return found


def context(of: PublishRequest, csi_driver: CSIDriver | None) -> dict[str, str]:
    """What the volume was made with, and the pod, if the driver wants to know it (podInfoOnMount)."""
    found = {str(key): str(value) for key, value in (of.use.source.get("volumeAttributes") or {}).items()}
    if csi_driver is not None and csi_driver.spec.pod_info_on_mount:
        pod = of.use.pod
        found |= {
            "csi.storage.k8s.io/pod.name": pod.name,
            "csi.storage.k8s.io/pod.namespace": pod.namespace,
            "csi.storage.k8s.io/pod.uid": pod.uid,
            "csi.storage.k8s.io/serviceAccount.name": pod.spec.service_account_name,
            "csi.storage.k8s.io/ephemeral": "true" if of.is_ephemeral else "false",
        }
    return found


def secrets(of: PublishRequest, field: str) -> dict[str, str]:
    """The Secret that a field of the source names, as nodeStageSecretRef. Raises ConfigError: it is not there."""
    reference: Mapping[str, Any] = of.use.source.get(field) or {}
    name = reference.get("name")
    if not name:
        return {}
    key = f"{reference.get('namespace') or of.use.pod.namespace}/{name}"
    held = of.use.around.secrets.get(key)
    if held is None:
        raise ConfigError(f'fetching {field[0].upper()}{field[1:]} {key} failed: secrets "{name}" not found')
    return {key: base64.b64decode(value).decode("utf-8", "replace") for key, value in held.data.items()}


def refusal(of: PublishRequest, csi_driver: CSIDriver | None) -> str:
    """Why a driver does not support this lifecycle mode; "" if it does. Without a CSIDriver it supports only claims."""
    mode = "Ephemeral" if of.is_ephemeral else "Persistent"
    if csi_driver is None:
        return (
            ""
            if not of.is_ephemeral
            else f'volume mode "{mode}" not supported by driver {of.driver} (no CSIDriver object)'
        )
    modes = csi_driver.spec.volume_lifecycle_modes
    return (
        ""
        if mode in modes
        else f'volume mode "{mode}" not supported by driver {of.driver} (only supports {list(modes)})'
    )


def is_attached(of: PublishRequest, csi_driver: CSIDriver | None) -> bool:
    """Whether the control plane attaches the volume to its node before it is used."""
    return not of.is_ephemeral and (csi_driver is None or csi_driver.spec.attach_required)


def publish_context(of: PublishRequest, node: str, around: Surroundings) -> tuple[bool, dict[str, str]]:
    """Whether a volume is attached to its node, and what its driver said when it was."""
    found = around.attachments.get(attachment_name(of.driver, of.handle, node))
    if found is None or found.deleting or not found.status.attached:
        return False, {}
    return True, dict(found.status.attachment_metadata)


def gives_group(of: PublishRequest, csi_driver: CSIDriver | None, driver: Driver) -> bool:
    """Whether the agent lets the pod's group have the files (fsGroupPolicy), because the driver doesn't."""
    if of.use.is_block or of.use.read_only or group_of(of.use.pod) is None or driver.can(Capability.VOLUME_MOUNT_GROUP):
        return False
    policy = csi_driver.spec.fs_group_policy if csi_driver is not None else "ReadWriteOnceWithFSType"
    if policy != "ReadWriteOnceWithFSType":
        return policy == "File"
    volume = of.use.volume
    single = volume is None or not {"ReadWriteOnce", "ReadWriteOncePod"}.isdisjoint(
        volume.spec.get("accessModes") or ()
    )
    return bool(of.use.source.get("fsType")) and single
