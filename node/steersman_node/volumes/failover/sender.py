"""Serves the snapshots of this node's replicated volumes to the nodes that keep their failover copies.

The application comes first: nothing here is in its write path, and a volume that gets too full loses its snapshots.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import subprocess
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl

import msgspec
from prometheus_client import Gauge

from steersman.clock import Clock
from steersman_common.text.shell import shell_command
from steersman_common.transport.httpserver import PLAIN, Response, Stream
from steersman_common.volumes import failover, local
from steersman_common.volumes.archives import environment
from steersman_node.host.isolation import Sleep, in_thread
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.copying.filecopy import ending_with_agent
from steersman_node.volumes.diskimages import btrfs
from steersman_node.volumes.failover import protocol, snapshots
from steersman_node.volumes.failover.protocol import Question
from steersman_node.volumes.layouts.btrfsimage import BtrfsImage, stable_message, unmount_leftovers
from steersman_node.volumes.records import inventory, provisioned
from steersman_node.volumes.records.lineage import Stage

log = logging.getLogger(__name__)

CHUNK: Final = 1 << 20
TICK_S: Final = 0.5  # how often the free space of each volume is checked
WHOLE_EVERY: Final = 60  # failures of `btrfs send`. A whole snapshot may get through, but is expensive to try
LONG_PATH: Final = "Btrfs cannot send a path of more than 4095 bytes. Find it in the volume, and shorten or delete it"


@dataclass(slots=True)
class _Link:
    """What is known of one failover copy. Times are monotonic.

    Attributes:
        copied_at: the moment that the copy has; None until its node has said that it has one.
        own_problem: why this node could not serve the last request.
        send_problem: why `btrfs send` has failed `failed_sends` times in a row.
        tries_whole: the next stream is a whole snapshot.
        is_cleared: the volume is too full, and its snapshots were deleted.
    """

    node: str
    since: float
    asked_at: float | None = None
    copied_at: float | None = None
    question: Question | None = None
    own_problem: str = ""
    send_problem: str = ""
    failed_sends: int = 0
    tries_whole: bool = False
    is_cleared: bool = False
    sending: subprocess.Popen[bytes] | None = None
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    def stop_sending(self) -> None:
        """Btrfs does not delete a snapshot that is being sent. This blocks."""
        if (process := self.sending) is not None:
            process.kill()
            process.wait()

    def note_end(self, process: subprocess.Popen[bytes]) -> None:
        """Record how a stream has ended. The other node sees only that it was cut. This blocks."""
        assert process.stderr is not None
        message = " ".join(process.stderr.read().decode(errors="replace").split())
        if process.wait() == 0:
            self.send_problem, self.failed_sends = "", 0
        elif process.returncode > 0 and os.strerror(errno.EAGAIN) not in message:  # old kernels wait for a relocation
            is_long = os.strerror(errno.ENAMETOOLONG) in message
            self.send_problem = LONG_PATH if is_long else f"btrfs send failed: {stable_message(message)}"
            self.tries_whole = self.failed_sends % WHOLE_EVERY == 0
            self.failed_sends += 1


class Sender:
    """The replicated volumes of the node `node`. `stage_of` says how far a backup has come with a path."""

    def __init__(
        self,
        node: str,
        volumes: Mapping[str, PersistentVolume],
        notes: Path,
        stage_of: Callable[[Path], Stage],
        ages: Gauge,
        clock: Clock,
        sleep: Sleep,
    ) -> None:
        self._node = node
        self._volumes = volumes
        self._notes = notes
        self._stage_of = stage_of
        self._ages = ages
        self._clock = clock
        self._sleep = sleep
        self._links: dict[str, _Link] = {}  # by the volume's UID

    def _is_own(self, volume: PersistentVolume) -> bool:
        return failover.is_replicated(volume) and local.node_of(volume) == self._node

    def _link(self, volume: PersistentVolume) -> _Link:
        link = self._links.get(volume.uid)
        if link is None or link.node != failover.node_of(volume):
            sending = link.sending if link else None
            link = self._links[volume.uid] = _Link(failover.node_of(volume), self._clock.monotonic(), sending=sending)
        return link

    async def serve(self, asking_node: str, query: str) -> Response:
        """Answer a request, whose caller has been authenticated as a node."""
        try:
            question = msgspec.convert(dict(parse_qsl(query)), Question, strict=False)
        except msgspec.ValidationError as error:
            return Response(400, PLAIN, f"{error}\n".encode())
        volume = self._volumes.get(question.volume)
        is_known = volume is not None and self._is_own(volume) and volume.uid == question.uid
        if volume is None or not is_known or not asking_node or failover.node_of(volume) != asking_node:
            return Response(403, PLAIN, f"{self._node} does not have this volume for {asking_node}\n".encode())
        if failover.PROMOTE in volume.metadata.annotations:
            return Response(503, PLAIN, b"the volume is being promoted\n")
        link, path = self._link(volume), provisioned.path_of(volume)
        async with link.lock:
            asked_at = link.asked_at = self._clock.monotonic()
            if link.tries_whole and not question.only_reports:
                question, link.tries_whole = msgspec.structs.replace(question, wants_all=True), False
            try:
                await in_thread(link.stop_sending)
                found = await in_thread(snapshots.next_round, volume, question, lambda: self._stage_of(path))
            except snapshots.DivergedError:
                link.question, link.copied_at = question, None
                return Response(protocol.DIVERGED, PLAIN, b"")
            except OSError as error:
                link.own_problem = stable_message(error)
                return Response(503, PLAIN, f"{link.own_problem}\n".encode())
            finally:
                link.is_cleared = False
            link.question, link.copied_at = question, asked_at - question.age_s if question.number else None
        if found is None:
            return Response(protocol.NOTHING, PLAIN, b"")
        link.own_problem = ""
        headers = [f"{protocol.OFFER}: {msgspec.json.encode(found.offer).decode()}"]
        if not found.is_new:
            link.copied_at = asked_at
            return Response(protocol.NOTHING, PLAIN, b"", headers)
        return Response(
            protocol.STREAM, "application/octet-stream", b"", headers, Stream(None, _send(volume, found, link))
        )

    def problem(self, volume: PersistentVolume) -> str:
        """Say why a volume's failover copy is missing or too old. The text has no figure that keeps changing."""
        link, now = self._link(volume), self._clock.monotonic()
        if not link.node or (link.copied_at is not None and now - link.copied_at <= failover.MAX_AGE_S):
            return ""
        if link.lock.locked() and failover.is_stalled(volume):
            return failover.stalled_message(volume)  # the request that hangs has not ended
        is_silent = link.sending is None and now - (link.asked_at or link.since) > failover.MAX_AGE_S
        if link.asked_at is None and not is_silent:
            return volume.metadata.annotations.get(failover.PROBLEM, "")  # this agent or the copy is new
        if is_silent:
            remove = shell_command("steer delete node {}", link.node)
            reason = (
                f"{link.node} is off, or cannot reach the kubelet API of {self._node}. If it is gone for good, run "
                f"`{remove}`, and another node gets the copy"
            )
        else:
            reported = link.question.problem[: protocol.MAX_PROBLEM] if link.question else ""
            reason = link.own_problem or ". ".join(filter(None, (link.send_problem, reported)))
        if link.question is not None and link.copied_at is not None:
            reason = reason or "The changes take longer than that to send"
            return failover.outdated_message(link.node, link.question.time, reason)
        return failover.unconfirmed_message(link.node, reason or failover.lack_of_room(volume))

    async def run(self) -> None:
        """Watch the volumes' free space, and publish the ages of their copies, until cancelled."""
        await in_thread(lambda: unmount_leftovers(inventory.directories(self._notes, ())))
        checks: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                volumes = {volume.uid: volume for volume in self._volumes.values() if self._is_own(volume)}
                for uid in self._links.keys() - volumes.keys():
                    group.create_task(in_thread(self._links.pop(uid).stop_sending))
                checks = {uid: check for uid, check in checks.items() if not check.done()}
                self._ages.clear()
                for uid, volume in volumes.items():
                    link, claim = self._link(volume), volume.spec.get("claimRef") or {}
                    if link.copied_at is not None:
                        age_s = self._clock.monotonic() - link.copied_at
                        self._ages.labels(claim.get("namespace", ""), claim.get("name", "")).set(age_s)
                    if uid not in checks:  # a disk that hangs delays no other volume
                        checks[uid] = group.create_task(in_thread(_make_room, volume, link))
                await self._sleep(TICK_S if volumes else 10 * TICK_S)


