"""Sets up pods' volumes before their containers start, keeps them up to date, and tears them down afterwards.

Except for hostPath and plug-in volumes (`served`), every volume is below its pod's directory, so cleanup after a crash
only has to unmount and delete that directory. Secrets are on a tmpfs and never reach the disk. Persistent data is never
mounted below a directory that is deleted recursively: the subPaths of claims and hostPaths are mounted in a separate
tree, from which only empty directories are removed.

Everything here blocks on disks, and a hostPath may hang forever, so call it in a thread (`steersman_node.host.isolation`).
"""

from __future__ import annotations

import os
import shutil
import threading
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from steersman.types.core import Container, Pod, Volume
from steersman_common import strictpath
from steersman_common.kubelet.claims import mode_mismatch
from steersman_common.kubelet.payload import group_of, payload
from steersman_common.kubelet.security import MAX_ID, numeric_id
from steersman_common.kubelet.sources import ConfigError
from steersman_common.kubelet.volumemounts import ResolvedMount, setup_failure
from steersman_node.host import mounts as kernel
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.runtime.interface import Device, Mount
from steersman_node.volumes.files.subpath import bind_host_path, bind_mount, opened, unmount_host_path
from steersman_node.volumes.interface import AttachLimitExceeded, VolumeError, VolumeWaits, make_directory
from steersman_node.volumes.labpaths.labdisk import LabDisk
from steersman_node.volumes.labpaths.labmounts import LabMounts, Source, nested_mounts
from steersman_node.volumes.plugin import NodeIsFullError, NotReadyYetError, VolumePlugin, VolumeUsage
from steersman_node.volumes.pods import kubeletpaths, mountpoints, poddirectories
from steersman_node.volumes.pods.atomicwriter import DATA, copy_out, write_payload
from steersman_node.volumes.pods.served import MountedVolume, ServedVolumes
from steersman_node.volumes.pods.startpins import StartPins
from steersman_node.volumes.records import userdirectories
from steersman_node.volumes.sources import claims, handmade, hostpath
from steersman_node.volumes.space.reservations import KeepFree, ReservationObstacle, keep_all, no_obstacle

VOLUMES, PARTS = "volumes", "parts"  # in a pod's directory: its volumes and its subPath mounts
IN_MEMORY = "_memory"  # in PARTS: a tmpfs for the subPaths of volumes that must not reach the disk
# Beside the pods' directories:
CLAIM_PARTS = "claimparts"  # subPath mounts of claims and hostPaths
OF_HOST = "_host-"  # in CLAIM_PARTS: the prefix of a hostPath's subPath
START_PINS = "startpins"  # subPath mounts of hostPaths that last only for a start (`startpins`)
PROVISIONED_RECORDS = "claimvolumes"  # notes of provisioned volumes (`provisioned`)
POD_MOUNTS = "podmounts"  # plug-ins' per-pod mounts

VOLUME_GID = "pv.beta.kubernetes.io/gid"  # a PersistentVolume's annotation


