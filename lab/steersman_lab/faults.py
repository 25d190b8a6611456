"""Fault injection for a lab's hosts. Each fault is a context manager that always removes the fault on exit.

Used by `steer drill`, and by tests of how a fault affects applications.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman.clock import SystemClock
from steersman_cli.machine import debian, packages
from steersman_lab import cluster, host_init, hosts, network
from steersman_lab.patience import patience
from steersman_lab.topology import Host, LabError, Topology

ETC: Final = Path(host_init.ENVIRONMENT_FILE).parent  # the host's own `etc` directory, as seen from inside the host
SLOW_DISK: Final = Path(__file__).with_name("slowdisk")
# Setting the wall clock does not affect the monotonic clock.
FAKETIME: Final = {"DONT_FAKE_MONOTONIC": "1", "FAKETIME_CACHE_DURATION": "1"}
SPARE_DISK_BYTES: Final = 128 << 20  # free space on a host's small disk; the Raft log grows by whole segments
MAX_STATE_BYTES: Final = 1 << 30  # the largest state that is copied to a small disk, which is in memory
POLL_S: Final = 0.05


@contextmanager
def link_down(topology: Topology, host: Host) -> Iterator[None]:
    """Disconnect a running host from the network. Unlike a partition, this silences ARP too."""
    network.set_port(topology, host, up=False)
    try:
        yield
    finally:
        network.set_port(topology, host, up=True)


@contextmanager
def powered_off(topology: Topology, *victims: Host) -> Iterator[None]:
    """Cut the power of hosts. On exit, boot them again with their existing disks."""
    with ExitStack() as healing:
        for host in victims:
            healing.callback(_switch_on, topology, host)
            hosts.kill(topology, host)
        yield


def _switch_on(topology: Topology, host: Host) -> None:
    with suppress(LabError):  # the host is already off, unless powering it off was interrupted
        hosts.kill(topology, host)
    cluster.start(topology, host)


@contextmanager
def split(topology: Topology, isolated: Collection[str]) -> Iterator[None]:
    """Partition these hosts from all other hosts and from outside clients."""
    others = [name for name in (*(host.name for host in topology.hosts), "api") if name not in isolated]
    try:
        for host_name in isolated:
            for other in others:
                network.cut(topology, host_name, other)
                network.cut(topology, other, host_name)
        yield
    finally:
        network.heal(topology)


def kill_service(topology: Topology, host: Host, service: str) -> None:
    """Kill a service with SIGKILL, and wait until the host's init has restarted it. Raises LabError."""
    before = _wait_for_pid(topology, host, service)
    os.kill(before, signal.SIGKILL)
    _wait_for_pid(topology, host, service, other_than=before)


def _wait_for_pid(topology: Topology, host: Host, service: str, *, other_than: int = 0) -> int:
    """Wait until a service is running, and return its PID."""
    clock = SystemClock()
    deadline = clock.monotonic() + patience(60.0)
    while (pid := hosts.services(topology, host).get(service, 0)) in (0, other_than):
        if clock.monotonic() > deadline:
            raise LabError(f"{service} is not running on {host.name}: see {topology.host_directory(host) / 'log'}")
        time.sleep(POLL_S)
    return pid


@contextmanager
def _started_with(topology: Topology, host: Host, service: str, environment: Mapping[str, str]) -> Iterator[None]:
    """Restart a service with extra environment variables. On exit, restart it without them."""
    file = topology.host_directory(host) / "etc" / Path(host_init.ENVIRONMENT_FILE).name
    file.write_text("".join(f"{name}={value}\n" for name, value in environment.items()))
    try:
        kill_service(topology, host, service)
        yield
    finally:
        file.unlink()
        kill_service(topology, host, service)


def _libfaketime() -> Path | None:
    return next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)


