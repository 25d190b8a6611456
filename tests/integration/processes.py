"""A member in a process of its own, on loopback: what can be killed, started again and looked at from outside.

It begins as a copy of one that has imported everything already, which saves most of what its start costs.
"""

from __future__ import annotations

import multiprocessing
import os
import signal
import subprocess
from collections.abc import Callable, Sequence
from functools import partial
from multiprocessing.context import ForkServerProcess
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.patience import PATIENCE_S
from tests.support.ports import free_ports

_PREPARED = multiprocessing.get_context("forkserver")
_PREPARED.set_forkserver_preload([__name__, "tests.integration.preloaded"])


def _run(argv: list[str], stdout: str, stderr: str, prepare: Callable[[], None] | None = None, **raft: int) -> None:
    """Be `steer-control`."""
    from steersman_control.main import main
    from steersman_control.member import storage

    if prepare is not None:
        prepare()
    if raft:
        storage.RaftConfig = partial(storage.RaftConfig, **raft)
    for number, path, mode in ((0, os.devnull, "rb"), (1, stdout, "ab"), (2, stderr, "ab")):
        with open(path, mode) as file:  # noqa: PTH123
            os.dup2(file.fileno(), number)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    main.main(argv, prog_name="steer-control")


def steer_control(*words: str) -> subprocess.CompletedProcess[str]:
    """Run a command of `steer-control` to its end."""
    with TemporaryDirectory() as folder:
        outputs = [Path(folder) / name for name in ("stdout", "stderr")]
        process = _PREPARED.Process(target=_run, args=(words, *map(str, outputs)), daemon=True)
        process.start()
        _ended(process)
        return subprocess.CompletedProcess(words, process.exitcode, *(path.read_text() for path in outputs))


def _ended(process: ForkServerProcess) -> int:
    """Wait for the exit code. Raises subprocess.TimeoutExpired."""
    process.join(PATIENCE_S)
    if process.exitcode is None:
        process.kill()
        process.join()
        raise subprocess.TimeoutExpired("steer-control", PATIENCE_S)
    return process.exitcode


class MemberProcess:
    """`steer-control run`; its certificate is expected in `folder/NAME`, its data and log lie beside."""

    def __init__(self, name: str, folder: Path, ports: Sequence[int] = ()) -> None:
        self.name = name
        self.pki = folder / name
        self.data = folder / f"{name}-data"
        self.log = folder / f"{name}.log"
        self.raft, self.grpc, self.rest, self.bootstrap = (f"127.0.0.1:{port}" for port in ports or free_ports(4))
        self._process: ForkServerProcess | None = None

    def argv(self, *more: str) -> list[str]:
        """The arguments of `steer-control`."""
        return [
            "run",
            *("--name", self.name),
            *("--data-dir", str(self.data)),
            *("--pki-dir", str(self.pki)),
            *("--raft-listen", self.raft),
            *("--grpc-listen", self.grpc),
            *("--rest-listen", self.rest),
            *("--bootstrap-listen", self.bootstrap),
            *more,
        ]

    def start(self, *more: str, prepare: Callable[[], None] | None = None, **raft: int) -> None:
        """Start with more flags, and with fields of `RaftConfig` that have no flag. The process first calls `prepare`."""
        self._process = _PREPARED.Process(
            target=_run, args=(self.argv(*more), str(self.log), str(self.log), prepare), kwargs=raft, daemon=True
        )
        self._process.start()

    @property
    def pid(self) -> int:
        assert self._process is not None
        assert self._process.pid is not None
        return self._process.pid

    @property
    def runs(self) -> bool:
        return self._process is not None and self._process.is_alive()

    @property
    def ended(self) -> int | None:
        """The exit code of a process that ended by itself."""
        return None if self._process is None else self._process.exitcode

    def end(self, number: int = signal.SIGTERM) -> int:
        """Send a signal and wait; answers the exit code, 0 when it did not run."""
        process, self._process = self._process, None
        if process is None:
            return 0
        if process.is_alive():
            os.kill(process.pid or 0, number)
        return _ended(process)

    def text(self) -> str:
        """What it logged."""
        return self.log.read_text(errors="replace") if self.log.exists() else ""
