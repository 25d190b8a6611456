"""The loops that clone and delete this node's provisioned volumes, and the names that the node reports for them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman.types.core import Pod
from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.local import is_local, name_on_node
from steersman_common.volumes.room import NoRoomError, Space
from steersman_node.host.isolation import InThread, Sleep
from steersman_node.runtime.oci.cgroups import pod_path
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.copying import freezing
from steersman_node.volumes.records import pathusers, staging
from steersman_node.volumes.records.provisioned import RETRY_S, path_of, to_delete
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.transfer import conversion
from steersman_node.volumes.trash import erasure
from steersman_node.volumes.upkeep import clones

log = logging.getLogger(__name__)

# A clone that did not fit would freeze its source and fill the disk again. So it is retried when the disk can spare
# this much more, or after so many rounds of RETRY_S, because the source may have shrunk. A torn clone, which would pause its
# source again, waits as long.
MORE_ROOM: Final = Space(size=1 << 20, inodes=100)
WAITING_ROUNDS: Final = 60


@dataclass(slots=True)
class _Misfit:
    """A clone that did not fit into `spare`. Without that, it was torn."""

    spare: Space | None
    message: str
    rounds: int = 0


class ProvisionedVolumes:
    """Clones and deletes the node's provisioned volumes. `failed` gets a volume that cannot be cloned, and the reason."""

    def __init__(
        self,
        volumes: Mapping[str, PersistentVolume],
        pods: Mapping[str, Pod],
        notes: Path,
        changed: Callable[[], None],
        in_thread: InThread,
        sleep: Sleep,
        failed: Callable[[PersistentVolume, str], None],
        room: Room,
        cgroup_parent: str,
    ) -> None:
        self._volumes = volumes
        self._pods = pods
        self._notes = notes
        self._changed = changed
        self._in_thread = in_thread
        self._sleep = sleep
        self._failed = failed
        self._room = room
        self._cgroup_parent = cgroup_parent
        self._misfits: dict[str, _Misfit] = {}  # by uid
        self._deleted: set[str] = set()  # uids of deleted volumes
        self._copied: set[str] = set()  # uids of complete clones
        self._copying = ""  # uid of the clone in progress
        self._requested = asyncio.Event()
        self._copy_requested = asyncio.Event()

    def names(self) -> list[str]:
        """Return the names for the node's `status.volumesInUse`, which keeps a PersistentVolume until its data is gone."""
        volumes: Iterable[PersistentVolume] = self._volumes.values()
        return sorted(name_on_node(volume.name) for volume in volumes if is_local(volume) and self._is_present(volume))

    def _is_present(self, volume: PersistentVolume) -> bool:
        return volume.uid not in self._deleted and (not clones.is_clone(volume) or volume.uid in self._copied)

    def wake(self) -> None:
        """Report changed volumes, and wake the loops that clone and delete.

        New volumes are reported at once, even while a deletion is running. Otherwise their PersistentVolumes could be
        removed before their data.
        """
        self._changed()
        self._requested.set()
        self._copy_requested.set()

    async def copy(self) -> None:
        """Create the requested clones, until cancelled."""
        await self._in_thread(freezing.thaw, self._notes)
        await self._in_thread(freezing.resume_pods, self._cgroup_parent)
        await self._in_thread(conversion.sweep, self._notes)
        await self._in_thread(staging.sweep, self._notes)
        while True:
            await self._copy_requested.wait()
            self._copy_requested.clear()
            self._misfits = {v.uid: self._misfits[v.uid] for v in self._volumes.values() if v.uid in self._misfits}
            self._copied &= {volume.uid for volume in self._volumes.values()}
            for name in list(self._volumes):
                volume = self._volumes.get(name)
                if volume is None or not clones.is_clone(volume) or volume.uid in self._copied:
                    continue
                self._copying = volume.uid
                try:
                    await self._in_thread(self._clone, volume, list(self._volumes.values()))
                except (ConfigError, OSError) as error:
                    self._failed(volume, str(error))
                    self._copy_requested.set()
                else:
                    self._copied.add(volume.uid)
                    self._changed()
                self._copying = ""
                self._requested.set()  # it may have been marked for deletion meanwhile
            if self._copy_requested.is_set():
                await self._sleep(RETRY_S)

    def _clone(self, volume: PersistentVolume, volumes: Iterable[PersistentVolume]) -> None:
        """Create a clone, unless it has just failed to fit. Blocks, and raises ConfigError or OSError."""
        spare = self._room.spare(next(parent for parent in path_of(volume).parents if strictpath.exists(parent)))
        if (misfit := self._misfits.get(volume.uid)) and misfit.rounds < WAITING_ROUNDS:
            misfit.rounds += 1
            if misfit.spare is None or (
                spare.size < misfit.spare.size + MORE_ROOM.size
                and spare.inodes < misfit.spare.inodes + MORE_ROOM.inodes
            ):
                raise NoRoomError(misfit.message)
        try:
            clones.create(volume, self._notes, self._room, volumes, self._cgroups_of)
        except (NoRoomError, clones.TornError) as error:
            self._misfits[volume.uid] = _Misfit(spare if isinstance(error, NoRoomError) else None, str(error))
            raise

    def _cgroups_of(self, volume: PersistentVolume) -> list[str]:
        pods = pathusers.pods_using(volume, list(self._pods.values()))
        return [pod_path(self._cgroup_parent, pod.uid) for pod in pods]

    async def run(self) -> None:
        """Delete the volumes that are marked for deletion, until cancelled."""
        while True:
            await self._requested.wait()
            self._requested.clear()
            self._deleted &= {volume.uid for volume in self._volumes.values()}
            skipped = {*self._deleted, self._copying}
            for volume in [
                candidate
                for candidate in self._volumes.values()
                if to_delete(candidate) and candidate.uid not in skipped
            ]:
                users = pathusers.beside_deleted(volume, self._volumes.values(), self._pods.values())
                try:
                    await self._in_thread(erasure.delete_volume, volume, self._notes, users)
                except (ConfigError, OSError) as error:
                    log.warning("cannot delete volume %s, will retry: %s", volume.name, error)
                    self._requested.set()
                else:
                    self._deleted.add(volume.uid)
            self._changed()
            if self._requested.is_set():
                await self._sleep(RETRY_S)
