"""Takes from Python what it lacks on macOS. A directory on PYTHONPATH applies this to a new process."""

import errno
import fcntl
import os
import resource
import socket
import sys
import sysconfig
import time

LINUX_ONLY = {
    os: "fdatasync posix_fallocate posix_fadvise memfd_create pidfd_open eventfd pipe2 sched_getaffinity getxattr "
    "copy_file_range splice O_PATH O_DIRECT O_TMPFILE",
    socket: "SOCK_NONBLOCK SOCK_CLOEXEC TCP_KEEPIDLE TCP_INFO TCP_USER_TIMEOUT TCP_QUICKACK SO_PEERCRED AF_NETLINK",
    time: "CLOCK_BOOTTIME",
    resource: "prlimit",
}
LINUX_DIRECTORIES = ("/proc/", "/sys/", "/dev/shm/")

_fcntl = fcntl.fcntl


def _refuse_linux_resources(event, arguments):
    if event == "open" and str(arguments[0]).startswith(LINUX_DIRECTORIES):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
    if event in ("socket.bind", "socket.connect") and str(arguments[1]).startswith("\0"):
        raise FileNotFoundError(errno.ENOENT, "macOS has no abstract sockets")
    if event == "resource.setrlimit" and arguments[0] == resource.RLIMIT_DATA:
        raise ValueError("current limit exceeds maximum limit")


def _fcntl_with_full_sync(descriptor, command, *rest):
    return os.fsync(descriptor) if command == fcntl.F_FULLFSYNC else _fcntl(descriptor, command, *rest)


sysconfig.get_config_vars()  # the name of its data module depends on the platform
import urllib.request  # noqa: E402, F401 - on macOS, it imports a module that Linux lacks

for module, names in LINUX_ONLY.items():
    for name in names.split():
        vars(module).pop(name, None)
os.process_cpu_count = os.cpu_count  # as wherever sched_getaffinity is missing
fcntl.F_FULLFSYNC = 51
fcntl.fcntl = _fcntl_with_full_sync
sys.platform = "darwin"
sys.addaudithook(_refuse_linux_resources)
