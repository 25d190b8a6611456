"""Calls a function in a process that is inside a network namespace.

A thread that enters the namespace is not enough for a cluster's clients: gRPC opens its sockets in threads of its own,
and `steer` is forked from a server.
"""

from __future__ import annotations

import pickle
import signal
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TypeVar

from tests.support.patience import PATIENCE_S

T = TypeVar("T")


def call_inside(namespace: str, function: Callable[..., T], *arguments: object) -> T:
    """Return the result of a module-level function. If the test is interrupted, the function gets a KeyboardInterrupt."""
    with TemporaryDirectory() as directory:
        file = Path(directory, "call")
        file.write_bytes(pickle.dumps(partial(function, *arguments)))
        command = ["nsenter", f"--net=/run/netns/{namespace}", "setpriv", "--pdeathsig", "KILL"]
        command += [sys.executable, "-u", "-c", f"from {__name__} import serve; serve()", str(file)]
        process = subprocess.Popen(command, cwd=Path(__file__).parents[2], stdin=subprocess.DEVNULL, process_group=0)
        try:
            status = process.wait()
        finally:
            process.terminate()
            process.wait(PATIENCE_S)
        assert status == 0, f"{function.__name__} ended with {status}: its traceback is in the standard error"
        return pickle.loads(file.read_bytes())


def serve() -> None:
    """Replace the call in the file that the command line names with its result."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    file = Path(sys.argv[1])
    file.write_bytes(pickle.dumps(pickle.loads(file.read_bytes())()))