def _make_room(volume: PersistentVolume, link: _Link) -> None:
    path = provisioned.path_of(volume)
    try:
        if not (path.is_mount() and btrfs.is_too_full(path, BtrfsImage(path).image)):
            link.is_cleared = False
        elif not link.is_cleared:
            link.own_problem = snapshots.TOO_FULL
            link.stop_sending()
            snapshots.delete_all(volume)
            link.is_cleared = True
    except OSError as error:
        log.warning("cannot delete the snapshots of volume %s, which is nearly full: %s", volume.name, error)


async def _send(volume: PersistentVolume, found: snapshots.Round, link: _Link) -> AsyncGenerator[bytes, None]:
    """Yield a snapshot's stream. If this fails, the stream lacks its end marker, so the other node discards it."""
    stack, loop, reader = ExitStack(), asyncio.get_running_loop(), asyncio.StreamReader(CHUNK)
    mounting = asyncio.ensure_future(
        in_thread(stack.enter_context, BtrfsImage(provisioned.path_of(volume)).all_subvolumes())
    )
    process = transport = None
    try:
        top = await asyncio.shield(mounting)
        parent = ("-p", str(top / found.parent)) if found.parent else ()
        command = ending_with_agent("btrfs", "--quiet", "send", *parent, str(top / str(found.offer.number)))
        # Not in a thread, whose end would count as that of the agent.
        process = link.sending = subprocess.Popen(  # noqa: ASYNC220
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment()
        )
        transport, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), process.stdout)
        while chunk := await reader.read(CHUNK):
            yield chunk
        await in_thread(link.note_end, process)
    finally:
        if transport is not None:
            transport.close()
        if process is not None:
            process.kill()
            await in_thread(process.wait)
            assert process.stderr is not None
            process.stderr.close()
            link.sending = None if link.sending is process else link.sending
        with suppress(OSError):
            await mounting
            await in_thread(stack.close)
