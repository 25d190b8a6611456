"""`steer cluster init` on the reference host, and the tests that touch the kernel, systemd or the runtime."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace

from tests.e2e.raised import GUEST
from tests.support.patience import GAUGE
from tests.vm import reference
from tests.vm.guest import ADDRESS, Guest

# The installer's slowest step, which it then finds done.
COPY_RELEASE = """
.venv/bin/python -Ic 'from steersman_installer import host, release; release.install_running(host.Host())'
"""
MACHINE = replace(reference.MACHINE, prepare=reference.PREPARE + COPY_RELEASE)
SPARE_MAC = "52:54:00:00:00:02"
# These need a lab, or several nodes.
LEFT_OUT = ("cannot_be_pulled", "fits_nowhere", "orphaned_volume", "a_member_has_no_privileges")
# These take an emulated CPU minutes, so they run only in labs.
LEFT_OUT += ("spreads_over_its_ready_pods", "reports_a_firewall_rule")


def install(guest: Guest) -> None:
    """The installer accepts a host with ufw, Docker, and a second interface without an address on the same network."""
    guest.run("sudo ufw allow 22/tcp && sudo ufw --force enable")
    link = f"[Match]\nMACAddress={SPARE_MAC}\n[Link]\nName=spare\n"
    guest.run("cat >/etc/systemd/network/10-spare.link; udevadm control --reload", user="root", stdin=link.encode())
    guest.monitor("netdev_add hubport,id=spare,hubid=0")
    guest.monitor(f"device_add virtio-net-pci,netdev=spare,mac={SPARE_MAC}")
    guest.run("until ip link set spare up; do sleep 3; done", user="root")
    guest.run(f"steersman/.venv/bin/steer cluster init && steer get nodes -o wide | grep -F {ADDRESS}")


def pods(guest: Guest) -> None:
    """Containers get their files, limits, mounts and restarts."""
    _pytest(guest, "workloads/test_containers")


def network(guest: Guest) -> None:
    """Pods, Services and names are reachable."""
    _pytest(guest, "network/test_network")


def security(guest: Guest) -> None:
    """AppArmor, seccomp and the units' restrictions apply, and the servers work under them."""
    _pytest(guest, "hosts/test_installed", "cluster/test_confinement")


def volumes(guest: Guest) -> None:
    """Volumes keep their data when the agent is killed or a disk is full."""
    _pytest(guest, "volumes/test_volumes")


def doctor(guest: Guest) -> None:
    """steer doctor finds no error."""
    guest.run("sudo steer doctor")


def _pytest(guest: Guest, *modules: str) -> None:
    files = [f"tests/e2e/{module}.py" for module in modules]
    command = [sys.executable, "-m", "pytest", "-v", "-k", f"not ({' or '.join(LEFT_OUT)})", *files]
    subprocess.run(guest.world.command(command, env={GUEST: str(guest.directory), GAUGE: "5"}), check=True)


STEPS = (install, pods, network, security, volumes, doctor)
