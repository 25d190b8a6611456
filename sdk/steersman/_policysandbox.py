"""Confines the process of a PythonPolicy on Linux. It needs no privileges and no namespaces.

The process runs as the member's user, who owns the CA's key and the data directory. Two mechanisms protect these:

- A seccomp filter allows only the system calls for computing and for reading files. The process cannot write a file,
  open a socket, start a process, or signal or trace another process.
- Landlock limits reading to Python's modules, shared libraries and time zones.

Without Landlock, the modules that the policy names are imported first, and a second filter then forbids opening any
file. Either way, `confine` finally tries forbidden operations, so a mechanism that silently does nothing is noticed.
"""

from __future__ import annotations

import ast
import ctypes
import errno
import os
import socket
import struct
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman import _seccomp as seccomp
from steersman._seccomp import ALLOW, Argument, Rule

assert sys.platform == "linux"

ALLOWED_CALLS: Final = (
    "read", "readv", "pread64", "write", "writev", "lseek", "_llseek", "close", "dup", "dup2", "dup3",
    "stat", "stat64", "lstat", "lstat64", "fstat", "fstat64", "newfstatat", "fstatat64", "statx",
    "access", "faccessat", "faccessat2", "readlink", "readlinkat", "getdents64", "getcwd",
    "brk", "munmap", "mremap", "mprotect", "madvise", "futex", "futex_time64", "sched_yield", "sched_getaffinity",
    "rt_sigaction", "rt_sigprocmask", "rt_sigreturn", "sigreturn", "sigaltstack", "restart_syscall",
    "clock_gettime", "clock_gettime64", "clock_getres", "gettimeofday", "time", "times", "getrusage",
    "nanosleep", "clock_nanosleep", "clock_nanosleep_time64", "poll", "ppoll", "select", "pselect6", "epoll_create1",
    "getpid", "getppid", "gettid", "getuid", "geteuid", "getgid", "getegid", "getrandom", "uname", "sysinfo",
    "exit", "exit_group",
)  # fmt: skip
SYSTEM_PATHS: Final = (
    "/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/local/lib", "/etc/ld.so.cache",
    "/usr/share/zoneinfo", "/etc/localtime", "/dev/urandom",
)  # fmt: skip
# The standard library imports these on first use, which is too late without Landlock.
LAZY_MODULES: Final = (
    "_strptime", "unicodedata", "encodings.ascii", "encodings.idna", "encodings.latin_1", "encodings.unicode_escape",
    "encodings.punycode", "encodings.utf_16", "encodings.utf_8_sig",
    "_colorize", "annotationlib", "copy", "glob", "heapq", "shutil", "tokenize", "weakref",
)  # fmt: skip

# Landlock's system calls have these numbers on every architecture that Steersman runs on.
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_RULE_PATH_BENEATH: Final = 1
_READ_FILE, _READ_DIRECTORY = 1 << 2, 1 << 3
# All rights of Landlock's first version; the seccomp filter covers the later additions.
_ALL_ACCESS: Final = (1 << 13) - 1
_MAP_SHARED, _MAP_ANONYMOUS = 0x1, 0x20
# F_GETFD, F_SETFD, F_GETFL and F_DUPFD_CLOEXEC. F_SETOWN, for example, could send signals to the member.
_FCNTL_COMMANDS: Final = (1, 2, 3, 1030)
_IOCTL_REQUESTS: Final = (0x5401, 0x5451)  # TCGETS and FIOCLEX, which Python uses when it opens a file


def confine(source: str) -> None:
    """Confine this process for good, before it runs the policy `source`. The process must have only one thread.

    Raises:
        OSError: the process is not confined, and must not run the policy.
    """
    denied = seccomp.fail_with(errno.EPERM)
    compute_filter = seccomp.compile_filter(denied, _allowed_calls())
    no_files_filter = seccomp.compile_filter(ALLOW, [Rule("open", denied), Rule("openat", denied)])
    seccomp.forbid_new_privileges()
    has_landlock = _restrict_reading()
    seccomp.install(compute_filter)
    if not has_landlock:
        _import_ahead(source)
        seccomp.install(no_files_filter)
    verify()


