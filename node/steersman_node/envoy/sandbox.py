"""Runs Envoy as an unprivileged user, in a file system that holds only what it needs.

    python -P -m steersman_node.envoy.sandbox FOLDER POD_NAMESPACES ROOT_PREDECESSOR PROGRAM ARGUMENT…

Envoy keeps two capabilities. CAP_NET_BIND_SERVICE opens the ports 80 and 443. CAP_SYS_ADMIN lets the mesh connect from
a client's network namespace. A seccomp filter blocks the other system calls that it would allow. Envoy has
CAP_SYS_ADMIN even without a mesh, because otherwise one team's first mesh label would restart the proxy of all teams.

If the host cannot provide the sandbox, Envoy starts as root, and the agent reports that.

Any change to this file makes the next upgrade replace the running Envoys.
"""

from __future__ import annotations

import ctypes
import errno
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman import _seccomp as seccomp
from steersman._seccomp import ALLOW, Argument, Rule
from steersman_common import strictpath
from steersman_common.network.ingressproxy import USER
from steersman_node.host import mounts

CAP_NET_BIND_SERVICE, CAP_SYS_ADMIN = 10, 21
CAPABILITIES: Final = (CAP_NET_BIND_SERVICE, CAP_SYS_ADMIN)
CAPABILITY_VERSION: Final = 0x20080522
PR_SET_KEEPCAPS, PR_CAPBSET_DROP, PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE = 8, 24, 47, 2
NEW_NAMESPACES: Final = 0x7E020000  # all CLONE_NEW… flags of clone(2)
# Libraries, CA certificates, and what Envoy's allocator reads.
HOST_PATHS: Final = (
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/usr/share",
    "/usr/local/share",
    "/proc",
    "/sys",
    "/dev/null",
    "/dev/urandom",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/etc/ssl",
    "/etc/pki",
    "/etc/ca-certificates",
)
SYSTEM_CALLS: Final = """
    accept accept4 access arch_prctl bind brk capget chmod clock_getres clock_gettime clock_nanosleep close close_range
    connect dup dup2 dup3 epoll_create epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 epoll_wait eventfd2 execveat exit
    exit_group faccessat faccessat2 fadvise64 fchmod fchmodat fcntl fdatasync fstat fstatfs fsync ftruncate futex getcpu
    getcwd getdents64 getegid geteuid getgid getpeername getpid getppid getpriority getrandom getrlimit getrusage
    getsockname getsockopt gettid gettimeofday getuid inotify_add_watch inotify_init1 inotify_rm_watch kill listen lseek
    lstat madvise membarrier mincore mmap mprotect mremap munmap nanosleep newfstatat open openat pipe pipe2 poll ppoll
    pread64 prlimit64 pselect6 pwrite64 read readlink readlinkat readv recvfrom recvmmsg recvmsg restart_syscall rseq
    rt_sigaction rt_sigprocmask rt_sigreturn sched_getaffinity sched_getparam sched_getscheduler sched_setaffinity
    sched_yield select sendmmsg sendmsg sendto set_robust_list set_tid_address setrlimit setsockopt shutdown sigaltstack
    socket socketpair stat statfs statx sysinfo tgkill time timerfd_create timerfd_settime uname unlink unlinkat write
    writev
"""
FIONREAD, FIONBIO, SOCKET_IOCTLS = 0x541B, 0x5421, 0x8900
PR_SET_NAME, PR_GET_NAME = 15, 16

_libc = ctypes.CDLL(None, use_errno=True)


def _rules() -> Iterator[Rule]:
    yield from (Rule(call, ALLOW) for call in SYSTEM_CALLS.split())
    yield Rule("clone", ALLOW, Argument(0, 0, NEW_NAMESPACES))
    yield Rule("setns", ALLOW, Argument(1, mounts.CLONE_NEWNET))
    yield Rule("ioctl", ALLOW, Argument(1, SOCKET_IOCTLS, 0xFFFFFF00))
    yield from (Rule("ioctl", ALLOW, Argument(1, request)) for request in (FIONREAD, FIONBIO))
    yield from (Rule("prctl", ALLOW, Argument(0, option)) for option in (PR_SET_NAME, PR_GET_NAME))


def grant(path: Path) -> None:
    """Give Envoy's user a file or socket. An agent that is not root runs Envoy as its own user."""
    with suppress(OSError):  # if this fails, the sandbox also fails and reports the error
        if os.geteuid() == 0:
            os.chown(path, USER, USER, follow_symlinks=False)


