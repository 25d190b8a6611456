"""What happens to a cluster's hosts over the years. Only the lab's processes get a fake clock, never the machine."""

from __future__ import annotations

import random
import re
import shutil
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from steersman._files import write_atomically
from steersman_lab import cluster, faults, hosts, network
from steersman_lab.topology import SEGMENT, Host
from tests.e2e.raised import STEER, Lab, eventually

HOUR, DAY = 3600, 86400
MAX_AGE_S = 5 * 365 * DAY  # no long suspends after this age, because an administrator must replace the CA in time
FREEZE_S = 2.1  # libfaketime caches a clock's file for up to two seconds
FAULT_S = 4.0  # how long a clock stays wrong
POOL = [str(SEGMENT[number]) for number in range(11, 160)]
KINDS = ("suspend", "renewal", "clock_jump", "clock_step", "reboot", "new_address", "swap", "new_interface", "churn")


def faketime(directory: Path) -> dict[str, str]:
    """Return the environment of a process whose clock is kept in a directory. See `set_clock`."""
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    assert library, "libfaketime is not installed: run `scripts/setup --dev`"
    return {
        "LD_PRELOAD": str(library),
        "FAKETIME_FORCE_MONOTONIC_FIX": "0",
        "FAKETIME_TIMESTAMP_FILE": str(directory / "clock"),
        "PYTHONPATH": str(directory),  # for sitecustomize
        **faults.FAKETIME,
    }


def set_clock(directory: Path, ahead_s: int, suspended_s: int = 0) -> None:
    """Set how far a fake clock is ahead of the machine's."""
    if not (directory / "sitecustomize.py").exists():
        directory.mkdir(parents=True, exist_ok=True)
        shutil.copy(Path(__file__).with_name("sitecustomize.py"), directory)
    write_atomically(directory / "clock", f"{ahead_s:+}\n")
    write_atomically(directory / "suspended", str(suspended_s))


