"""Bare hosts as a user's servers: in a test world, with another Python than the workstation's, and without a mirror."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from steersman_lab import network
from steersman_lab.topology import SEGMENT, Host, Topology
from tests.provisioning.bare_hosts import BareLab
from tests.provisioning.plays import COMMAND_S
from tests.support.claims import Claim, own_name
from tests.world import World, names

# The link between the hosts' switch and the world's internet.
SWITCH_END = "192.168.78.2"
INTERNET_END = "192.168.78.1"
FORWARD = "echo 1 >/proc/sys/net/ipv4/ip_forward"
USE_WORLD = f"""
set -e
rm -rf /etc/resolv.conf /etc/ssl/certs
echo nameserver {names.ROUTER_ADDRESS} >/etc/resolv.conf
mkdir /etc/ssl/certs
cat >/etc/ssl/certs/ca-certificates.crt
"""
ADMINISTRATOR = "admin"
# Ubuntu 26.04 has the original sudo as sudo.ws. Its `sudo` is sudo-rs, which puts the caller's prompt into its own.
SUDO_RS = """#!/bin/bash
words=()
while [ $# -gt 0 ]; do
  if [ "$1" = -p ]; then words+=(-p "[sudo: $2] Password: "); shift; else words+=("$1"); fi
  shift
done
exec sudo.ws "${words[@]}"
"""
ADD_ADMINISTRATOR = f"""
set -e
useradd --create-home --base-dir /var/lib --groups sudo {ADMINISTRATOR}
echo {ADMINISTRATOR}:{names.PASSWORD} | chpasswd
cp -r .ssh ~{ADMINISTRATOR}
chown -R {ADMINISTRATOR}: ~{ADMINISTRATOR}
mv /usr/bin/sudo /usr/bin/sudo.ws
cat >/usr/bin/sudo
chmod +x /usr/bin/sudo
"""


class Servers:
    """One control host and two nodes, which have the names of the example inventory."""

    def __init__(self) -> None:
        self.topology = Topology(own_name("p"), 1, 2, offline=False)
        self.lab = BareLab(self.topology)
        self.hosts = (*self.topology.controls, *self.topology.workers)

    def on(self, host: Host, script: str, stdin: str = "") -> str:
        """Return what a script prints on a host. It must succeed."""
        command = self.lab.ssh(host, script)
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=COMMAND_S, check=False)
        assert done.returncode == 0, f"on {host.name}: {script}: {done.stdout}{done.stderr}"
        return done.stdout

    def connect(self, world: World) -> None:
        """Route between the hosts and the world, and let the hosts use its DNS and trust its CA."""
        internet = world.pid("internet")
        network.shell(
            self.topology.switch,
            f"""
            ip link add world type veth peer name servers netns {internet}
            ip address add {SWITCH_END}/30 dev world
            ip link set world up
            ip route add default via {INTERNET_END}
            {FORWARD}
            """,
        )
        script = f"""
            ip address add {INTERNET_END}/30 dev servers
            ip link set servers up
            ip route add {SEGMENT} via {SWITCH_END}
            {FORWARD}
            """
        subprocess.run(["nsenter", f"--target={internet}", "--net", "sh", "-ec", script], check=True)
        for host in self.hosts:
            self.on(host, USE_WORLD, world.ca_file.read_text())

    def replace_python(self, host: Host, version: str) -> None:
        """Make a copy of a Python from the PATH the host's only one. It must be self-contained, as conda's and uv's are."""
        prefix = subprocess.check_output([f"python{version}", "-c", "import sys; print(sys.base_prefix)"], text=True)
        assert Path(prefix.strip()) != Path("/usr"), f"python{version} is the system's: put conda's or uv's on the PATH"
        target = self.topology.host_directory(host) / "opt/python"
        subprocess.run(["cp", "--archive", "--reflink=auto", f"{prefix.strip()}/.", target], check=True)
        commands = (
            "rm /usr/bin/python3 /usr/bin/python3.[0-9]*",
            shlex.join(["ln", "-s", f"/opt/python/bin/python{version}", "/usr/bin"]),
            shlex.join(["ln", "-s", f"python{version}", "/usr/bin/python3"]),
            # A release looks for the standard library beside /usr/bin, where distributions have it.
            shlex.join(["ln", "-s", f"/opt/python/lib/python{version}", "/usr/lib"]),
        )
        self.on(host, " && ".join(commands))

    def add_administrator(self, host: Host) -> None:
        """Add a user whose sudo needs a password, and prompts for it as on Ubuntu 26.04."""
        self.on(host, ADD_ADMINISTRATOR, SUDO_RS)


@contextmanager
def servers_in(world: World) -> Iterator[Servers]:
    servers = Servers()
    servers.lab.down()
    claim = Claim(servers.topology.name)
    try:
        servers.lab.up()
        servers.connect(world)
        yield servers
    finally:
        servers.lab.down()
        claim.release()