class Volumes:
    """The volumes of all pods on this node, below `pods/<uid>/volumes/<name>`. They are also shown in `kubelet_dir`."""

    def __init__(
        self,
        pods_root: Path,
        plugins: Iterable[VolumePlugin] = (),
        kubelet_dir: Path | None = None,
        keep_free: KeepFree = keep_all,
        reservation_obstacle: ReservationObstacle = no_obstacle,
        lab_disk: LabDisk | None = None,
    ) -> None:
        self.lab = LabMounts(lab_disk)
        self._kubelet_paths = kubeletpaths.KubeletPaths(kubelet_dir)
        self._root = pods_root
        self._parts = pods_root.parent / CLAIM_PARTS
        self.start_pins = StartPins(pods_root.parent / START_PINS)
        self.notes = pods_root.parent / PROVISIONED_RECORDS
        self._pod_mounts = pods_root.parent / POD_MOUNTS
        built_in = claims.sources(self.notes, self._pod_mounts, keep_free, reservation_obstacle)
        self._served = ServedVolumes((*built_in, *plugins), self._kubelet_paths, self.lab)
        # A pod's lock is held while its files are written.
        self._pod_locks: defaultdict[str, threading.Lock] = defaultdict(threading.Lock)

    def path(self, pod: Pod, volume: Volume) -> Path:
        """Return a volume's host path. Raises VolumeError for a plug-in volume that is not set up."""
        if claims.is_served(volume):
            return self._find(pod, volume).place
        return Path(volume.host_path.path) if volume.host_path else self._root / pod.uid / VOLUMES / volume.name

    def _find(self, pod: Pod, volume: Volume) -> MountedVolume:
        mounted = self._served.find(pod.uid, volume.name)
        if mounted is None:
            raise VolumeError(volume.name, f'volume "{volume.name}" is not set up yet')
        return mounted

    def set_up(self, pod: Pod, surroundings: Surroundings, names: frozenset[str] | None = None) -> None:
        """Set up or repair a pod's volumes, or only those in `names`. Idempotent.

        Raises:
            VolumeError: for the first volume that fails.
            VolumeWaits: a volume is still being prepared.
        """
        lock = self._pod_locks[pod.uid]
        with lock:
            self._kubelet_paths.add_pod(pod.uid)
            for volume in pod.spec.volumes:
                if names is not None and volume.name not in names:
                    continue
                if self._pod_locks.get(pod.uid) is not lock:  # the pod was torn down during the previous volume
                    raise VolumeError(volume.name, f"pod {pod.key} no longer exists")
                try:
                    self._set_up(pod, volume, surroundings)
                except NodeIsFullError as error:
                    raise AttachLimitExceeded(volume.name, str(error)) from error
                except NotReadyYetError as error:
                    raise VolumeWaits(volume.name, str(error)) from error
                except (ConfigError, OSError) as error:
                    raise _setup_error(volume, error) from error

    def _set_up(self, pod: Pod, volume: Volume, surroundings: Surroundings) -> None:
        handmade.before_mount(pod, volume, list(surroundings.persistent_volumes.values()), self.lab.find)
        if volume.host_path is not None:
            hostpath.check(volume.host_path, self.lab.prepare_host_path(pod, volume), surroundings)
            return
        if claims.is_served(volume):
            self._served.set_up(pod, volume, surroundings)
            return
        path = self.path(pod, volume)
        make_directory(path, self._root)
        if volume.image is None:  # an image volume is mounted when its first container starts
            poddirectories.prepare(path, pod, volume, surroundings)
        if _has_payload(volume):
            self._fill(pod, volume, surroundings)
        self._kubelet_paths.publish(pod.uid, kubeletpaths.of_pod_volume(volume), path)

    def _fill(self, pod: Pod, volume: Volume, surroundings: Surroundings) -> bool:
        files = payload(pod, volume, surroundings)
        if files is None:
            raise ConfigError(
                "unsupported volume source: use persistentVolumeClaim, emptyDir, configMap, secret, downwardAPI, "
                "projected, image, hostPath, nfs or csi"
            )
        directory = self.path(pod, volume)
        link = directory / DATA
        current = str(link.readlink()) if link.is_symlink() else ""
        version = str(int(current.removeprefix("..data-") or 0) + 1) if current.startswith("..data-") else "1"
        return write_payload(directory, files, f"data-{version}", group_of(pod))

    def refresh(self, pod: Pod, surroundings: Surroundings) -> list[str]:
        """Bring the files of a running pod up to date; return the volumes that changed.

        Raises:
            VolumeError: the first that failed, after all others were tried. Its files stay as they were, even if its
                source is gone.
        """
        changed = []
        problem: VolumeError | None = None
        with self._pod_locks[pod.uid]:
            for volume in pod.spec.volumes:
                try:
                    if claims.is_served(volume):
                        self._served.refresh(pod, volume, surroundings)
                    if not _has_payload(volume) or not (self.path(pod, volume) / DATA).is_symlink():
                        continue  # a later setup mounts its tmpfs, and uses the current objects
                    if self._fill(pod, volume, surroundings):
                        changed.append(volume.name)
                except (ConfigError, OSError) as error:
                    problem = problem or _setup_error(volume, error)
        if problem is not None:
            raise problem
        return changed

    def mounts(self, pod: Pod, resolved: Sequence[ResolvedMount]) -> list[Mount]:
        """Return a container's mounts with their host paths, and create their subPaths.

        Raises:
            VolumeError: a volume is not available, or a subPath leads out of it.
        """
        mounts = []
        for mount in resolved:
            volume = mount.volume
            read_only = mount.read_only or _comes_from_api(volume) or _is_read_only(volume)
            try:
                self._served.remount_if_needed(pod.uid, volume.name)
                source = self._source(pod, mount, writable=not read_only)
            except (ConfigError, NotReadyYetError, OSError) as error:
                raise _setup_error(volume, error) from error
            if self._is_block(pod, volume):
                raise VolumeError(volume.name, mode_mismatch(volume.name, is_block=True))
            outer = Mount(
                str(self._prepare_sub_path(pod, mount, source) if mount.sub_path else source.top),
                mount.destination,
                read_only=read_only,
                recursive_read_only=mount.recursive_read_only,
                propagation=mount.propagation,
                flags=("nosuid", "nodev") if volume.image is not None else (),
                relabel=self._may_relabel(pod, volume),
            )
            mounts += [outer, *nested_mounts(outer, source.nested, resolved)]
        return mounts

    def _source(self, pod: Pod, mount: ResolvedMount, *, writable: bool) -> Source:
        usual = Source(self.path(pod, mount.volume), mount.sub_path, {})
        if str(usual.top).startswith(f"{self._pod_mounts}/"):  # a plug-in has mounted it for this pod
            return usual
        use = self._find(pod, mount.volume).use if claims.is_served(mount.volume) else None
        return self.lab.prepare_mount(pod, mount, use, writable=writable) or usual

    def make_mount_points(
        self, pod: Pod, resolved: Iterable[ResolvedMount], mounts: Iterable[Mount], directories: Iterable[str]
    ) -> None:
        """Prepare the volumes whose files the agent writes for the mounts nested in them. Raises VolumeError.

        `mounts` are all of the container's bind mounts, and `directories` the paths at which the runtime mounts more.
        """
        by_destination = {mount.destination: mount for mount in mounts}
        destinations = [*by_destination, *directories]
        for destination, volume in {mount.destination: mount.volume for mount in resolved}.items():
            if not _has_payload(volume):
                continue
            outer = by_destination[destination]
            for inner, relative in mountpoints.nested_in(outer, destinations):
                is_directory = inner not in by_destination or strictpath.is_dir(Path(by_destination[inner].source))
                try:
                    with self._pod_locks[pod.uid]:
                        mountpoints.create(Path(outer.source), relative, is_directory=is_directory)
                except OSError as error:
                    message = f'cannot create the mount point {inner} in volume "{volume.name}": {error}'
                    raise VolumeError(volume.name, message) from error

    def groups(self, pod: Pod) -> tuple[int, ...]:
        """Return the supplemental groups that the pod's PersistentVolumes give its containers."""
        groups = []
        for volume in pod.spec.volumes:
            mounted = self._served.find(pod.uid, volume.name) if claims.is_served(volume) else None
            if mounted is not None and mounted.use.volume is not None:
                groups.append(numeric_id(mounted.use.volume.metadata.annotations.get(VOLUME_GID, "")))
        return tuple(group for group in groups if group is not None and group <= MAX_ID)

    def devices(self, pod: Pod, container: Container) -> list[Device]:
        """Return the block volumes that a container gets as devices. Raises VolumeError."""
        volumes = {volume.name: volume for volume in pod.spec.volumes}
        devices = []
        for device in container.volume_devices:
            volume = volumes.get(device.name)
            if volume is None or not self._is_block(pod, volume):
                raise VolumeError(device.name, mode_mismatch(device.name, is_block=False))
            devices.append(Device(str(self.path(pod, volume)), device.device_path, read_only=_is_read_only(volume)))
        return devices

    def _is_block(self, pod: Pod, volume: Volume) -> bool:
        return claims.is_served(volume) and self._find(pod, volume).use.is_block

    def _may_relabel(self, pod: Pod, volume: Volume) -> bool:
        """Whether a volume may get the pod's SELinux label: not if the host or pods on other nodes use its files."""
        if not claims.is_served(volume):
            return volume.host_path is None and volume.image is None
        mounted = self._find(pod, volume)
        if mounted.use.volume is not None and userdirectories.is_in_place(mounted.use.volume):
            return False
        modes = mounted.use.volume.spec.get("accessModes", ()) if mounted.use.volume is not None else ()
        return mounted.plugin.source in ("local", "csi") and not any(mode.endswith("Many") for mode in modes)

    def measure(self, pod: Pod, volume: Volume) -> VolumeUsage | None:
        """Return a plug-in volume's usage, or None if it is not set up or cannot be measured. Raises OSError."""
        return self._served.measure(pod.uid, volume.name)

    def _prepare_sub_path(self, pod: Pod, mount: ResolvedMount, source: Source) -> Path:
        """Return the host path for a subPath, creating it if necessary. Raises VolumeError."""
        volume = mount.volume
        relative = source.sub_path
        name = mount.id
        top = source.top.resolve()
        path = (top / relative).resolve()
        if not path.is_relative_to(top):
            raise VolumeError(volume.name, f"subPath {relative!r} resolves to a path outside volume {volume.name!r}")
        if volume.image is not None and not strictpath.exists(path):
            raise VolumeError(volume.name, f"subPath {relative!r} is not in image {volume.image.reference!r}")
        try:
            if claims.is_served(volume):
                return bind_mount(top, path.relative_to(top).parts, self._parts / pod.uid / name)
            if volume.empty_dir is not None:
                return bind_mount(top, path.relative_to(top).parts, self._root / pod.uid / PARTS / name)
            if volume.host_path is not None and path != top:
                return self._pin_host_path(pod, mount, top, path)
            if _has_payload(volume) and path != top and not relative.startswith(".."):
                return self._copy_sub_path(pod, top, relative, name)
            if not strictpath.exists(path):
                os.close(opened(top, path.relative_to(top).parts))
        except OSError as error:
            raise VolumeError(
                volume.name, f"subPath {relative!r} of volume {volume.name!r} cannot be mounted: {error}"
            ) from error
        return path

    def _pin_host_path(self, pod: Pod, mount: ResolvedMount, top: Path, path: Path) -> Path:
        parts = path.relative_to(top).parts
        if self.start_pins.is_needed(path, mount):
            return self.start_pins.add(pod.uid, mount, top, parts)
        return bind_host_path(top, parts, self._parts / pod.uid / f"{OF_HOST}{mount.id}")

    def _copy_sub_path(self, pod: Pod, top: Path, relative: str, name: str) -> Path:
        """Give a container its own copy of a part of a volume, because an update deletes the volume's files."""
        directory = self._root / pod.uid / PARTS
        with self._pod_locks[pod.uid]:
            in_memory = top.is_mount()
            if in_memory:
                directory /= IN_MEMORY
            directory.mkdir(parents=True, exist_ok=True)
            if in_memory and not directory.is_mount():
                kernel.mount_tmpfs(directory, "mode=0755", flags=0, may_swap=False)
            copy_out(top, relative, directory / name)
        return directory / name

    def pods(self) -> set[str]:
        """Return the UIDs of the pods that plug-ins have records of, or that may have pins."""
        return self._served.pods() | self.start_pins.pods()

    def tear_down(self, uid: str) -> None:
        """Unmount a pod's volumes and delete the ephemeral ones. Raises ConfigError or OSError if a mount remains."""
        self._pod_locks.pop(uid, None)
        self.start_pins.tear_down(uid)
        for place in (self._parts / uid).glob(f"{OF_HOST}*"):
            unmount_host_path(place)
        kernel.remove_mount_points(self._parts / uid)
        self._served.tear_down(uid)
        self._kubelet_paths.remove_pod(uid)
        for directory in (self._root / uid / PARTS, self._root / uid / VOLUMES):
            if strictpath.exists(directory):
                _remove_tree(directory)


