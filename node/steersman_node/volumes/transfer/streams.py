"""Serves the call `Streams.Volumes` (see streams.proto).

Each call runs in a thread of its own from start to end, because nearly every step waits for a disk. When the stream
breaks, the thread's next send or receive fails, and it cleans up. A volume has at most one transfer at a time.
"""

from __future__ import annotations

import asyncio
import hashlib
import io
import threading
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, Protocol, TypeVar

import msgspec

from steersman.types.core import Pod
from steersman.v1 import streams_pb2 as pb
from steersman_common import strictpath
from steersman_common.gate.erasing import Overwrite, PathUser
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import stamps
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.local import IN_PLACE, is_local
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.oci.cgroups import pod_path
from steersman_node.state.assignments import Assignments
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.copying.filecopy import Check
from steersman_node.volumes.files import archives
from steersman_node.volumes.files.fingerprint import lasting_fingerprint
from steersman_node.volumes.files.usage import tree_size
from steersman_node.volumes.records import inventory, lineage, pathusers, provisioned, userdirectories
from steersman_node.volumes.records.lineage import Stage
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.transfer import conversion, export, steps
from steersman_node.volumes.transfer.restore import DataExistsError, Restore, Target
from steersman_node.volumes.trash.trash import Trash

T = TypeVar("T")
Frame = pb.StreamFrame

POLL_S: Final = 0.2  # how soon a waiting thread notices that its stream broke
BUSY_WAIT_S: Final = 30.0  # how long to wait for a volume's previous transfer to clean up


class Peer(Protocol):
    """The client's side of the stream."""

    gone: asyncio.Event

    async def send(self, frame: Frame) -> None: ...
    async def receive(self) -> Frame: ...


class _BlockingPeer:
    """A peer for use in a thread. Its methods raise ConnectionError when the stream is closed.

    While they wait for the client, they call `check`, and pass its errors on.
    """

    def __init__(self, peer: Peer) -> None:
        self._peer = peer
        self._loop = asyncio.get_running_loop()
        self.closed = False
        self.sending: Future[None] | None = None  # cancelling it would end the call without its error message

    def send(self, frame: Frame, check: Check = lambda: None) -> None:
        self.sending = self._start(lambda: self._peer.send(frame))
        self._wait(self.sending, check)

    def receive(self, check: Check) -> Frame:
        receiving = self._start(self._peer.receive)
        try:
            return self._wait(receiving, check)
        finally:
            receiving.cancel()

    def _start(self, call: Callable[[], Coroutine[Any, Any, T]]) -> Future[T]:
        if self.closed:
            raise ConnectionError("the client is gone")
        return asyncio.run_coroutine_threadsafe(call(), self._loop)

    def _wait(self, future: Future[T], check: Check) -> T:
        while not self.closed and not self._peer.gone.is_set():
            with suppress(TimeoutError):
                return future.result(POLL_S)
            check()
        future.cancel()
        raise ConnectionError("the client is gone")


