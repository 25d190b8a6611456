"""A model of a CSI driver: its disks, its plug-in on each node, and the faults of its calls.

The driver follows the CSI specification, and records a violation whenever its caller does not. Mounts are entries in a
table, so no privileges are needed. A call that hangs returns DEADLINE_EXCEEDED at once, and its work may be done at any
later step. Until then, other calls for that volume get ABORTED, as the specification asks of a driver.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path
from typing import Any

from grpc import StatusCode

from steersman_node.volumes.csi import csi_pb2 as csi
from steersman_node.volumes.csi.driver import Capability, DriverError

NAME = "disks.example.com"
GIB = 1 << 30
LARGEST_GIB = 8  # a file system cannot grow beyond this
UNDOING = ("NodeUnpublishVolume", "NodeUnstageVolume")
UNDECIDED = (StatusCode.DEADLINE_EXCEEDED, StatusCode.UNAVAILABLE, StatusCode.ABORTED, StatusCode.RESOURCE_EXHAUSTED)


class Killed(BaseException):
    """The agent's process has ended here, so none of its handlers may run."""


class Fault(Enum):
    REFUSED = auto()  # a final error
    NO_ANSWER = auto()  # an error that is not final, and nothing was done
    LOST_ANSWER = auto()  # the same error, but the work was done
    LATE = auto()  # the call times out, and the work is done later
    DRIVER_DIES_BEFORE = auto()
    DRIVER_DIES_AFTER = auto()
    AGENT_DIES_BEFORE = auto()
    AGENT_DIES_DURING = auto()
    AGENT_DIES_AFTER = auto()
    REFUSED_BUT_DONE = auto()  # only when undoing
    LEAVES_MOUNT = auto()  # only when undoing: reports success, and has not unmounted


@dataclass
class Disk:
    """A volume in the storage system. `sizes` is the size of its file system in bytes, as each node sees it."""

    is_shared: bool = False
    is_block: bool = False
    is_deleted: bool = False
    attached: set[str] = field(default_factory=set)
    size: int = GIB
    sizes: dict[str, int] = field(default_factory=dict)


class Storage:
    """The storage system, and the features that its driver has in one history.

    Attributes:
        fault_rate: the share of calls that meet a fault.
        broken: the methods that always fail, each with its fault.
        fenced: the nodes that are out of service, whose disks may be detached without unstaging.
    """

    def __init__(self, draw: random.Random) -> None:
        self.draw = draw
        self.attaches = draw.random() < 0.75
        self.stages = draw.random() < 0.85
        self.attach_limit = draw.choice((2, 100, 100))
        self.too_large = draw.choice((StatusCode.OUT_OF_RANGE, StatusCode.PERMISSION_DENIED))
        self.fault_rate = draw.choice((0.1, 0.3, 0.5))
        self.broken: dict[str, Fault] = {}
        self.disks: dict[str, Disk] = {}
        self.plugins: dict[str, NodePlugin] = {}
        self.violations: list[str] = []
        self.log: list[str] = []
        self.fenced: set[str] = set()

    def require(self, holds: object, violation: str) -> None:
        if not holds:
            self.violations.append(violation)

    def fault(self, method: str) -> Fault | None:
        """Draw the fault of a call."""
        if method in self.broken:
            return self.broken[method]
        if self.draw.random() >= self.fault_rate:
            return None
        fault = self.draw.choice(list(Fault))
        if fault in (Fault.REFUSED_BUT_DONE, Fault.LEAVES_MOUNT) and method not in UNDOING:
            fault = Fault.REFUSED
        return fault

    def attach(self, handle: str, node: str) -> StatusCode:
        disk = self.disks[handle]
        if node not in disk.attached:
            if sum(node in other.attached for other in self.disks.values()) >= self.attach_limit:
                return StatusCode.RESOURCE_EXHAUSTED
            self.require(disk.is_shared or not disk.attached, f"{handle} is attached to two nodes")
        disk.attached.add(node)
        self.plugins[node].revoked.discard(handle)
        return StatusCode.OK

    def detach(self, handle: str, node: str) -> None:
        plugin = self.plugins[node]
        if node in self.fenced and handle not in plugin.mounts.values():
            plugin.revoked.add(handle)
        else:
            self.require(not plugin.holds(handle), f"{handle} is detached from {node} while it is mounted")
        self.disks[handle].attached.discard(node)

    def delete(self, handle: str) -> bool:
        """Delete a disk, unless it is in use."""
        disk = self.disks[handle]
        if disk.attached or any(plugin.holds(handle) for plugin in self.plugins.values()):
            return False
        disk.is_deleted = True
        return True


