"""An exec whose shim opens the standard input only after Start has returned, as a real one can on a busy host."""

import asyncio
import errno
import os
from itertools import chain, repeat
from unittest.mock import AsyncMock, Mock

import pytest

from steersman_node.runtime.background import BackgroundTasks
from steersman_node.runtime.containers import execs
from steersman_node.runtime.interface import RuntimeFailure
from steersman_node.runtime.stdio import inputs
from tests.support.patience import until


@pytest.fixture
def containerd():
    client = AsyncMock(exited=asyncio.Event())
    client.containers.Get.return_value.container.spec.value = b'{"process": {}}'

    async def wait(*_, **__):
        await client.exited.wait()
        return Mock(exit_status=3)

    client.tasks.Wait.side_effect = wait
    client.tasks.Kill.side_effect = lambda *_, **__: client.exited.set()
    return client


async def start(containerd, home, data=b""):
    process = await execs.start(
        containerd, BackgroundTasks(), "container", "exec", home, ["cat"], tty=False, stdin=True, size=None
    )
    await process.write(data)
    await process.close_stdin()
    return process


@pytest.mark.parametrize("data", [b"", b"text"])
async def test_the_input_stays_open_until_the_shim_has_opened_it(containerd, tmp_path, data):
    starting = asyncio.create_task(start(containerd, tmp_path, data))
    await until(lambda: containerd.tasks.Wait.called)
    assert not containerd.tasks.CloseIO.called
    with os.fdopen(os.open(tmp_path / "exec/stdin", os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as shim:
        async with await starting:
            assert (shim.read(100), shim.read(100)) == (data, b"")


async def test_a_process_that_exits_first_keeps_its_exit_code(containerd, tmp_path):
    containerd.exited.set()
    async with await start(containerd, tmp_path) as process:
        assert await process.wait() == 3


async def test_the_process_is_killed_if_the_shim_never_opens_the_input(containerd, tmp_path, monkeypatch):
    monkeypatch.setattr(inputs, "CALL_S", 0)
    with pytest.raises(RuntimeFailure, match="did not open the standard input"):
        await start(containerd, tmp_path)
    assert containerd.exited.is_set()
    assert list(tmp_path.iterdir()) == []


async def test_nothing_is_left_if_the_file_descriptors_run_out(containerd, tmp_path, monkeypatch):
    last, writer = os.pipe()
    error = OSError(errno.EMFILE, "Too many open files")
    with monkeypatch.context() as patched:
        patched.setattr(os, "open", Mock(side_effect=chain([last], repeat(error))))
        with pytest.raises(RuntimeFailure, match="Too many open files"):
            await start(containerd, tmp_path)
    assert list(tmp_path.iterdir()) == []
    with os.fdopen(writer, "wb", buffering=0) as pipe, pytest.raises(BrokenPipeError):
        pipe.write(b"x")  # fails only if the other end was closed
