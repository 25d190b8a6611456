"""The first process of a lab host, its init system.

It is PID 1 of the host's PID namespace. When it exits, the kernel kills all processes of the host, including
containers, and drops the host's mounts. It bind-mounts the host's directories over the usual paths, starts the host's
services, and restarts a service that exits. It runs as a script whose argument is the path of a JSON description. To
start quickly, it imports only the standard library.

Description: {"hostname": …, "files": {path: text}, "tmpfs": [path, …], "binds": [[source, target], …],
"services": [{"name": …, "argv": […], "log": path, "env": {…}}, …]}. Without "hostname", it only supervises services.
A service with "restrictions" runs without privileges: see `restrict`. The optional "disks" maps loop devices to paths.
A service is restarted when the one that its "part_of" names exits. Its "volatile" files are deleted before each start.
The optional "machine_mounts" names a file that gets the IDs of the mounts that the host has inherited.
"""

from __future__ import annotations

import ctypes
import fcntl
import json
import os
import shutil
import signal
import socket
import struct
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

MS_NOSUID, MS_NODEV, MS_BIND, MS_REC, MS_PRIVATE = 2, 4, 4096, 16384, 1 << 18
MS_RDONLY, MS_NOEXEC, MS_REMOUNT, MS_SLAVE, MS_SHARED = 1, 8, 32, 1 << 19, 1 << 20
MOUNT_OPTIONS = {"nosuid": MS_NOSUID, "nodev": MS_NODEV, "noexec": MS_NOEXEC}  # a remount must repeat these
CLONE_NEWNS = 1 << 17
LOOP_CLR_FD = 0x4C01
PR_SET_SECCOMP, PR_CAPBSET_DROP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 24, 38, 2
DEVICES = ("/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom")
FIRST_RESTART_S, LAST_RESTART_S = 0.2, 5.0  # pause before a service is started again; doubles while it keeps dying
ENVIRONMENT_FILE = "/etc/steersman/environment"
OWN_FILES = "/run/lab"
COVER_S = 2.0  # interval between checks that the host's files are still bind-mounted
EXIT_MARK = "[host] "  # begins the line in a service's log that says how it ended
MAX_LOG_BYTES = 64 << 20  # size at which a log is rotated; one older file is kept
STEADY_S = 10.0  # a service that ran this long has its restart back-off reset

_libc = ctypes.CDLL(None, use_errno=True)


def mount(source: str, target: str, kind: str = "", flags: int = 0, data: str = "") -> None:
    """Mount a file system. Raises OSError that names the target."""
    paths = os.fsencode(source), os.fsencode(target)
    _check(_libc.mount(*paths, kind.encode(), ctypes.c_ulong(flags), data.encode()), target)


def _check(result: int, subject: str) -> None:
    if result != 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code), subject)


