"""An agent's side of volume transfers, and a client that sends prepared frames."""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock

from steersman.clock import ManualClock
from steersman.v1 import streams_pb2 as pb
from steersman_common.volumes.failover import REPLICATED
from steersman_common.volumes.local import PROVISIONED_BY, PROVISIONER, SIZE, WATCHED
from steersman_lab import cgroups
from steersman_node.host.commands import run
from steersman_node.state.assignments import Assignments
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.transfer.streams import VolumeStreams
from steersman_node.volumes.upkeep import preparation
from tests.support.oldvolumes import give_sparse_image

Frame, Start = pb.StreamFrame, pb.VolumesStart
FILL = r"""
mkdir -m 2750 dir empty; echo rows >dir/file; chown -R 70:71 dir; chmod 4711 dir/file
ln dir/file hardlink; ln -s /etc/passwd absolute; ln -s nowhere dangling; mkfifo fifo
echo x >"$(printf 'not-utf8-\377')"; echo x >"$(printf '%0200d')"; echo x >./--help; echo x >größe
truncate -s 1G sparse; echo end >>sparse; chown 999:998 .; chmod 700 .
"""
DESCRIBE = r"""
find . -printf '%p %y %m %U:%G %n %l %T@\n' -type f -printf '%s\n' | LC_ALL=C sort | cat -v
cat dir/file; tail -c4 sparse
"""


def shell(directory: Path, script: str) -> str:
    return run("sh", "-ec", f'cd "$0"; {script}', str(directory))


def room_without_trash() -> Room:
    return Room(lambda _: (0, 0), {}, ManualClock())


@contextmanager
def pod(tmp_path: Path, *command: object) -> Iterator[str]:
    """Run a command in a cgroup, and yield that once it has printed a line."""
    group = f"steersman-test-{os.getpid()}-{tmp_path.name}"
    with subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE) as process:
        try:
            for file in cgroups.create(group):
                file.write_text(str(process.pid))
            assert process.stdout.readline()
            yield group
        finally:
            cgroups.signal_all(group)
    cgroups.remove(group)


class Peer:
    def __init__(self, frames: list[Frame]) -> None:
        self.frames, self.sent, self.gone = frames, [], asyncio.Event()

    async def send(self, frame: Frame) -> None:
        self.sent.append(frame)

    async def receive(self) -> Frame:
        return self.frames.pop(0)


class TransferHost:
    def __init__(self, directory: Path) -> None:
        self.parent, self.notes, self.assignments = directory / "volumes", directory / "notes", Assignments()
        self.room = room_without_trash()
        self.streams = VolumeStreams(self.assignments, self.notes, "nowhere", Mock(paths=set), self.room, Mock())

    def document(self, number: int, *, watched: bool = False, **spec: Any) -> dict[str, Any]:
        name = f"pvc-{number:08d}-0000-0000-0000-000000000000"
        annotations = {PROVISIONED_BY: PROVISIONER} | ({SIZE: WATCHED} if watched else {})
        claim = {"namespace": "shop", "name": f"data-{number}"}
        spec = {"local": {"path": str(self.parent / name)}, "capacity": {"storage": "16Mi"}, "claimRef": claim, **spec}
        return {"metadata": {"name": name, "annotations": annotations}, "spec": spec}

    def mount(self, document: dict[str, Any]) -> Path:
        """A volume of the default class starts as a sparse image."""
        volume = PersistentVolume.from_dict(document)
        is_new = not provisioned.expected_layout(volume, self.notes)
        is_default = not volume.metadata.annotations.keys() & {SIZE, REPLICATED} and not provisioned.is_block(volume)
        if is_new and is_default and not provisioned.disk_problem(volume, self.notes):
            give_sparse_image(volume)
        return preparation.prepare(volume, self.notes)

    async def call(self, mode: Start.Mode, document: dict[str, Any], *frames: Frame, **options: Any) -> list[Frame]:
        peer = Peer(list(frames))
        await self.streams.serve(Start(mode=mode, volumes=[json.dumps(document).encode()], **options), peer)
        assert {path.suffix for path in self.parent.glob(".pvc-*")} <= {".json"}, "temporary volumes are deleted"
        return peer.sent

    async def export(self, document: dict[str, Any]) -> bytes:
        frames = await self.call(Start.EXPORT, document)
        assert frames[-1].HasField("exit"), frames[-1]
        return b"".join(frame.stdout for frame in frames)

    async def restore(
        self, document: dict[str, Any], archive: bytes, mode: Start.Mode = Start.IMPORT, **options: Any
    ) -> str:
        """Returns the refusal, or ""."""
        end = Frame(volume_end=pb.VolumeEnd(sha256=hashlib.sha256(archive).hexdigest()))
        return (await self.call(mode, document, Frame(stdin=archive), end, end, hold=True, **options))[
            -1
        ].refused.message
