"""The first process of a lab host, its init system.

It runs as process 1 of the host's process namespace, so that the host dies when it dies: the kernel kills whatever runs
there, containers too, and drops the host's mounts. It lays the host's own directories over the usual paths, starts the
host's services, and starts each again when it ends. Run as a script with the path of a JSON description; imports
nothing but the standard library, to start quickly.

Description: {"hostname": …, "files": {path: text}, "tmpfs": [path, …], "binds": [[source, target], …],
"services": [{"name": …, "argv": […], "log": path, "env": {…}}, …]}. One with services alone just keeps them running.
"""

from __future__ import annotations

import ctypes
import json
import os
import signal
import socket
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

MS_NOSUID, MS_NODEV, MS_BIND, MS_REC, MS_PRIVATE = 2, 4, 4096, 16384, 1 << 18
FIRST_RESTART_S, LAST_RESTART_S = 0.2, 5.0  # pause before a service is started again; doubles while it keeps dying
ENVIRONMENT_FILE = "/etc/steersman/environment"
OWN_FILES = "/run/lab"
COVER_S = 2.0  # between checks that the host still sees its own files
EXIT_MARK = "[host] "  # begins the line in a service's log that says how it ended
STEADY_S = 10.0  # a service that ran this long starts again with the first pause

_libc = ctypes.CDLL(None, use_errno=True)


def mount(source: str, target: str, kind: str = "", flags: int = 0, data: str = "") -> None:
    """Attach a file system. Raises OSError that names the target."""
    if _libc.mount(source.encode(), target.encode(), kind.encode(), ctypes.c_ulong(flags), data.encode()) != 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code), target)


def prepare(description: dict[str, Any]) -> None:
    """Make the namespace look like a machine of its own."""
    mount("none", "/", flags=MS_REC | MS_PRIVATE)
    socket.sethostname(description["hostname"])
    for path in description["tmpfs"]:
        os.makedirs(path, exist_ok=True)
        mount("tmpfs", path, "tmpfs", MS_NOSUID | MS_NODEV, "mode=755")
    for source, target in description["binds"]:
        os.makedirs(source, exist_ok=True)
        os.makedirs(target, exist_ok=True)
        mount(source, target, flags=MS_BIND)
    os.makedirs(OWN_FILES, exist_ok=True)
    for number, text in enumerate(description["files"].values()):
        with open(f"{OWN_FILES}/{number}", "w", encoding="utf-8") as file:
            file.write(text)
    cover(description["files"])


def cover(paths: Iterable[str]) -> None:
    """Mount the host's own files over these paths, unless they are there already.

    The kernel drops such a mount when the machine replaces the file below it, as DHCP clients do with resolv.conf.
    """
    for number, path in enumerate(paths):
        own = f"{OWN_FILES}/{number}"
        target = os.path.realpath(path)  # resolv.conf is often a link into /run, which is empty here
        if not os.path.exists(target):  # a bind mount needs something to cover
            os.makedirs(os.path.dirname(target), exist_ok=True)
            with open(target, "a", encoding="utf-8"):
                pass
        if not os.path.samefile(own, target):
            mount(own, target, flags=MS_BIND)


def _spawn(argv: list[str], environment: dict[str, str], log: int) -> int:
    """Start a program in a session of its own, with default signal handling. Returns its pid.

    This forks, because the `os.posix_spawn` of conda's Python cannot start a session.
    """
    if pid := os.fork():
        return pid
    try:
        os.setsid()
        for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
            signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        for source, target in ((os.open("/dev/null", os.O_RDONLY), 0), (log, 1), (log, 2)):
            os.dup2(source, target)
        os.execvpe(argv[0], argv, environment)  # noqa: S606 - no shell is wanted
    except OSError as error:
        os.write(log, f"[host] cannot start {argv[0]}: {error.strerror}\n".encode())
    finally:
        os._exit(127)


class Service:
    """One supervised process."""

    def __init__(self, description: dict[str, Any]) -> None:
        self.description = description
        self.pid = 0
        self.started = 0.0
        self.pause = FIRST_RESTART_S
        self.due = 0.0

    def start(self) -> None:
        log = os.open(self.description["log"], os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        environment = {**os.environ, **self.description.get("env", {}), **_environment()}
        argv = self.description["argv"]
        try:
            self.pid = _spawn(argv, environment, log)
        finally:
            os.close(log)
        self.started = _now()

    def ended(self, status: int) -> None:
        """Note the end and plan the next start."""
        lived = _now() - self.started
        self.pause = FIRST_RESTART_S if lived > STEADY_S else min(self.pause * 2, LAST_RESTART_S)
        self.due = _now() + self.pause
        self.pid = 0
        code = os.waitstatus_to_exitcode(status)
        how = f"exit code {code}" if code >= 0 else f"signal {signal.Signals(-code).name}"
        with open(self.description["log"], "a", encoding="utf-8") as log:
            log.write(
                f"{EXIT_MARK}{self.description['name']} ended with {how} after {lived:.1f} s; next start in {self.pause:.1f} s\n"
            )


def _environment() -> dict[str, str]:
    """Extra environment for the services, for experiments; NAME=VALUE lines, as in systemd's EnvironmentFile."""
    try:
        with open(ENVIRONMENT_FILE, encoding="utf-8") as file:
            return dict(line.strip().split("=", 1) for line in file if "=" in line)
    except FileNotFoundError:
        return {}


def _now() -> float:
    return time.monotonic()


def supervise(services: list[Service], files: Iterable[str] = ()) -> None:
    """Keep the services running; reap every orphan. Never returns; SIGTERM ends the host."""
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    signal.signal(signal.SIGCHLD, lambda *_: None)
    wanted = {signal.SIGCHLD, signal.SIGTERM}
    signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
    for service in services:
        service.start()
    while True:
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                break
            if pid == 0:
                break
            for service in services:
                if service.pid == pid:
                    service.ended(status)
        now = _now()
        waiting = [service for service in services if not service.pid]
        for service in waiting:
            if service.due <= now:
                service.start()
        pauses = [service.due - now for service in services if not service.pid]
        with suppress(OSError):  # the file is being replaced just now
            cover(files)
        got = signal.sigtimedwait(wanted, max(0.01, min([*pauses, COVER_S])))
        if got is not None and got.si_signo == signal.SIGTERM:
            os._exit(0)


def main() -> None:
    with open(sys.argv[1], encoding="utf-8") as file:
        description = json.load(file)
    if "hostname" in description:
        prepare(description)
    supervise([Service(service) for service in description["services"]], description.get("files", ()))


if __name__ == "__main__":
    main()