class VolumeStreams:
    """The volume transfers of one node. `notes` is the directory of the agent's volume records (see `provisioned`).

    `docker_volume` returns the directory of one of Docker's volumes, by its name.
    """

    def __init__(
        self,
        assignments: Assignments,
        notes: Path,
        cgroup_parent: str,
        trash: Trash,
        room: Room,
        docker_volume: Callable[[str], Path],
        find: userdirectories.Find = Path,
    ) -> None:
        self._find = find
        self._docker_volume = docker_volume
        self._room = room
        self._assignments = assignments
        self._notes = notes
        self._cgroup_parent = cgroup_parent
        self._trash = trash
        self._busy: set[Path] = set()
        self._uncopied: set[Path] = set()
        self._busy_changed = threading.Condition()

    async def serve(self, start: pb.VolumesStart, peer: Peer) -> None:
        """Serve one call, up to its last frame."""
        blocking_peer = _BlockingPeer(peer)
        try:
            await in_thread(self._transfer, start, blocking_peer)
            last = Frame(exit=pb.ExitStatus())
        except DataExistsError as error:
            last = Frame(refused=Frame.Refused(code=409, reason="AlreadyExists", message=str(error)))
        except export.DataMissingError as error:
            last = Frame(refused=Frame.Refused(code=410, reason="Gone", message=str(error)))
        except export.MomentLostError as error:
            last = Frame(refused=Frame.Refused(code=410, reason="Expired", message=str(error)))
        except ConfigError as error:
            last = Frame(refused=Frame.Refused(code=400, reason="BadRequest", message=str(error)))
        except OSError as error:
            last = Frame(refused=Frame.Refused(code=500, reason="InternalError", message=str(error)))
        finally:
            blocking_peer.closed = True
        if blocking_peer.sending is not None and not blocking_peer.sending.done():
            await asyncio.wrap_future(blocking_peer.sending)
        await peer.send(last)

    def _transfer(self, start: pb.VolumesStart, peer: _BlockingPeer) -> None:
        if start.docker_volume and start.mode == start.EXPORT_UNUSED:
            _send_docker_volume(peer, partial(self._docker_volume, start.docker_volume))
            return
        only_reads = start.mode in (start.EXPORT, start.EXPORT_UNUSED, start.EXPORT_STEPS)
        volumes = [self._volume_for(_decode(document), only_reads=only_reads) for document in start.volumes]
        with self._exclusive({provisioned.path_of(volume) for volume in volumes}):
            if start.mode in (start.EXPORT, start.EXPORT_UNUSED):
                self._export(start, volumes, peer)
            elif start.mode == start.EXPORT_STEPS:
                self._export_steps(start, volumes, peer)
            elif start.mode in (start.IMPORT, start.IMPORT_OVERWRITE) and len(volumes) == 1:
                self._import(start, volumes[0], peer)
            elif start.mode == start.CONVERT and len(volumes) == 1:
                self._convert(volumes[0], peer)
            else:
                raise ConfigError("the call must export volumes, or import or convert exactly one")

    def _volume_for(self, named: PersistentVolume, *, only_reads: bool) -> PersistentVolume:
        """Return the volume to transfer. A request cannot choose the path of a directory in place, or write there."""
        if not only_reads or IN_PLACE not in named.metadata.annotations:
            _check_provisioned(named)
            return named
        volume = self._assignments.volumes.get(named.name)
        if volume is None or volume.uid != named.uid or not userdirectories.is_in_place(volume):
            raise ConfigError(f"{named.name} is not a directory in place on this node: see `steer volume list`")
        return userdirectories.located(volume, self._find)

    @contextmanager
    def _exclusive(self, paths: set[Path]) -> Iterator[None]:
        with self._busy_changed:
            if not self._busy_changed.wait_for(lambda: self._busy.isdisjoint(paths), BUSY_WAIT_S):
                raise ConfigError("another backup, restore or move is using the volume: try again when it has finished")
            self._busy |= paths
        try:
            yield
        finally:
            with self._busy_changed:
                self._busy -= paths
                self._uncopied -= paths
                self._busy_changed.notify_all()

    def stage_of(self, path: Path) -> Stage:
        """Return how far a transfer of the volume at a path has come."""
        if path in self._uncopied:
            return Stage.BEFORE_COPY
        return Stage.READING if path in self._busy else Stage.NONE

    def _pods_using(self, volume: PersistentVolume) -> list[Pod]:
        return pathusers.pods_using(volume, list(self._assignments.pods.values()))

    def _cgroups_of(self, volume: PersistentVolume) -> list[str]:
        """Return the cgroups of the pods that can write to a volume. Other projects may use a directory in place too."""
        volumes = [volume]
        if userdirectories.is_in_place(volume):
            assigned = dict(self._assignments.volumes)
            volumes += userdirectories.overlapping(assigned.get(volume.name, volume), assigned.values())
        return sorted({pod_path(self._cgroup_parent, pod.uid) for each in volumes for pod in self._pods_using(each)})

    def _lineage(self, start: pb.VolumesStart, volume: PersistentVolume) -> str:
        if userdirectories.is_in_place(volume):
            return ""
        with provisioned.volume_lock(volume):
            in_use = start.mode == start.EXPORT and bool(self._pods_using(volume))
            text = lineage.before_copy(volume, in_use=in_use).text
            if text and start.mode == start.EXPORT:
                self._uncopied.add(provisioned.path_of(volume))
            return text

    def _export(self, start: pb.VolumesStart, volumes: Sequence[PersistentVolume], peer: _BlockingPeer) -> None:
        known = {}
        if start.wants_layers and start.mode == start.EXPORT:
            known = _ask_for_stamps(peer, volumes)
        lineages = []
        if start.wants_lineage:
            for volume in volumes:
                lineages.append(self._lineage(start, volume))
        opened: AbstractContextManager[export.Sources]
        if start.mode == start.EXPORT_UNUSED:
            opened = nullcontext(export.unused(volumes, self._notes))
        else:
            limit_s = start.max_freeze_seconds
            opened = export.captured(
                volumes,
                self._cgroups_of,
                self._notes,
                limit_s,
                self._room,
                known,
                may_stop_writes=start.may_stop_writes,
            )
        with opened as sources:
            self._uncopied -= set(map(provisioned.path_of, volumes))
            ready = pb.VolumesReady(
                live_reason=sources.live_reason,
                lineages=lineages,
                layered=list(sources.layers),
                plain_reasons=sources.plain_reasons,
                stops_writes=sources.stops_writes,
            )
            peer.send(Frame(volumes_ready=ready), sources.check)
            for volume, path in zip(volumes, sources.paths, strict=True):
                _send_volume(peer, volume, path, sources)

    def _export_steps(self, start: pb.VolumesStart, volumes: Sequence[PersistentVolume], peer: _BlockingPeer) -> None:
        def send(volume: PersistentVolume, sources: export.Sources) -> None:
            peer.send(Frame(volumes_ready=pb.VolumesReady(layered=[volume.name])), sources.check)
            _send_volume(peer, volume, sources.paths[0], sources)

        export.unused(volumes, self._notes)
        known = _ask_for_stamps(peer, volumes)
        steps.Stepper(volumes, self._notes, self._room, known).run(start.max_steps, send)

    def _overwrite_request(self, volume: PersistentVolume) -> Overwrite:
        """Collect the current facts for the gate. Raises ConfigError if another command has created the volume."""
        assigned = dict(self._assignments.volumes)
        if volume.name in assigned and not volume.uid:
            raise ConfigError(f"another command has created the volume {volume.name} meanwhile: repeat the command")
        users = pathusers.provisioned(other for other in assigned.values() if other.name != volume.name)
        if volume.name not in assigned:
            users += pathusers.of_users(assigned.values(), list(self._assignments.pods.values()))
            users += [PathUser("a volume in the trash", path) for path in self._trash.paths()]
        return Overwrite(str(provisioned.path_of(volume)), users, [pod.key for pod in self._pods_using(volume)])

    def _import(self, start: pb.VolumesStart, volume: PersistentVolume, peer: _BlockingPeer) -> None:
        if not start.hold:
            raise ConfigError("an import must set `hold`, so the volume was not changed: use a current steer")
        overwrite = start.mode == start.IMPORT_OVERWRITE
        keeps_old_data = bool(start.spare_bytes)
        assigned = self._assignments.volumes.get(volume.name)
        is_assigned = assigned is not None and not userdirectories.is_in_place(assigned)
        restore = Restore(
            volume,
            self._notes,
            lambda: self._overwrite_request(volume),
            overwrite=overwrite,
            is_assigned=is_assigned,
            renames_orphan=start.renames_orphan,
        )
        with restore.directory(self._room, keeps_old_data=keeps_old_data) as target:
            peer.send(Frame(volumes_ready=pb.VolumesReady(holds=True)))  # Serves 0.9.0: its steer reads `holds`
            _unpack(peer, target, block=provisioned.is_block(volume))
            sealed = target.seal()
            peer.send(Frame(volumes_ready=pb.VolumesReady()))
            if not peer.receive(target.allowance.check).HasField("volume_end"):
                raise ConfigError("the import was cancelled, so the volume was not changed")
            try:
                with provisioned.volume_lock(volume):  # no pod may write before the lineage is recorded
                    layout = restore.commit(sealed)
                    lineage.record(volume, Lineage.parse(start.lineage))
            finally:
                self._trash.collect_replaced()
        peer.send(Frame(volume_end=pb.VolumeEnd(layout=layout, replaced=restore.replaced)))

    def _conversion_request(self, volume: PersistentVolume) -> Overwrite:
        """The old image is deleted, so nobody may write to it through a hostPath either."""
        users = pathusers.of_users(list(self._assignments.volumes.values()), list(self._assignments.pods.values()))
        return Overwrite(str(provisioned.path_of(volume)), users, [pod.key for pod in self._pods_using(volume)])

    def _convert(self, named: PersistentVolume, peer: _BlockingPeer) -> None:
        def report(size: int) -> None:
            peer.send(Frame(volumes_ready=pb.VolumesReady(copied_bytes=size)))

        volume = self._assignments.volumes.get(named.name)
        if volume is None or volume.uid != named.uid or provisioned.to_delete(volume):
            raise ConfigError(f"{named.name} is not on this node any more: see `steer volume list`")
        total_bytes = conversion.required_bytes(volume, self._notes, self._room)
        peer.send(Frame(volumes_ready=pb.VolumesReady(total_bytes=total_bytes)))
        if not peer.receive(lambda: None).HasField("volume_end"):
            raise ConfigError("the move was cancelled, so the volume was not changed")
        conversion.convert(volume, self._notes, self._room, lambda: self._conversion_request(volume), report)
        peer.send(Frame(volume_end=pb.VolumeEnd()))