def prepare(description: dict[str, Any]) -> None:
    """Make the namespace look like a machine of its own."""
    mount("none", "/", flags=MS_REC | MS_PRIVATE)
    with open("/proc/self/mountinfo", "rb") as table:
        inherited = [line.split()[0] for line in table]
    socket.sethostname(description["hostname"])
    for path in description["tmpfs"]:
        os.makedirs(path, exist_ok=True)
        mount("tmpfs", path, "tmpfs", MS_NOSUID | MS_NODEV, "mode=755")
    for source, target in description["binds"]:
        os.makedirs(source, exist_ok=True)
        os.makedirs(target, exist_ok=True)
        mount(source, target, flags=MS_BIND)
    for device, target in description.get("disks", {}).items():
        mount(device, target, "ext4", data="discard")
        with open(device, "rb") as loop:
            fcntl.ioctl(loop, LOOP_CLR_FD)  # takes effect when the host's mounts are gone
    # The host's boot ID covers a file of /proc. A pod with a user namespace can mount /proc only if the host has a
    # mount of it in which nothing is covered. That mount need not be reachable, so the next one hides it.
    os.makedirs(f"{OWN_FILES}/proc", exist_ok=True)
    mount("proc", f"{OWN_FILES}/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC)
    mount("tmpfs", OWN_FILES, "tmpfs", MS_NOSUID | MS_NODEV, "mode=755")
    for number, text in enumerate(description["files"].values()):
        with open(f"{OWN_FILES}/{number}", "w", encoding="utf-8") as file:
            file.write(text)
    cover(description["files"])
    if "machine_mounts" in description:
        with open(description["machine_mounts"], "wb") as record:
            record.write(b"\n".join(inherited))
    # As under systemd, mounts propagate to and from pods and restricted services. The machine's mounts are no peers.
    mount("none", "/", flags=MS_REC | MS_SHARED)


def cover(paths: Iterable[str]) -> None:
    """Mount the host's own files over these paths, unless they are there already.

    The kernel drops such a mount when the machine replaces the file below it, as DHCP clients do with resolv.conf.
    """
    for number, path in enumerate(paths):
        source = f"{OWN_FILES}/{number}"
        target = os.path.realpath(path)  # resolv.conf is often a link into /run, which is empty here
        if not os.path.exists(target):  # a bind mount needs something to cover
            os.makedirs(os.path.dirname(target), exist_ok=True)
            with open(target, "a", encoding="utf-8"):
                pass
        if not os.path.samefile(source, target):
            mount(source, target, flags=MS_BIND)


def restrict(restrictions: dict[str, Any]) -> None:
    """Confine this process as systemd confines an installed member. `steersman_lab.restrictions` computes the argument.

    The process gets a user without capabilities, a seccomp filter, and a read-only view of the file system.
    """
    user = restrictions["user"]
    for directory in restrictions["owned"]:
        _chown_tree(directory, user)
    _restrict_mounts(restrictions)
    os.umask(restrictions["umask"])
    capability = 0
    while _prctl(PR_CAPBSET_DROP, capability) == 0:  # fails after the last capability
        capability += 1
    os.setgroups([])
    os.setgid(user)
    os.setuid(user)
    _check(_prctl(PR_SET_NO_NEW_PRIVS, 1), "no_new_privs")
    program = bytes.fromhex(restrictions["seccomp"])
    instructions = ctypes.create_string_buffer(program)
    header = ctypes.create_string_buffer(struct.pack("HP", len(program) // 8, ctypes.addressof(instructions)))
    _check(_prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ctypes.addressof(header)), "seccomp")


def _prctl(option: int, first: int, second: int = 0) -> int:
    return int(_libc.prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0))))


def _chown_tree(directory: str, user: int) -> None:
    """Change a directory's owner recursively. The lab, or a member of an older version, wrote the files as root."""
    for _, _, files, descriptor in os.fwalk(directory):
        for name in (".", *files):
            with suppress(FileNotFoundError):  # etcd is running in the same tree
                if os.stat(name, dir_fd=descriptor, follow_symlinks=False).st_uid != user:
                    os.chown(name, user, user, dir_fd=descriptor, follow_symlinks=False)


def _restrict_mounts(restrictions: dict[str, Any]) -> None:
    """Enter a new mount namespace in which paths are hidden or read-only as the restrictions require."""
    _check(_libc.unshare(CLONE_NEWNS), "unshare")
    mount("none", "/", flags=MS_REC | MS_SLAVE)
    os.umask(0o022)
    descriptors = {path: os.open(path, os.O_PATH) for path in (*restrictions["visible"], *DEVICES)}
    for path in ("/dev", *restrictions["hidden"], *restrictions["temporary"]):
        if os.path.isdir(path):
            mount("tmpfs", path, "tmpfs", MS_NOSUID, "mode=1777" if path in restrictions["temporary"] else "mode=755")
    for path, descriptor in descriptors.items():
        if not os.path.exists(path):
            if path in DEVICES:
                os.close(os.open(path, os.O_CREAT))
            else:
                os.makedirs(path)
            mount(f"/proc/self/fd/{descriptor}", path, flags=MS_BIND | MS_REC)
    shared_memory = "/dev/shm"  # noqa: S108 - a private one
    os.mkdir(shared_memory)
    mount("tmpfs", shared_memory, "tmpfs", MS_NOSUID | MS_NODEV, "mode=1777")
    for path in restrictions["writable"]:
        mount(path, path, flags=MS_BIND | MS_REC)
    _make_read_only({*map(os.path.realpath, (*restrictions["writable"], *restrictions["temporary"])), shared_memory})
    with suppress(OSError):  # these options need Linux 5.8; systemd also skips them on older kernels
        mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, "hidepid=invisible,subset=pid")


