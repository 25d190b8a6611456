"""Keeps the failover copies on this node up to date. Each has a task of its own, so a slow link delays no other."""

from __future__ import annotations

import asyncio
import http.client
import logging
import math
import socket
import ssl
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

import msgspec

from steersman.clock import Clock, parse_time, rfc3339
from steersman.v1 import node_pb2
from steersman_common.kubelet.sources import ConfigError
from steersman_common.transport.httpserver import RESPONSE_TIMEOUT_S
from steersman_common.volumes import failover, local
from steersman_common.volumes.failover import FailoverCopy, FailoverSource
from steersman_common.volumes.room import NoRoomError
from steersman_node.host.isolation import Sleep, in_thread
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.failover import copies, protocol, streams
from steersman_node.volumes.failover.protocol import Offer, Question
from steersman_node.volumes.failover.silence import Silence
from steersman_node.volumes.layouts.btrfsimage import BtrfsImage, stable_message
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space.room import Room

log = logging.getLogger(__name__)

CHUNK: Final = 1 << 20
CONNECT_S: Final = 5.0
READ_S: Final = RESPONSE_TIMEOUT_S - 5  # before the other node gives up, which would look like its restart
RETRY_S: Final = 5.0
MOVING_PERIOD_S: Final = 0.5  # a move waits for the next round
TICK_S: Final = 10.0
REPORT_S: Final = 2.0
MAX_FAILURES: Final = 3  # in a row, before a whole snapshot is asked for, or a deleted volume's copy is kept
# A stream that did not fit would fill the disk again. The next one waits so many times as long as that one has taken.
PAUSE_FACTOR, MAX_PAUSE_S = 10, 600.0
UNASSIGNED_TICKS: Final = 6  # a volume that moves has no PersistentVolume for a moment