def verify() -> None:
    """Raises OSError unless the kernel denies operations that any unconfined process may perform."""
    attempts: dict[str, Callable[[], object]] = {
        "read files": lambda: os.close(os.open("/", os.O_RDONLY)),
        "write files": lambda: os.close(os.open(os.devnull, os.O_WRONLY)),
        "open sockets": lambda: socket.socket().close(),
        "send signals": lambda: os.kill(os.getpid(), 0),
    }
    possible = []
    for operation, attempt in attempts.items():
        with suppress(PermissionError):
            attempt()
            possible.append(operation)
    if possible:
        raise OSError(f"the kernel accepted the restrictions, but the process can still {', '.join(possible)}")


def _allowed_calls() -> Iterator[Rule]:
    yield from (Rule(call, ALLOW) for call in ALLOWED_CALLS)
    writing = os.O_ACCMODE | os.O_CREAT | os.O_TRUNC
    yield Rule("open", ALLOW, Argument(1, 0, writing))
    yield Rule("openat", ALLOW, Argument(2, 0, writing))
    for call in ("mmap", "mmap2"):  # shared anonymous memory would not count against the memory limit
        yield from (Rule(call, ALLOW, Argument(3, 0, flag)) for flag in (_MAP_SHARED, _MAP_ANONYMOUS))
    for call in ("fcntl", "fcntl64"):
        yield from (Rule(call, ALLOW, Argument(1, command)) for command in _FCNTL_COMMANDS)
    yield from (Rule("ioctl", ALLOW, Argument(1, request)) for request in _IOCTL_REQUESTS)
    yield Rule("prlimit64", ALLOW, Argument(0, 0))  # only its own limits
    yield Rule("prctl", ALLOW, Argument(0, seccomp.PR_SET_SECCOMP))  # a further filter can only forbid more
    yield Rule("prctl", ALLOW, Argument(0, seccomp.PR_SET_NO_NEW_PRIVS))


def _readable_paths() -> list[Path]:
    """Return the paths that a policy may read.

    This is only a part of `sys.path`, because an editable installation adds a whole checkout, which may contain keys.
    """
    prefixes = (sys.prefix, sys.base_prefix)
    modules = [path for path in map(Path, sys.path) if any(map(path.is_relative_to, prefixes))]
    return [*modules, Path(__file__).parent, Path(sys.base_prefix, "lib"), *map(Path, SYSTEM_PATHS)]


def _restrict_reading() -> bool:
    """Apply Landlock. Returns False if the kernel lacks it, has it disabled, or an outer filter forbids it."""
    libc = ctypes.CDLL(None)

    def call(*arguments: int | bytes) -> int:
        return int(libc.syscall(*(ctypes.c_long(value) if isinstance(value, int) else value for value in arguments)))

    attributes = struct.pack("=Q", _ALL_ACCESS)
    ruleset = call(_CREATE_RULESET, attributes, len(attributes), 0)
    if ruleset < 0:
        return False
    for path in _readable_paths():
        with suppress(OSError):  # this system has no such path
            access = _READ_FILE | _READ_DIRECTORY if path.is_dir() else _READ_FILE
            descriptor = os.open(path, os.O_PATH)
            call(_ADD_RULE, ruleset, _RULE_PATH_BENEATH, struct.pack("=Qi", access, descriptor), 0)
            os.close(descriptor)
    restricted = call(_RESTRICT_SELF, ruleset, 0) == 0
    os.close(ruleset)
    return restricted


def _import_ahead(source: str) -> None:
    """Import the installed modules that the source's import statements name. None of the policy's own code runs."""
    modules = list(LAZY_MODULES)
    with suppress(SyntaxError, ValueError, RecursionError, MemoryError):  # loading the policy reports the error
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                modules += [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom) and node.module:
                modules += [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
    for module in modules:
        if "__main__" not in module:  # importing it would run a program
            with suppress(Exception):  # the policy's own import statement reports the error
                __import__(module)
