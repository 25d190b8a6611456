"""The faults of hosts that generated tests inject, beyond those of `steersman_lab.faults`.

Packets are dropped in the switch, between the hosts' ports. A cut therefore outlasts a reboot, two cuts end
independently, and the switch itself still reaches every host, which a test's observers rely on.
"""

from __future__ import annotations

import itertools
import subprocess
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from steersman_lab import faults, hosts, network
from steersman_lab.topology import Host, Topology
from steersman_node.volumes import layouts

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
            disk = own_disk(topology, host)
            image = disk.with_suffix(".img")
            disk.mkdir()
            layouts.Ext4Image(image.with_suffix("")).create(DISK_BYTES)
            subprocess.run(["mount", "-o", "loop", image, disk], check=True)
            for name in ("state", "containerd"):
                directory = disk.with_name(name)
                if directory.exists():
                    subprocess.run(["cp", "--archive", directory, disk], check=True)
                    subprocess.run(["mount", "--bind", disk / name, directory], check=True)


def own_disk(topology: Topology, host: Host) -> Path:
    return topology.host_directory(host) / "disk"


@contextmanager
def frozen(disk: Path) -> Iterator[None]:
    argv = ["sh", "-c", FREEZE, str(disk)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as freezer:
        assert freezer.stdout is not None
        assert freezer.stdout.readline(), f"cannot freeze {disk}"
        yield


@contextmanager
def paused(topology: Topology, host: Host) -> Iterator[None]:
    hosts.pause(topology, host, paused=True)
    try:
        yield
    finally:
        hosts.pause(topology, host, paused=False)


@contextmanager
def dropping(
    topology: Topology,
    host: Host,
    peers: Collection[Host],
    *,
    percent: int = 100,
    inbound: bool = True,
    outbound: bool = True,
    tcp_ports: Collection[int] = (),
) -> Iterator[None]:
    """Drop packets between a host and its peers. With `tcp_ports`, only connections to those ports are affected."""
    table = f"bridge fault{next(_table_numbers)}"
    peer_ports = ", ".join(f'"{network.switch_port(peer)}"' for peer in peers)
    port = f'"{network.switch_port(host)}"'
    drop = "drop" if percent == 100 else f"numgen random mod 100 < {percent} drop"
    directions = []
    if outbound:
        directions.append(f"iifname {port} oifname {{ {peer_ports} }}")
    if inbound:
        directions.append(f"oifname {port} iifname {{ {peer_ports} }}")
    matches = [""]
    if tcp_ports:
        matches = [f"tcp {side} {{ {', '.join(map(str, tcp_ports))} }}" for side in ("sport", "dport")]
    script = [f"add table {table}", f"add chain {table} packets {{ type filter hook forward priority 0; }}"]
    for direction, match in itertools.product(directions, matches):
        script.append(f"add rule {table} packets {direction} {match} {drop}")
    network.nft(topology.switch, "\n".join(script))
    try:
        yield
    finally:
        network.nft(topology.switch, f"delete table {table}")