class _Rounds:
    """Fetches one volume from one node. `round` blocks, and `stop` may be called meanwhile."""

    def __init__(self, source: FailoverSource, receiver: Receiver) -> None:
        self.source = source
        self.latest: FailoverCopy | None = None  # may have a later time than the record
        self.woken = asyncio.Event()
        self.silence = Silence(receiver.clock.monotonic())
        self._receiver = receiver
        self._problem = ""
        self._copied_at: float | None = None  # monotonic
        self._socket: socket.socket | None = None
        self._is_stopped = False
        self._bad_streams = 0
        self._is_doubled = False
        self._paused_until = -math.inf

    def stop(self) -> None:
        self._is_stopped = True
        with suppress(OSError):
            if self._socket is not None:
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)  # below TLS, which another thread is using

    def round(self) -> float:
        """Bring the copy up to date, and return the seconds from the start of this round to that of the next."""
        volume = PersistentVolume.from_dict(self.source.spec.volume)
        if failover.PROMOTE in volume.metadata.annotations:
            self.silence.answered(self._receiver.clock.monotonic())  # nothing is asked meanwhile
            return MOVING_PERIOD_S
        if self._receiver.clock.monotonic() < self._paused_until:
            self._report(volume)
            return RETRY_S
        try:
            has_news = self._fetch(volume)
        except (ConfigError, OSError, http.client.HTTPException, msgspec.MsgspecError) as error:
            problem = f"{self._receiver.node}: {stable_message(error)}"
            self._bad_streams += isinstance(error, streams.StreamError)
            self._is_doubled = isinstance(error, streams.ImageFullError)
            if isinstance(error, NoRoomError) and self.latest is None:
                problem = f"{self._receiver.node} {failover.NO_ROOM}: {error}"
            if problem != self._problem and not self._is_stopped:
                log.warning("cannot update the failover copy of volume %s: %s", volume.name, error)
            self._problem, has_news = problem, True
        else:
            self._problem, self._bad_streams, self._is_doubled = "", 0, False
        if has_news:
            self._report(volume)
        if local.MOVING_TO in volume.metadata.annotations:
            return MOVING_PERIOD_S
        return RETRY_S if self._problem or self.latest is None else failover.PERIOD_S

    def _report(self, volume: PersistentVolume) -> None:
        with suppress(OSError, http.client.HTTPException), self._request(volume, only_reports=True):
            pass

    def discard(self) -> None:
        """Delete the copy of a deleted volume, if its node answers that it still has the data. It may just have died."""
        volume = PersistentVolume.from_dict(self.source.spec.volume)
        path = provisioned.path_of(volume)
        with self._locked(path):
            self._load(path)
            if self.latest is not None:
                with self._request(volume, only_reports=True) as response:
                    if response.status != protocol.NOTHING:
                        raise OSError(f"{local.node_of(volume)} does not confirm the data")
            copies.discard(path)

    def _fetch(self, volume: PersistentVolume) -> bool:
        """Returns whether the copy has changed."""
        receiver, path = self._receiver, provisioned.path_of(volume)
        if reason := BtrfsImage.unsupported_reason():
            raise OSError(f"{reason}: {failover.NEEDS_BTRFS}")
        with self._locked(path):
            old_node, _, old_uid = volume.metadata.annotations.get(local.MOVED_FROM, "").partition("/")
            if old_node == receiver.node and not receiver.is_in_use(path):
                copies.demote(volume, old_uid)
            self._load(path)
            copies.make_room(volume, receiver.notes, receiver.room, is_doubled=self._is_doubled)
        asked_at, time = receiver.clock.monotonic(), rfc3339(receiver.clock.now())
        with self._request(volume, only_reports=False) as response, self._locked(path):
            if response.status == protocol.DIVERGED:
                copies.keep_as_orphan(path)
                self.latest = self._copied_at = None
                return True
            if response.status not in (protocol.STREAM, protocol.NOTHING):
                raise OSError(
                    f"{local.node_of(volume)} refuses: {response.read(1000).decode(errors='replace').strip()}"
                )
            offer = msgspec.json.decode(response.headers.get(protocol.OFFER, ""), type=Offer)
            if response.status == protocol.NOTHING:
                record = copies.confirm(volume, offer, time)
            else:
                record = self._receive(volume, offer, time, self._chunks(response))
            self.latest, self._copied_at = record.copy, asked_at
            return response.status == protocol.STREAM

    def _chunks(self, response: http.client.HTTPResponse) -> Iterator[bytes]:
        while chunk := response.read1(CHUNK):
            self.silence.answered(self._receiver.clock.monotonic())
            yield chunk

    def _receive(self, volume: PersistentVolume, offer: Offer, time: str, chunks: Iterable[bytes]) -> copies.Record:
        receiver, started_at = self._receiver, self._receiver.clock.monotonic()
        try:
            if self._bad_streams >= MAX_FAILURES and copies.has_other_sector_size(provisioned.path_of(volume)):
                return copies.receive_into_new_image(volume, offer, time, chunks, receiver.room, receiver.notes)
            return copies.receive(volume, offer, time, chunks, receiver.room)
        except NoRoomError:
            now = receiver.clock.monotonic()
            self._paused_until = now + min(MAX_PAUSE_S, PAUSE_FACTOR * (now - started_at))
            raise

    @contextmanager
    def _locked(self, path: Path) -> Iterator[None]:
        with provisioned.lock_at(path):
            if self._is_stopped:  # the copy may have been promoted
                raise OSError("the volume has left that node")
            yield

    def _load(self, path: Path) -> None:
        record, latest = copies.read(path), self.latest
        if record is None:
            self.latest = self._copied_at = None
        elif latest is None or (latest.epoch, latest.number) != (record.copy.epoch, record.copy.number):
            clock = self._receiver.clock
            age_s = max(0.0, (clock.now() - parse_time(record.copy.time)).total_seconds())
            self.latest, self._copied_at = record.copy, clock.monotonic() - age_s

    @contextmanager
    def _request(self, volume: PersistentVolume, *, only_reports: bool) -> Iterator[http.client.HTTPResponse]:
        """Ask the volume's node, whose certificate must have its address."""
        question = Question(
            volume.name,
            volume.uid,
            problem=self._problem[: protocol.MAX_PROBLEM],
            only_reports=only_reports,
            wants_all=self._bad_streams >= MAX_FAILURES,
        )
        if (copy := self.latest) is not None and self._copied_at is not None:
            age_s = self._receiver.clock.monotonic() - self._copied_at
            question = msgspec.structs.replace(
                question, epoch=copy.epoch, number=copy.number, time=copy.time, age_s=age_s
            )
        if self._is_stopped or not self.source.spec.address:
            raise OSError(f"{local.node_of(volume)} serves no kubelet API")
        connection = http.client.HTTPSConnection(
            self.source.spec.address, timeout=CONNECT_S, context=self._receiver.tls()
        )
        with closing(connection):
            try:
                connection.connect()
            except OSError:
                self.silence.unreachable()
                raise
            self.silence.connected(self._receiver.clock.monotonic())
            self._socket = connection.sock
            connection.sock.settimeout(READ_S)
            connection.request("GET", f"/{failover.PATH}?{urlencode(msgspec.structs.asdict(question))}")
            try:
                with connection.getresponse() as response:
                    self.silence.answered(self._receiver.clock.monotonic())
                    yield response
            except TimeoutError:
                self.silence.timed_out()
                raise


