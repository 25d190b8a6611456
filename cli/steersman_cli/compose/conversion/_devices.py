"""Converts a service's `devices`.

An entry is a device, a link to one, or a directory of devices, with Docker's target and permissions. A container does
not start while its device is missing, and `up` fails with the device's path.
"""

from __future__ import annotations

import re

from steersman.document import Document
from steersman_cli.compose.conversion._privileges import is_tun
from steersman_cli.compose.conversion.notes import Notes
from steersman_common.kubelet.mounts import absolute
from steersman_common.pods.nodedevices import PERMISSIONS, NodeDevice


def node_devices(service: Document, notes: Notes) -> tuple[NodeDevice, ...]:
    """Return a service's devices, apart from the TUN device, which has an option of its own."""
    devices = []
    for entry in service.get("devices") or ():
        source = entry["source"]
        permissions = entry.get("permissions") or "rwm"
        if not source.startswith("/"):
            reason = f"{source} is not an absolute path. For a CDI device such as an NVIDIA GPU, use `gpus`"
            notes.leave_out(reason, "devices", unsafe=True)
        elif not re.fullmatch(PERMISSIONS, permissions):
            reason = f"the permissions of {source} must be some of the letters rwm, not {permissions!r}"
            notes.leave_out(reason, "devices", unsafe=True)
        elif not is_tun(entry):
            devices.append(NodeDevice(absolute(source), absolute(entry.get("target") or source), permissions))
    return tuple(dict.fromkeys(devices))


def tying_paths(service: Document) -> list[str]:
    """Return the paths of the devices that tie a service to one node. On another node, a path may name another device."""
    return [device.source for device in node_devices(service, Notes("")) if device.is_privileged]
