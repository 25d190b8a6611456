from __future__ import annotations

import contextlib
import fcntl
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman_node.runtime.stdio import standby
from steersman_node.runtime.stdio.logs import PIPE_BYTES
from tests.support.patience import PATIENCE_S, wait_until

AGENT = """
import signal, sys
from pathlib import Path
from steersman_node.runtime.stdio import standby

standby.lock(Path(sys.argv[1]))
standby.start(Path(sys.argv[1]))
print("runs", flush=True)
signal.pause()
"""
LINE = b"a container must never stop because nobody hears it\n"


@contextlib.contextmanager
def agent(data_dir: Path) -> Iterator[None]:
    """A process that holds the data directory, and has somebody stand by, as an agent does; killed at the end."""
    with subprocess.Popen([sys.executable, "-c", AGENT, str(data_dir)], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"runs\n"
        try:
            yield
        finally:
            process.kill()


def test_a_container_writes_on_though_its_agent_is_gone_for_long(tmp_path: Path) -> None:
    home, log = tmp_path / "runtime/containers/c1", tmp_path / "0.log"
    home.mkdir(parents=True)
    os.mkfifo(home / "stdout")
    (home / standby.LOG).symlink_to(log)
    lines = 3 * PIPE_BYTES // len(LINE)

    with agent(tmp_path), pytest.raises(BlockingIOError):  # one at a time
        standby.lock(tmp_path)
    shim = os.open(home / "stdout", os.O_RDWR)  # both ends, as the shim holds them
    script = f"yes '{LINE.decode().strip()}' | head -n {lines}"
    subprocess.run(["sh", "-c", script], stdout=shim, timeout=PATIENCE_S, check=True)

    with agent(tmp_path):  # which sends away whoever read
        left, pipe = b"", os.open(home / "stdout", os.O_RDONLY | os.O_NONBLOCK)
        with contextlib.suppress(BlockingIOError):
            while data := os.read(pipe, PIPE_BYTES):
                left += data
        written = [line.split(b" ", 3) for line in log.read_bytes().splitlines(keepends=True)]
        assert b"".join(text if tag == b"F" else text[:-1] for _, _, tag, text in written) + left == LINE * lines
    os.close(pipe)
    os.close(shim)

    lock = tmp_path / "lock"
    wait_until(lambda: int(lock.read_text()) != standby.AGENT)  # somebody reads again
    wait_until(lambda: locked_as_by_version_0_1(lock))


def locked_as_by_version_0_1(lock: Path) -> bool:
    with lock.open("w") as held, contextlib.suppress(BlockingIOError):
        fcntl.flock(held, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False