def _remove_tree(directory: Path) -> None:
    """Unmount everything below a directory, and delete it. Raises ConfigError if a mount remains.

    The mount table grows with the node, so it is read only if files are left to delete.
    """
    for entry in list(directory.iterdir()):
        with suppress(OSError):
            kernel.unmount(entry)
            entry.rmdir()
    with suppress(OSError):
        directory.rmdir()
        return
    if points := kernel.mounts_below(directory):
        for point in points:
            with suppress(OSError):
                kernel.unmount(point)
        if remaining := kernel.mounts_below(directory):
            raise ConfigError(f"{remaining[0]} is still mounted, so the pod's files were not deleted: unmount it")
    shutil.rmtree(directory, ignore_errors=True)


def _setup_error(volume: Volume, error: Exception) -> VolumeError:
    return VolumeError(volume.name, setup_failure(volume, error))


def _comes_from_api(volume: Volume) -> bool:
    """Whether a volume is none of emptyDir, hostPath and plug-in volumes. This includes unknown sources."""
    return volume.empty_dir is None and volume.host_path is None and not claims.is_served(volume)


def _is_read_only(volume: Volume) -> bool:
    """Whether a pod asks for its claim to be read only."""
    return bool((volume.persistent_volume_claim or volume.csi or volume.nfs or {}).get("readOnly"))


def _has_payload(volume: Volume) -> bool:
    """Whether the agent writes a volume's files."""
    return _comes_from_api(volume) and volume.image is None