class Receiver:
    """The failover copies of the node `node`.

    Args:
        is_in_use: whether a volume of this node, or one in its trash, has a path.
        is_synced: whether `sources` is complete.
        changed: is called when `names` has changed.
        send: sends a message to the control plane, if there is a session.

    Attributes:
        tls: returns a context with the node's certificate. The agent sets it.
    """

    def __init__(
        self,
        node: str,
        sources: Mapping[str, FailoverSource],
        notes: Path,
        room: Room,
        is_in_use: Callable[[Path], bool],
        is_synced: Callable[[], bool],
        changed: Callable[[], None],
        clock: Clock,
        sleep: Sleep,
        send: Callable[[node_pb2.AgentMessage], object] = lambda _message: None,
    ) -> None:
        self._send = send
        self.node = node
        self.notes = notes
        self.room = room
        self.is_in_use = is_in_use
        self.clock = clock
        self.tls: Callable[[], ssl.SSLContext] = ssl.create_default_context
        self._sources = sources
        self._is_synced = is_synced
        self._changed = changed
        self._sleep = sleep
        self._rounds: dict[str, _Rounds] = {}  # by the volume's UID
        self._discarding: set[str] = set()  # UIDs, also of those that are finished
        self._discarded: set[str] = set()
        self._woken = asyncio.Event()

    def names(self) -> list[str]:
        """Return the names for the node's `status.volumesInUse`, which keeps a deleted volume until its copy is gone."""
        return sorted(
            failover.name_on_node(each.name) for each in self._sources.values() if each.uid not in self._discarded
        )

    def on_disk(self) -> list[FailoverCopy]:
        """List the complete copies. Blocks."""
        latest = {(copy.epoch, copy.number): copy for each in list(self._rounds.values()) if (copy := each.latest)}
        found = []
        for path in copies.paths(self.notes):
            with suppress(OSError):  # its rounds report that
                if record := copies.read(path):
                    copy = latest.get((record.copy.epoch, record.copy.number), record.copy)
                    found.append(msgspec.structs.replace(copy, allocated=copies.allocated(path)))
        return found

    def wake(self) -> None:
        """Follow a change of the sources. Rounds that have lost theirs stop at once, before any promotion can start."""
        current = {source.uid: source for source in self._sources.values()}
        for uid, rounds in list(self._rounds.items()):
            source = current.get(uid)
            if source is None or source.spec.discard:
                self._rounds.pop(uid).stop()
                rounds.woken.set()
            elif source != rounds.source:
                if local.MOVING_TO in source.spec.volume["metadata"]["annotations"]:
                    rounds.woken.set()
                rounds.source = source
        self._changed()
        self._woken.set()

    async def run(self) -> None:
        """Run until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._keep_unassigned_as_orphans())
                while True:
                    self._woken.clear()
                    self._discarding &= {source.uid for source in self._sources.values() if source.spec.discard}
                    self._discarded &= self._discarding
                    for source in list(self._sources.values()):
                        if source.spec.discard and source.uid not in self._discarding:
                            self._discarding.add(source.uid)
                            group.create_task(self._discard(source))
                        elif not source.spec.discard and source.uid not in self._rounds:
                            rounds = self._rounds[source.uid] = _Rounds(source, self)
                            group.create_task(self._repeat(rounds))
                    await self._woken.wait()
        finally:
            self._discarding.clear()
            while self._rounds:
                self._rounds.popitem()[1].stop()

    async def _repeat(self, rounds: _Rounds) -> None:
        while self._rounds.get(rounds.source.uid) is rounds:
            rounds.woken.clear()
            started_at = self.clock.monotonic()
            period_s = await self._round(rounds)
            with suppress(TimeoutError):
                async with asyncio.timeout(started_at + period_s - self.clock.monotonic()):
                    await rounds.woken.wait()

    async def _round(self, rounds: _Rounds) -> float:
        """Run a round, which may hang, and report the silence of the volume's node meanwhile."""
        work = asyncio.ensure_future(in_thread(rounds.round))
        try:
            while not work.done():
                await asyncio.wait([work], timeout=REPORT_S)
                volume = PersistentVolume.from_dict(rounds.source.spec.volume)
                if problem := rounds.silence.news(volume, rounds.latest, self.clock.monotonic()):
                    report = node_pb2.UnansweredVolume(
                        name=volume.name, revision=volume.metadata.revision, failover_problem=problem
                    )
                    self._send(node_pb2.AgentMessage(unanswered_volume=report))
            return work.result()
        finally:
            work.cancel()

    async def _discard(self, source: FailoverSource) -> None:
        """A copy that is not deleted becomes an orphan, so that the volume's deletion need not wait."""
        for _ in range(MAX_FAILURES):
            try:
                await in_thread(_Rounds(source, self).discard)
            except (OSError, http.client.HTTPException) as error:
                log.warning("cannot delete the failover copy of volume %s: %s", source.name, error)
                await self._sleep(RETRY_S)
            else:
                break
        self._discarded.add(source.uid)
        self._changed()

    async def _keep_unassigned_as_orphans(self) -> None:
        """A copy that the control plane no longer names may be the last one, so it is never deleted."""
        ticks: dict[Path, int] = {}
        while True:
            await self._sleep(TICK_S)
            present = await in_thread(lambda: set(copies.paths(self.notes)))
            unassigned = present - set(map(_path_of, self._sources.values())) if self._is_synced() else set()
            ticks = {path: ticks.get(path, 0) + 1 for path in unassigned}
            for path in [path for path, count in ticks.items() if count > UNASSIGNED_TICKS]:
                try:
                    await in_thread(copies.keep_as_orphan, path)
                except OSError as error:
                    log.warning("cannot turn the unused failover copy of %s into an orphan: %s", path.name, error)


def _path_of(source: FailoverSource) -> Path:
    return provisioned.path_of(PersistentVolume.from_dict(source.spec.volume))