class NodePlugin:
    """The driver on one node, and that node's mount table.

    Attributes:
        mounts: the volume's handle by mount point. A reboot clears it.
        staged, published: the driver's own resources, as handles by path. Only the undoing call frees them.
        late: the work of calls that have timed out, by handle.
        revoked: the disks that were detached while the node was out of service.
    """

    def __init__(self, storage: Storage, node: str) -> None:
        self._storage = storage
        self._node = node
        self.is_up = True
        self.mounts: dict[str, str] = {}
        self.staged: dict[str, str] = {}
        self.published: dict[str, str] = {}
        self.late: dict[str, Callable[[], None]] = {}
        self.revoked: set[str] = set()
        self._devices: set[str] = set()  # the staged volumes that are usable. A block volume has no staging mount.
        storage.plugins[node] = self

    def holds(self, handle: str) -> bool:
        if handle in self.revoked:
            return False
        return handle in (*self.mounts.values(), *self.staged.values(), *self.published.values(), *self.late)

    def crash(self) -> None:
        self.is_up = False
        self.late.clear()

    def reboot(self) -> None:
        self.crash()
        self.mounts.clear()
        self._devices.clear()

    def finish_late_work(self) -> None:
        late, self.late = self.late, {}
        for work in late.values():
            work()

    def call(self, method: str, request: Any) -> Any:
        if not self.is_up:
            raise DriverError(StatusCode.UNAVAILABLE, "connection refused")
        if not method.endswith("Volume"):
            return self._describe(method)
        handle = request.volume_id
        if handle in self.late:
            raise DriverError(StatusCode.ABORTED, "an operation for this volume is pending")
        if handle in self.revoked and method not in UNDOING:
            raise DriverError(StatusCode.NOT_FOUND, "no such device")
        if method == "NodeExpandVolume" and request.capacity_range.required_bytes > LARGEST_GIB * GIB:
            raise DriverError(self._storage.too_large, "the file system cannot be that large")
        fault = self._storage.fault(method)
        self._storage.log.append(f"  {self._node}: {method} {handle} {fault.name if fault else ''}")
        work = {
            "NodeStageVolume": self._stage,
            "NodePublishVolume": self._publish,
            "NodeExpandVolume": self._expand,
            "NodeUnpublishVolume": self._unpublish,
            "NodeUnstageVolume": self._unstage,
        }[method]
        self._perform(handle, lambda: work(request), fault)
        return None

    def _perform(self, handle: str, work: Callable[[], None], fault: Fault | None) -> None:
        mounts_before = dict(self.mounts)
        if fault in (Fault.LATE, Fault.AGENT_DIES_DURING):
            self.late[handle] = work
        elif fault not in (Fault.REFUSED, Fault.NO_ANSWER, Fault.DRIVER_DIES_BEFORE, Fault.AGENT_DIES_BEFORE):
            work()
        match fault:
            case Fault.LEAVES_MOUNT:
                self.mounts = mounts_before
            case Fault.REFUSED | Fault.REFUSED_BUT_DONE:
                raise DriverError(StatusCode.INTERNAL, "refused")
            case Fault.NO_ANSWER | Fault.LOST_ANSWER:
                raise DriverError(self._storage.draw.choice(UNDECIDED), "no answer")
            case Fault.LATE:
                raise DriverError(StatusCode.DEADLINE_EXCEEDED, "timed out")
            case Fault.DRIVER_DIES_BEFORE | Fault.DRIVER_DIES_AFTER:
                self.crash()
                raise DriverError(StatusCode.UNAVAILABLE, "connection reset")
            case Fault.AGENT_DIES_BEFORE | Fault.AGENT_DIES_DURING | Fault.AGENT_DIES_AFTER:
                raise Killed

    def _describe(self, method: str) -> Any:
        capabilities = [Capability.EXPAND_VOLUME, *([Capability.STAGE_UNSTAGE_VOLUME] if self._storage.stages else [])]
        return {
            "GetPluginInfo": csi.GetPluginInfoResponse(name=NAME),
            "GetPluginCapabilities": csi.GetPluginCapabilitiesResponse(),
            "Probe": csi.ProbeResponse(),
            "NodeGetInfo": csi.NodeGetInfoResponse(node_id=self._node, max_volumes_per_node=self._storage.attach_limit),
            "NodeGetCapabilities": csi.NodeGetCapabilitiesResponse(
                capabilities=[csi.NodeServiceCapability(rpc=Capability(type=kind)) for kind in capabilities]
            ),
        }[method]

    def _open_disk(self, handle: str) -> None:
        disk = self._storage.disks[handle]
        is_attached = self._node in disk.attached or not self._storage.attaches
        self._storage.require(is_attached, f"{handle} is mounted on {self._node}, where it is not attached")
        if handle not in self.mounts.values():
            disk.sizes[self._node] = disk.size

    def _stage(self, request: Any) -> None:
        handle, path, require = request.volume_id, request.staging_target_path, self._storage.require
        require(Path(path).is_dir(), f"the staging directory of {handle} does not exist")
        require(handle not in self.staged.values() or path in self.staged, f"{handle} is staged at two paths")
        self._open_disk(handle)
        self.staged[path] = handle
        self._devices.add(handle)
        if not self._storage.disks[handle].is_block:
            self.mounts[path] = handle

    def _publish(self, request: Any) -> None:
        handle, target = request.volume_id, Path(request.target_path)
        if handle in self._storage.disks:  # and not an inline volume
            self._open_disk(handle)
            is_staged = handle in self._devices and self.staged.get(request.staging_target_path) == handle
            self._storage.require(is_staged or not self._storage.stages, f"{handle} is published but not staged")
        self._storage.require(target.parent.is_dir(), f"the parent of the target of {handle} does not exist")
        if request.volume_capability.HasField("block"):
            target.touch()
        else:
            target.mkdir(exist_ok=True)
        self.mounts[str(target)] = self.published[str(target)] = handle

    def _expand(self, request: Any) -> None:
        handle = request.volume_id
        self._storage.require(self.mounts.get(request.volume_path) == handle, f"{handle} is expanded but not mounted")
        disk = self._storage.disks[handle]
        disk.size = disk.sizes[self._node] = max(disk.size, request.capacity_range.required_bytes)

    def _unpublish(self, request: Any) -> None:
        self.published.pop(request.target_path, None)
        self.mounts.pop(request.target_path, None)

    def _unstage(self, request: Any) -> None:
        handle, path = request.volume_id, request.staging_target_path
        targets = [point for point, mounted in {**self.published, **self.mounts}.items() if mounted == handle]
        self._storage.require(set(targets) <= {path}, f"{handle} is unstaged while it is published")
        self.staged.pop(path, None)
        self.mounts.pop(path, None)
        self._devices.discard(handle)