def _check(result: int, call: str) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), f"{call}: {os.strerror(ctypes.get_errno())}")


def _prctl(option: int, first: int, second: int = 0) -> int:
    return int(_libc.prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0))))


def _propagate(directory: Path) -> None:
    """Make a directory's mount shared, so that later mounts propagate to the sandbox. Under systemd it already is."""
    for candidate in (directory, *directory.parents):
        with suppress(OSError):  # it is not a mount point
            mounts.mount("none", candidate, flags=mounts.MS_SHARED)
            return


def _enter_root(folder: Path, pod_namespaces: Path | None) -> None:
    """Pivot to a new root that contains only `HOST_PATHS` and these two directories, at their usual paths.

    Their parent directories are accessible to all users.
    """
    if pod_namespaces is not None:
        _propagate(pod_namespaces.resolve())
    root, working_directory = folder / "root", Path.cwd()
    root.mkdir(exist_ok=True)
    mounts.unshare(mounts.CLONE_NEWNS)
    mounts.mount("none", "/", flags=mounts.MS_REC | mounts.MS_SLAVE)
    mounts.mount("envoy", root, "tmpfs", mounts.MS_NOSUID, "mode=755")
    (root / working_directory.relative_to("/")).mkdir(parents=True, exist_ok=True)
    for source in filter(Path.exists, filter(None, (*map(Path, HOST_PATHS), pod_namespaces, folder))):
        target = root / source.relative_to("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            target.mkdir(exist_ok=True)
        else:
            target.touch()
        mounts.mount(str(source), target, flags=mounts.MS_BIND | (0 if source == folder else mounts.MS_REC))
    os.chdir(root)
    try:
        _check(_libc.pivot_root(b".", b"."), "pivot_root")
        mounts.unmount(".")  # the old root, which would keep the pods' volumes mounted
    finally:
        os.chdir(working_directory)


def _share_ports(pid: str) -> None:
    """Give the sockets of an Envoy that runs as root to Envoy's user. SO_REUSEPORT shares a port only within one user."""
    # Not `glob`, which imports a module that the new root may lack.
    for descriptor in strictpath.entries(Path(f"/proc/{pid}/fd")):
        with suppress(OSError):  # it was closed
            handle = os.open(descriptor, os.O_PATH)  # Envoy may reuse the number for a file at any time
            try:
                if str(Path(f"/proc/self/fd/{handle}").readlink()).startswith("socket:"):
                    os.chown(f"/proc/self/fd/{handle}", USER, USER)
            finally:
                os.close(handle)


def _drop_privileges() -> None:
    for capability in set(range(64)) - set(CAPABILITIES):
        _prctl(PR_CAPBSET_DROP, capability)  # fails for the numbers that this kernel does not have
    _check(_prctl(PR_SET_KEEPCAPS, 1), "prctl")
    os.setgroups([])
    os.setresgid(USER, USER, USER)
    os.setresuid(USER, USER, USER)
    mask = sum(1 << capability for capability in CAPABILITIES)
    header, sets = (ctypes.c_uint32 * 2)(CAPABILITY_VERSION, 0), (ctypes.c_uint32 * 6)(mask, mask, mask)
    _check(_libc.capset(header, sets), "capset")
    for capability in CAPABILITIES:
        _check(_prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, capability), "prctl")


def main() -> None:
    folder, pod_namespaces, root_predecessor, *command = sys.argv[1:]
    os.closerange(3, os.sysconf("SC_OPEN_MAX"))  # whatever the agent's libraries have left inheritable
    program = os.open(command[0], os.O_RDONLY)  # open it now, because its path does not exist in the sandbox
    os.umask(0o022)
    try:
        call_filter = seccomp.compile_filter(seccomp.fail_with(errno.ENOSYS), _rules())
        _enter_root(Path(folder).absolute(), Path(pod_namespaces).absolute() if pod_namespaces else None)
        if root_predecessor:
            _share_ports(root_predecessor)
        _drop_privileges()
        seccomp.install(call_filter)
    except OSError as error:
        sys.stderr.write(f"cannot set up Envoy's sandbox: {error}\n")
        sys.stderr.flush()
    os.execve(program, command, {})  # noqa: S606 - our own program


if __name__ == "__main__":
    main()
