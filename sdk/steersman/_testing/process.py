"""Starts the process of a test cluster, calls it, and kills it."""

from __future__ import annotations

import os
import selectors
import signal
import subprocess
import sys
import threading
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import msgspec

from steersman._children import module_command
from steersman._testing.protocol import Call, Reply, Settings
from steersman.errors import ApiError
from steersman.frames import framed, read_frame
from steersman.v1 import objects_pb2 as pb

START_TIMEOUT_S: Final = 300.0  # a start takes seconds, but many may compete for one CPU
LOG_LINES: Final = 30  # shown when the process fails
# These are meant for the code under test. They would slow the cluster down, or turn its warnings into errors.
DEBUG_VARIABLES: Final = (
    "COVERAGE_",
    "COV_CORE_",
    "PYTHONASYNCIODEBUG",
    "PYTHONDEVMODE",
    "PYTHONTRACEMALLOC",
    "PYTHONWARNINGS",
)


def require_servers() -> None:
    """Raise RuntimeError if only the client is installed."""
    if find_spec("steersman_control") is None:
        raise RuntimeError(
            "test clusters need Steersman's servers, but only the client is installed: run `pip install .` or "
            "`pip install ./light` in a clone of Steersman's repository"
        )


class ClusterProcess:
    """A child process in a session of its own, so that Ctrl-C leaves it running for the teardown of fixtures."""

    def __init__(self, settings: Settings) -> None:
        if os.name == "nt":
            raise RuntimeError("a test cluster cannot run on Windows: use WSL 2, or the kubeconfig of another cluster")
        require_servers()
        arguments = (msgspec.json.encode(settings).decode(), str(os.getpid()))
        command = module_command("steersman_control.testcluster.process", *arguments)
        environment = {name: value for name, value in os.environ.items() if not name.startswith(DEBUG_VARIABLES)}
        self.log = Path(settings.directory) / "member.log"
        self._lock = threading.Lock()
        self._calls = 0
        with self.log.open("wb") as log:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=environment | {"TMPDIR": settings.directory},
                start_new_session=True,
            )

    def wait_until_ready(self) -> None:
        """Raises RuntimeError with the end of the log."""
        assert self._process.stdout is not None
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            if not selector.select(START_TIMEOUT_S):
                raise self._failure(f"did not start within {START_TIMEOUT_S:g} seconds")
        try:
            read_frame(self._process.stdout)
        except EOFError:
            raise self._failure("failed to start") from None

    def call(self, name: str, arguments: dict[str, Any]) -> Any:
        """Call a function of the cluster. Raises its ApiError, or RuntimeError if the process has ended."""
        requests, replies = self._process.stdin, self._process.stdout
        assert requests is not None
        assert replies is not None
        if requests.closed:
            raise RuntimeError("the test cluster has been stopped: use it only inside its `with` block or fixture")
        with self._lock:
            self._calls += 1
            try:
                requests.write(framed(msgspec.json.encode(Call(self._calls, name, arguments))))
                requests.flush()
                reply = Reply(number=0)
                while reply.number != self._calls:  # an interrupted call leaves its reply behind
                    reply = msgspec.json.decode(read_frame(replies), type=Reply)
            except (EOFError, BrokenPipeError):
                raise self._failure("has ended") from None
        if reply.error is not None:
            raise ApiError.from_proto(pb.Status.FromString(reply.error))
        return reply.result

    def kill(self) -> None:
        """Kill the process and its children, and wait for it."""
        if sys.platform != "win32":  # for type checkers: the constructor refuses Windows
            with suppress(ProcessLookupError, PermissionError):  # macOS refuses to signal a group of zombies
                os.killpg(self._process.pid, signal.SIGKILL)  # the ID cannot be reused before the wait below
        self._process.communicate()

    def _failure(self, what: str) -> RuntimeError:
        try:
            lines = self.log.read_text(errors="replace").splitlines()[-LOG_LINES:]
        except FileNotFoundError:
            return RuntimeError(f"the test cluster {what}, and its directory {self.log.parent} is gone")
        return RuntimeError("\n".join([f"the test cluster {what}. Its log ends with:", *lines]))