def _ask_for_stamps(peer: _BlockingPeer, volumes: Sequence[PersistentVolume]) -> dict[str, set[bytes]]:
    peer.send(Frame(volumes_ready=pb.VolumesReady(wants_stamps=True)))
    known = {}
    for volume in volumes:
        known[volume.name] = _receive_stamps(peer)
    return known


def _receive_stamps(peer: _BlockingPeer) -> set[bytes]:
    content = bytearray()
    while (frame := peer.receive(lambda: None)).WhichOneof("frame") == "stdin":
        content += frame.stdin
        if len(content) > stamps.MAX_LIST_BYTES:
            raise ConfigError(f"the list of stamps exceeds {stamps.MAX_LIST_BYTES >> 20} MiB")
    if frame.volume_end.sha256 != hashlib.sha256(content).hexdigest():
        raise ConfigError("the list of stamps is incomplete or damaged")
    return set(bytes(content).split())


def _send_volume(peer: _BlockingPeer, volume: PersistentVolume, path: Path, sources: export.Sources) -> None:
    changed = threading.Event() if sources.live_reason else None
    if layer := sources.layers.get(volume.name):
        files = io.BytesIO(stamps.encode(layer.files))
        sha256 = _send_chunks(peer, iter(lambda: files.read(archives.CHUNK), b""), sources.check)
        peer.send(Frame(volume_end=pb.VolumeEnd(sha256=sha256)))
    if provisioned.is_block(volume) or strictpath.is_dir(path):
        names = layer.names if layer else None
        archive = archives.packing(path, block=provisioned.is_block(volume), changed=changed, names=names)
    else:
        archive = archives.reading(path)
    with archive as chunks:
        sha256 = _send_chunks(peer, chunks, sources.check)
    sources.confirm(volume.name)
    peer.send(Frame(volume_end=pb.VolumeEnd(sha256=sha256, files_changed=changed is not None and changed.is_set())))


