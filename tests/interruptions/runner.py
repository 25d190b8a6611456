"""Runs a command with an injected fault, forked from a server that has imported everything.

The test's own process cannot fork, because gRPC's threads do not survive a fork.
"""

from __future__ import annotations

import atexit
import gc
import os
import pickle
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, NamedTuple, NoReturn

from tests.interruptions.steps import Fault, Injector, Point
from tests.support.copies import import_commands
from tests.support.patience import wait_until

# The arguments of `steer`, or a module-level function (or a `functools.partial` of one). It may return an exit status.
Command = Sequence[str | Path] | Callable[[], object]


class Result(NamedTuple):
    status: int  # -9 after SIGKILL
    output: str  # standard output and standard error
    points: list[Point]  # those that the run reached


def run(
    command: Command,
    env: Mapping[str, str] | None = None,
    *,
    target: str = "",
    prefix: Sequence[str] = (),
    limit_s: int = 0,
) -> Result:
    """Run a command, and interrupt it at the point whose ID is `target`. `prefix` is a wrapper such as `nsenter …`.

    SIGALRM ends a command that runs for longer than `limit_s`, unless that is 0.
    """
    server = _server(tuple(prefix))
    pickle.dump((command, {**os.environ, **(env or {})}, target, limit_s), server.stdin)
    server.stdin.flush()
    return Result(*pickle.load(server.stdout))


@cache
def _server(prefix: tuple[str, ...]) -> subprocess.Popen[bytes]:
    command = [*prefix, sys.executable, "-c", f"from {__name__} import serve; serve()"]
    server = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=Path(__file__).parents[2])
    atexit.register(server.communicate)
    return server


def serve() -> None:
    """Run the commands that arrive on standard input, until it is closed."""
    while sys.stdin.buffer.peek():
        command, environment, target, limit_s = pickle.load(sys.stdin.buffer)  # imports a function's module, once
        if not callable(command):
            import_commands()
        gc.freeze()
        with TemporaryFile() as output, TemporaryFile() as log:
            if (child := os.fork()) == 0:
                signal.alarm(limit_s)
                _run_in_child(command, environment, target, output, log)
            status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
            if status < 0:  # what the orphans do, such as storing a truncated file, is part of the interruption
                wait_until(lambda group=child: not _has_processes(group), "the killed command's subprocesses to end")
            output.seek(0)
            log.seek(0)
            points = []
            while log.peek():
                points.append(pickle.load(log))
            pickle.dump((status, output.read().decode(errors="replace"), points), sys.stdout.buffer)
        sys.stdout.flush()


def _run_in_child(command: Command, env: dict[str, str], target: str, output: IO[bytes], log: IO[bytes]) -> NoReturn:
    status = 1
    try:
        os.setsid()
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
        sys.stdout.reconfigure(line_buffering=True)
        sys.dont_write_bytecode = True  # not a step
        os.environ.clear()
        os.environ.update(env)
        injector = Injector(target, lambda point: os.write(log.fileno(), pickle.dumps(point)))
        injector.install()
        status = _exit_status(command)
        injector.step("exit", "", Fault.KILL)
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        os._exit(status)


def _exit_status(command: Command) -> int:
    from steersman_cli import main

    try:
        returned = command() if callable(command) else main.run([str(word) for word in command])
    except SystemExit as ended:
        return int(ended.code or 0)
    return returned if type(returned) is int else 0


def _has_processes(group: int) -> bool:
    for stat in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            state, _, process_group = (stat / "stat").read_text().rpartition(")")[2].split()[:3]
            if int(process_group) == group and state != "Z":
                return True
    return False