@contextmanager
def own_clock(topology: Topology, host: Host, service: str) -> Iterator[Callable[[str], None]]:
    """Give a service a fake clock. Yield a function that sets its offset, such as "-2h" or "+0".

    Raises:
        LabError: libfaketime is not installed.
    """
    library = _libfaketime()
    if library is None and debian.can_install():
        debian.install("libfaketime")
        library = _libfaketime()
    if library is None:
        raise LabError(f"changing a host's clock needs libfaketime: run `{packages.install_command(['libfaketime'])}`")
    clock = topology.host_directory(host) / "etc" / "clock"
    clock.write_text("+0")
    settings = {"LD_PRELOAD": str(library), "FAKETIME_TIMESTAMP_FILE": str(ETC / clock.name), **FAKETIME}
    with _started_with(topology, host, service, settings):
        yield lambda offset: write_atomically(clock, offset)


@contextmanager
def slow_disk(topology: Topology, host: Host) -> Iterator[Callable[[float], None]]:
    """Slow down a member's disk; yields a function that sets the delay of each sync, in seconds."""
    delay = topology.host_directory(host) / "etc" / "slow-disk"
    delay.write_text("0")
    settings = {"PYTHONPATH": str(SLOW_DISK), "SLOW_DISK": str(ETC / delay.name)}
    with _started_with(topology, host, "control", settings):
        yield lambda seconds: write_atomically(delay, str(seconds))


def state_bytes(topology: Topology, host: Host) -> int:
    """The disk space that a host's state uses. On a node, this includes containerd's images."""
    used = 0
    for directory, subdirectories, files in os.walk(topology.host_directory(host) / "state"):
        for name in (*subdirectories, *files):
            with suppress(FileNotFoundError):  # a running host may delete files meanwhile
                used += Path(directory, name).lstat().st_blocks * 512
    return used


@contextmanager
def small_disk(topology: Topology, host: Host, room: int = SPARE_DISK_BYTES) -> Iterator[Path]:
    """Move a host's state to a tmpfs with `room` free bytes, and yield the mount point.

    The host is power-cycled on entry and on exit. Data written in between is kept.

    Raises:
        LabError: the state is larger than MAX_STATE_BYTES.
    """
    state = topology.host_directory(host) / "state"
    used = state_bytes(topology, host)
    if used > MAX_STATE_BYTES:
        raise LabError(
            f"{host.name} has {used >> 20} MiB of data, and a full disk can be simulated only up to {MAX_STATE_BYTES >> 20} MiB"
        )
    disk, saved = state.with_name("small-disk"), state.with_name("state.kept")
    disk.mkdir(exist_ok=True)
    with suppress(LabError):
        hosts.kill(topology, host)
    _run_uninterrupted("mount", "-t", "tmpfs", "-o", f"size={used + room},mode=0755", "tmpfs", str(disk))
    try:
        _copy(state, disk)
        _run_uninterrupted("mount", "--bind", str(disk), str(state))
        cluster.start(topology, host)
        yield state
    finally:
        with suppress(LabError):
            hosts.kill(topology, host)
        if state.is_mount():
            _run_uninterrupted("umount", "--lazy", str(state))
            shutil.rmtree(saved, ignore_errors=True)
            saved.mkdir()
            _copy(disk, saved)
            shutil.rmtree(state)  # a mix of old and new files would not be a valid log
            saved.rename(state)
        _run_uninterrupted("umount", "--lazy", str(disk))
        disk.rmdir()
        cluster.start(topology, host)


def _copy(source: Path, target: Path) -> None:
    _run_uninterrupted("cp", "--archive", f"{source}/.", str(target))


def _run_uninterrupted(*argv: str) -> None:
    """Run a command so that Ctrl-C does not interrupt it."""
    subprocess.run(argv, check=True, process_group=0)


@contextmanager
def filled(folder: Path) -> Iterator[None]:
    """Fill a file system completely."""
    filler = folder / "filler"
    try:
        with suppress(OSError), filler.open("wb", buffering=0) as file:
            while True:
                file.write(bytes(1 << 20))
        yield
    finally:
        filler.unlink(missing_ok=True)
