"""Makes an agent log each use of the disk on its event loop, once its first session is up. Put it on PYTHONPATH.

It sees calls that take a path, which include imports, and new processes. It misses reads and writes of open files.
"""

import functools
import os
import sys
import threading

EVENTS = {
    "open",
    "os.chmod",
    "os.chown",
    "os.link",
    "os.listdir",
    "os.mkdir",
    "os.posix_spawn",
    "os.remove",
    "os.rename",
    "os.rmdir",
    "os.scandir",
    "os.symlink",
    "os.truncate",
    "os.utime",
    "subprocess.Popen",
}
WITHOUT_EVENT = ("access", "lstat", "mkfifo", "readlink", "stat", "statvfs")
IN_MEMORY = ("/proc/", "/sys/", "/dev/", "/run/")

control_planes = []


def check(operation, path):
    if threading.get_ident() != threading.main_thread().ident or isinstance(path, int):
        return
    if not any(control.had_session for control in control_planes) or f"{path}/".startswith(IN_MEMORY):
        return
    if sys.modules["asyncio"]._get_running_loop() is None:
        return
    callers = []
    frame = sys._getframe()
    while frame := frame.f_back:
        module = frame.f_globals.get("__name__", "")
        if module.startswith("steersman"):
            callers.append(f"{module}:{frame.f_lineno}")
    os.write(2, f"DISK ON LOOP {' < '.join(callers[:3])}: {operation} {path}\n".encode())


def checked(function):
    @functools.wraps(function)
    def wrapper(path, *args, **keywords):
        check(function.__name__, path)
        return function(path, *args, **keywords)

    return wrapper


def audit(event, arguments):
    if event in EVENTS:
        check(event, arguments[0])
    elif event == "import" and arguments[0] == "steersman_common.process.eventloop":  # the agent is about to run
        instrument()


def instrument():
    control_plane = sys.modules["steersman_node.controlplane.session"].ControlPlane
    run = control_plane.run

    def remember_and_run(self, *args):
        control_planes.append(self)
        os.write(2, b"AUDITING THE LOOP\n")
        return run(self, *args)

    control_plane.run = remember_and_run
    for name in WITHOUT_EVENT:
        setattr(os, name, checked(getattr(os, name)))
    asyncio = sys.modules["asyncio"]
    asyncio.create_subprocess_exec = checked(asyncio.create_subprocess_exec)  # uvloop raises no event


if "steersman_node.main" in sys.orig_argv:
    sys.addaudithook(audit)
