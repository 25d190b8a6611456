"""The node's devices in a container, as with Docker's `devices`.

A device is an entry of the container options, and a hostPath volume that no container mounts. The volume is the
permission. An annotation can be added to an existing pod, also through its status or binding, and may have been stored
when nothing checked it. A pod's volumes never change, and every version of Pod Security treats a hostPath as privileged.
The volume's name is a hash of the entry, so it permits no other path or access.

The TUN device needs no permission: it is useless without NET_ADMIN, which Pod Security checks.
"""

from __future__ import annotations

import hashlib
from typing import Annotated, Final

import msgspec

from steersman.document import Document
from steersman.types import Pod

TUN_DEVICE: Final = "/dev/net/tun"
PERMISSIONS: Final = "[rwm]{1,3}"  # read, write and mknod
_Path = Annotated[str, msgspec.Meta(pattern=r"^/[^\x00]*\Z")]


class NodeDevice(msgspec.Struct, frozen=True):
    """`source` is a device of the node, a link to one, or a directory of devices. `target` is its path in the container."""

    source: _Path
    target: _Path
    permissions: Annotated[str, msgspec.Meta(pattern=rf"^{PERMISSIONS}\Z")] = "rwm"

    @property
    def is_privileged(self) -> bool:
        return self.source != TUN_DEVICE

    @property
    def volume(self) -> Document:
        """The volume that permits this entry."""
        digest = hashlib.sha256(f"{self.source}\0{self.target}\0{self.permissions}".encode()).hexdigest()
        return {"name": f"device-{digest[:32]}", "hostPath": {"path": self.source}}

    def is_permitted(self, pod: Pod) -> bool:
        name = self.volume["name"]
        return not self.is_privileged or any(
            volume.name == name and volume.host_path is not None and volume.host_path.path == self.source
            for volume in pod.spec.volumes
        )