def _make_read_only(exceptions: set[str]) -> None:
    with open("/proc/self/mountinfo", "rb") as table:
        mounts = [line.split()[4:6] for line in table]
    for escaped, options in mounts:
        target = os.fsdecode(escaped.decode("unicode_escape").encode("latin-1"))
        flags = sum(MOUNT_OPTIONS.get(option, 0) for option in options.decode().split(","))
        if target not in exceptions:
            with suppress(OSError):  # another mount hides it
                mount("none", target, flags=MS_REMOUNT | MS_BIND | MS_RDONLY | flags)


def _spawn(argv: list[str], environment: dict[str, str], log: int, restrictions: dict[str, Any] | None) -> int:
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
        if restrictions:
            restrict(restrictions)
        os.execvpe(argv[0], argv, environment)  # noqa: S606 - no shell is wanted
    except OSError as error:
        os.write(log, f"[host] cannot start {argv[0]}: {error}\n".encode())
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
        for path in self.description.get("volatile", ()):
            with suppress(OSError):
                os.unlink(path)
        log = os.open(self.description["log"], os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        environment = {**os.environ, **self.description.get("env", {}), **_environment()}
        argv = self.description["argv"]
        try:
            self.pid = _spawn(argv, environment, log, self.description.get("restrictions"))
        finally:
            os.close(log)
        self.started = _now()

    def ended(self, status: int) -> None:
        """Log the exit and schedule the restart."""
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


def _stop_parts(whole: Service, services: list[Service]) -> None:
    for service in services:
        if service.pid and service.description.get("part_of") == whole.description["name"]:
            os.kill(service.pid, signal.SIGTERM)


def _environment() -> dict[str, str]:
    """Extra environment for the services, for experiments; NAME=VALUE lines, as in systemd's EnvironmentFile."""
    try:
        with open(ENVIRONMENT_FILE, encoding="utf-8") as file:
            return dict(line.strip().split("=", 1) for line in file if "=" in line)
    except FileNotFoundError:
        return {}


def _now() -> float:
    return time.monotonic()


def rotate_log(path: str) -> None:
    """Copy a full log to NAME.1 and truncate it, because its writer keeps the file open."""
    with suppress(OSError):
        if os.path.getsize(path) > MAX_LOG_BYTES:
            shutil.copy(path, f"{path}.1")
            os.truncate(path, 0)


def supervise(services: list[Service], files: Iterable[str] = (), other_logs: Iterable[str] = ()) -> None:
    """Keep the services running; reap every orphan. Never returns; SIGTERM ends the host."""
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signals = {signal.SIGCHLD, signal.SIGTERM}
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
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
                    _stop_parts(service, services)
        now = _now()
        waiting = [service for service in services if not service.pid]
        for service in waiting:
            if service.due <= now:
                service.start()
        for path in (*(service.description["log"] for service in services), *other_logs):
            rotate_log(path)
        pauses = [service.due - now for service in services if not service.pid]
        with suppress(OSError):  # the file is being replaced just now
            cover(files)
        received = signal.sigtimedwait(signals, max(0.01, min([*pauses, COVER_S])))
        if received is not None and received.si_signo == signal.SIGTERM:
            os._exit(0)


def main() -> None:
    with open(sys.argv[1], encoding="utf-8") as file:
        description = json.load(file)
    if "hostname" in description:
        prepare(description)
    services = [Service(service) for service in description["services"]]
    supervise(services, description.get("files", ()), description.get("other_logs", ()))


if __name__ == "__main__":
    main()
