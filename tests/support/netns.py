"""Calls a function in a new process, inside other namespaces.

pytest's own process cannot move there: gRPC opens its sockets in threads of its own, and `steer` is forked from a server.
"""

from __future__ import annotations

import pickle
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TypeVar

from tests.check.machine import ENDS_WITH_PARENT, ROOT
from tests.support.patience import PATIENCE_S

T = TypeVar("T")


def call_inside(namespace: str, function: Callable[..., T], *arguments: object) -> T:
    """Call a function in a named network namespace. If the test is interrupted, it gets a KeyboardInterrupt."""
    prefix = ["nsenter", f"--net=/run/netns/{namespace}"]
    return call_in_process(prefix, function, *arguments, grace_s=PATIENCE_S)


def call_in_process(prefix: Sequence[str], function: Callable[..., T], *arguments: object, grace_s: float = 0) -> T:
    """Return the result of a module-level function, which runs in a Python that the command `prefix` starts.

    If the caller is interrupted, the command gets SIGTERM, and SIGKILL after `grace_s`.
    """
    with TemporaryDirectory() as directory:
        file = Path(directory, "call")
        file.write_bytes(pickle.dumps(partial(function, *arguments)))
        python = [sys.executable, "-u", "-c", f"from {__name__} import serve; serve()", str(file)]
        command = [*ENDS_WITH_PARENT, *prefix, *python]
        process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, process_group=0)
        try:
            status = process.wait()
        finally:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(grace_s)
            process.kill()
            process.wait()
        assert status == 0, f"{function.__module__}.{function.__name__} broke off with code {status}: see its output"
        return pickle.loads(file.read_bytes())


def serve() -> None:
    """Replace the call in the file that the command line names with its result."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    file = Path(sys.argv[1])
    file.write_bytes(pickle.dumps(pickle.loads(file.read_bytes())()))
