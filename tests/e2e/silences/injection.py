"""Injects faults into a lab.

Packets are dropped in the switch, between the hosts' ports. A cut therefore outlasts a reboot, two cuts end
independently, and the switch itself still reaches every host, which the ledger relies on.
"""

from __future__ import annotations

import itertools
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from lab import faults, hosts, network
from lab.topology import Host, Topology
from node.volumes import diskimage
from tests.e2e.silences.plan import EVERYONE, MEMBERS, Fault, Kind

DISK_BYTES: Final = 4 << 30  # sparse
# It thaws when its input closes, and so also when the test is killed.
FREEZE: Final = (
    'mountpoint -q "$0" && fsfreeze --freeze "$0" && { trap "" PIPE; echo; read _; fsfreeze --unfreeze "$0"; }'
)

_table_numbers = itertools.count()


def give_hosts_own_disks(topology: Topology) -> None:
    """Reboot all hosts with their state, and containerd's, on disk images. `steer lab down` removes the images."""
    with faults.powered_off(topology, *topology.hosts):
        for host in topology.hosts:
            disk = _disk(topology, host)
            image = disk.with_suffix(".img")
            disk.mkdir()
            diskimage.create(image, DISK_BYTES, formatted=True)
            subprocess.run(["mount", "-o", "loop", image, disk], check=True)
            for name in ("state", "containerd"):
                directory = disk.with_name(name)
                if directory.exists():
                    subprocess.run(["cp", "--archive", directory, disk], check=True)
                    subprocess.run(["mount", "--bind", disk / name, directory], check=True)


def _disk(topology: Topology, host: Host) -> Path:
    return topology.host_directory(host) / "disk"


@contextmanager
def injected(topology: Topology, fault: Fault, roles: Mapping[str, str]) -> Iterator[None]:
    """Keep a fault in effect. `roles` has the host names of the leader and of a follower."""
    host = topology.host(roles.get(fault.host, fault.host))
    groups = {EVERYONE: topology.hosts, MEMBERS: topology.controls}
    peers = groups.get(fault.peers) or (topology.host(roles[fault.peers]),)
    if fault.kind is Kind.REBOOT:
        with faults.powered_off(topology, host):
            yield
    elif fault.kind is Kind.DISK_STALL:
        with _frozen(_disk(topology, host)):
            yield
    elif fault.kind is Kind.PAUSE:  # the kernel of a paused virtual machine does not answer either
        with _paused(topology, host), _dropping(topology, fault, host, peers):
            yield
    else:
        with _dropping(topology, fault, host, peers):
            yield


@contextmanager
def _frozen(disk: Path) -> Iterator[None]:
    argv = ["sh", "-c", FREEZE, str(disk)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as freezer:
        assert freezer.stdout is not None
        assert freezer.stdout.readline(), f"cannot freeze {disk}"
        yield


@contextmanager
def _paused(topology: Topology, host: Host) -> Iterator[None]:
    hosts.pause(topology, host, paused=True)
    try:
        yield
    finally:
        hosts.pause(topology, host, paused=False)


@contextmanager
def _dropping(topology: Topology, fault: Fault, host: Host, peers: tuple[Host, ...]) -> Iterator[None]:
    table = f"bridge fault{next(_table_numbers)}"
    peer_ports = ", ".join(f'"{network.switch_port(peer)}"' for peer in peers)
    port = f'"{network.switch_port(host)}"'
    drop = "drop" if fault.percent == 100 else f"numgen random mod 100 < {fault.percent} drop"
    script = [f"add table {table}", f"add chain {table} packets {{ type filter hook forward priority 0; }}"]
    if fault.kind is not Kind.CUT_INBOUND:
        script.append(f"add rule {table} packets iifname {port} oifname {{ {peer_ports} }} {drop}")
    if fault.kind is not Kind.CUT_OUTBOUND:
        script.append(f"add rule {table} packets oifname {port} iifname {{ {peer_ports} }} {drop}")
    network.nft(topology.switch, "\n".join(script))
    try:
        yield
    finally:
        network.nft(topology.switch, f"delete table {table}")