class Events:
    """Has one method for each of `KINDS`, which draws the details, lets the event happen, and describes it.

    Events happen only to the hosts that are running. Call `fake_clocks` before the first event that changes a clock.
    """

    def __init__(self, lab: Lab, draw: random.Random) -> None:
        self.lab, self.topology, self.draw = lab, cluster.load(lab.topology.name), draw
        self.addresses = {host: host.address for host in self.topology.hosts}
        self.age_s = 0  # how far the lab's correct time is ahead of the machine's
        self.correct_clock = self.topology.directory / "correct-clock"  # a directory for `faketime`
        self.rollouts = 0
        self._suspended_s = 0

    @property
    def running(self) -> list[Host]:
        return [host for host in self.topology.hosts if hosts.state(self.topology, host) != "off"]

    def fake_clocks(self) -> None:
        """Give every host a clock of its own, which takes a reboot."""
        for host in self.topology.hosts:
            self._install_clock(host)
        self._reboot(self.running)

    def suspend(self) -> str:
        return self._suspend(self.draw.choice((600, 2 * HOUR, 8 * HOUR, 2 * DAY)))

    def renewal(self) -> str:
        """Sleep until the nodes' or the members' certificates are due, or have expired."""
        return self._suspend(DAY * self.draw.choice((4, 8, 190, 370) if self.age_s < MAX_AGE_S else (4, 8)))

    def clock_jump(self) -> str:
        """Clocks are wrong for a while, perhaps from a boot on, and are then corrected."""
        victims, boots = self._one_or_all(), self.draw.random() < 0.4
        error_s = self.draw.choice((-1, 1)) * self.draw.choice((600, 3 * HOUR, 30 * DAY, 1095 * DAY))
        self._set_clocks(victims, error_s)
        if boots:
            self._reboot(victims)
        time.sleep(3 * FAULT_S if boots else FAULT_S)
        self._set_clocks(victims)
        if boots_again := boots and self.draw.random() < 0.5:
            self._reboot(victims)
        return f"{_names(victims)} by {error_s:+} s{' from boot' * boots}{' until the next boot' * boots_again}"

    def clock_step(self) -> str:
        """All clocks change for good."""
        step_s = self.draw.choice((-1, 1)) * self.draw.choice((HOUR, 3 * DAY))
        if self.age_s + step_s < 0:  # `steer doctor` rightly reports a time before the installation
            step_s = -step_s
        self.age_s += step_s
        self._set_clocks(self.topology.hosts)
        time.sleep(FAULT_S)
        return f"by {step_s:+} s"

    def reboot(self) -> str:
        self._reboot(victims := self._one_or_all())
        return _names(victims)

    def new_address(self) -> str:
        victims = self._one_or_all()
        free = [address for address in POOL if address not in self.addresses.values()]
        return self._move(dict(zip(victims, self.draw.sample(free, len(victims)), strict=True)))

    def swap(self) -> str:
        first, second = self.draw.sample(self.topology.hosts, 2)
        return self._move({first: self.addresses[second], second: self.addresses[first]})

    def _move(self, addresses: dict[Host, str]) -> str:
        victims, boots, controls = list(addresses), self.draw.random() < 0.3, self.topology.controls
        stranded = [controls[0]] * (len(controls) > 1) + list(self.topology.workers)
        logs = {host: self._log(host) for host in stranded if set(controls) <= set(victims)}
        self.addresses |= addresses
        if boots:
            self._reboot(victims)
        else:
            for host in victims:
                self._assign(host)
        for host, earlier in logs.items():
            self._run_logged_command(host, len(earlier))
        moves = ", ".join(f"{host.name} to {self.addresses[host]}" for host in victims)
        return f"{moves}{' at boot' if boots else ''}{', with the logged command' if logs else ''}"

    def new_interface(self) -> str:
        host = self.draw.choice(self.topology.hosts)
        namespace, port = self.topology.namespace(host), f"p-{host.name}"
        pair = f"type veth peer name eth0 address 02:1e:{self.draw.randbytes(4).hex(':')} netns {namespace}"
        network.shell(self.topology.switch, f"ip link del {port}; ip link add {port} up master br0 {pair}")
        self._assign(host)
        return host.name

    def churn(self) -> str:
        """The next probe replaces the web server's pods, its Service and its Ingress."""
        self.rollouts += 1
        return f"rollout {self.rollouts}"

    def _one_or_all(self) -> Sequence[Host]:
        return self.running if self.draw.random() < 0.2 else [self.draw.choice(self.running)]

    def _etc(self, host: Host) -> Path:
        return self.topology.host_directory(host) / "etc"

    def _log(self, host: Host) -> str:
        return (self.topology.host_directory(host) / "log" / f"{host.role}.log").read_text()

    def _install_clock(self, host: Host) -> None:
        self._set_clocks([host])
        lines = [f"{name}={value}\n" for name, value in faketime(faults.ETC).items()]
        (self._etc(host) / "environment").write_text("".join(lines))

    def _set_clocks(self, victims: Iterable[Host], error_s: int = 0) -> None:
        set_clock(self.correct_clock, self.age_s, self._suspended_s)
        for host in victims:
            set_clock(self._etc(host), self.age_s + error_s, self._suspended_s)

    def _suspend(self, seconds: int) -> str:
        for host in self.running:
            hosts.pause(self.topology, host, paused=True)
        self.age_s += seconds
        self._suspended_s += seconds
        self._set_clocks(self.topology.hosts)
        time.sleep(FREEZE_S)
        for host in self.running:
            hosts.pause(self.topology, host, paused=False)
        return f"asleep for {seconds / HOUR:.1f} h"

    def _reboot(self, victims: Sequence[Host]) -> None:
        for host in victims:
            hosts.kill(self.topology, host)
        for host in victims:
            self._boot(host)

    def _boot(self, host: Host) -> None:
        cluster.start(self.topology, host)  # with the flags of its first boot
        self._assign(host)

    def _assign(self, host: Host) -> None:
        """Give a host its address, and send a gratuitous ARP request, as a DHCP client does."""
        network.shell(
            self.topology.namespace(host),
            f"ip -4 address flush dev eth0; ip address add {self.addresses[host]}/24 dev eth0; ip link set eth0 up; "
            f"busybox arping -q -U -c 2 -I eth0 {self.addresses[host]} >/dev/null 2>&1 &",
        )

    def _run_logged_command(self, host: Host, log_offset: int) -> None:
        command = eventually(
            lambda: re.search(r"`steer ([a-z ]+) CONTROL_ADDRESS\.\.\.`", self._log(host)[log_offset:]),
            f"the log of {host.name} names the repair",
            every=0.5,
        )
        addresses = " ".join(self.addresses[control] for control in self.topology.controls)
        self.lab.on(host.name, f"env $(cat {faults.ETC}/environment) {STEER} {command[1]} {addresses}")


def _names(victims: Iterable[Host]) -> str:
    return ", ".join(host.name for host in victims)