def _send_docker_volume(peer: _BlockingPeer, find_unused: Callable[[], Path]) -> None:
    """Nothing keeps Docker from starting a container meanwhile, so the archive ends only if the volume is as before."""
    directory = find_unused()
    before = lasting_fingerprint(directory)
    peer.send(Frame(volumes_ready=pb.VolumesReady(total_bytes=tree_size(directory)[0], fingerprint=before)))
    with archives.packing(directory) as chunks:
        sha256 = _send_chunks(peer, chunks, lambda: None)
    if lasting_fingerprint(find_unused()) != before:
        raise ConfigError(f"the files in {directory} changed during the copy: stop the program that writes to them")
    peer.send(Frame(volume_end=pb.VolumeEnd(sha256=sha256)))


def _send_chunks(peer: _BlockingPeer, chunks: Iterator[bytes], check: Check) -> str:
    """Returns their checksum."""
    digest = hashlib.sha256()
    for chunk in chunks:
        digest.update(chunk)
        check()
        peer.send(Frame(stdout=chunk), check)
    return digest.hexdigest()


def _unpack(peer: _BlockingPeer, target: Target, *, block: bool) -> None:
    digest = hashlib.sha256()
    target.check_room()
    with target.allowance.enforced(), archives.unpacking(target.directory, block=block) as write:
        while (frame := peer.receive(target.check_room)).WhichOneof("frame") == "stdin":
            chunk = frame.stdin  # each access copies it
            digest.update(chunk)
            write(chunk)
            target.check_room()
        if frame.volume_end.sha256 != digest.hexdigest():
            raise ConfigError("the archive is incomplete or damaged, so the volume was not changed")


def _decode(document: bytes) -> PersistentVolume:
    try:
        volume = PersistentVolume.decode(document)
        provisioned.path_of(volume)
        provisioned.size_of(volume)
    except (msgspec.MsgspecError, KeyError, TypeError, ValueError) as error:
        raise ConfigError(f"the call does not name a local PersistentVolume: {error!r}") from None
    return volume


def _check_provisioned(volume: PersistentVolume) -> None:
    """Raise ConfigError unless the cluster provisioned a volume, so that no other host path is accessible."""
    path = provisioned.path_of(volume)
    named_as_volume = (
        inventory.VOLUME_NAME.fullmatch(path.name) and not path.suffix and volume.name.startswith(path.name)
    )
    if not (is_local(volume) and path.is_absolute() and named_as_volume and "/" not in volume.name):
        raise ConfigError(f"{volume.name} was not provisioned by the cluster")
