"""Copying files into a container."""

import asyncio
import io
import tarfile

import pytest

from steersman import streams
from steersman.v1.streams_pb2 import ExitStatus, StreamFrame


class Command:
    """A command that succeeds when its input has ended."""

    def __init__(self, *, takes_input: bool) -> None:
        self.input_ended = asyncio.Event()
        if not takes_input:
            self.input_ended.set()

    async def send(self, frame: StreamFrame) -> None:
        if frame.close_stdin:
            self.input_ended.set()

    async def receive(self) -> StreamFrame:
        await self.input_ended.wait()
        return StreamFrame(exit=ExitStatus())

    def cancel(self) -> None:
        pass


class Client:
    namespace = "default"

    async def exec(self, start) -> Command:
        return Command(takes_input=start.stdin)


async def test_a_file_that_cannot_be_read_ends_the_copy_with_its_error(tmp_path, monkeypatch):
    def refuse(path, _mode):
        raise PermissionError(13, "Permission denied", path)

    (tmp_path / "secret").touch()
    monkeypatch.setattr(tarfile, "bltn_open", refuse)  # root can read every real file
    with pytest.raises(PermissionError, match="secret"):
        await streams.copy_to(Client(), "web", tmp_path, "/srv")


def test_the_contents_of_a_directory_are_packed_without_its_own_owner_and_mode(tmp_path):
    (tmp_path / "rows").touch()
    pipe = io.BytesIO()
    streams._pack(pipe, tmp_path, ".")
    with tarfile.open(fileobj=io.BytesIO(pipe.getvalue())) as archive:
        assert archive.getnames() == ["rows"]
