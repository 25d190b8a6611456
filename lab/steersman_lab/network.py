"""The lab's network: namespaces, the switch's bridge, a veth to every host, and partitions between hosts.

Commands go to iproute2 in batches, one process per namespace. A host's namespace is recreated at every boot, just as a
real machine loses its network state. The switch is the namespace with the bridge. It lasts as long as the lab.
"""

from __future__ import annotations

import re
import signal
import subprocess
from collections.abc import Iterable, Mapping
from ipaddress import ip_address
from pathlib import Path

from steersman_common.network.ipfamilies import family_of
from steersman_lab.topology import SEGMENT, SEGMENT_IPV6, SWITCH_ADDRESS, Host, LabError, Topology

NETNS = Path("/run/netns")
UPLINK = "eth0"  # a host's one interface


def _run_uninterrupted(argv: list[str], script: str = "") -> subprocess.CompletedProcess[str]:
    """Run a command in its own process group, so that Ctrl-C stops `steer` but lets the command finish.

    Ctrl-C can still hit the command before it has its own process group. It has done nothing yet, so it is retried.
    """
    while True:
        result = subprocess.run(argv, input=script, capture_output=True, text=True, check=False, process_group=0)
        if result.returncode != -signal.SIGINT:
            return result


def _ip(lines: Iterable[str], namespace: str = "") -> None:
    namespace_flags = ["-n", namespace] if namespace else []
    result = _run_uninterrupted(["ip", *namespace_flags, "-batch", "-"], "\n".join(lines) + "\n")
    if result.returncode != 0:
        raise LabError(f"`ip` failed in {namespace or 'the root namespace'}: {result.stderr.strip()}")


def exists(namespace: str) -> bool:
    return (NETNS / namespace).exists()


def make_switch(topology: Topology) -> None:
    """Create the switch's namespace and bridge."""
    _ip([f"netns add {topology.switch}"])
    _ip(
        [
            "link set lo up",
            "link add br0 type bridge forward_delay 0 mcast_snooping 0",
            *_assign(topology.addresses(SWITCH_ADDRESS), "br0"),
            "link set br0 up",
        ],
        topology.switch,
    )


def _assign(addresses: Iterable[str], link: str) -> list[str]:
    """Return the `ip` batch commands that add these addresses to a link."""
    return [
        f"addr add {address}/{SEGMENT_IPV6.prefixlen} dev {link} nodad"
        if ":" in address
        else f"addr add {address}/{SEGMENT.prefixlen} dev {link}"
        for address in addresses
    ]


def plug(topology: Topology, host: Host) -> None:
    """Give a host a fresh namespace with one interface on the segment."""
    namespace = topology.namespace(host)
    unplug(topology, host)
    _ip([f"netns add {namespace}"])
    port = switch_port(host)
    mac = "02:1d:" + ip_address(host.address).packed[-4:].hex(":")
    _ip(
        [
            f"link add {port} type veth peer name {UPLINK} address {mac} netns {namespace}",
            f"link set {port} master br0",
            f"link set {port} up",
        ],
        topology.switch,
    )
    setup = ["link set lo up", *_assign(topology.addresses(host.address), UPLINK), f"link set {UPLINK} up"]
    if topology.routed_loopback and ":" not in host.address:
        # A connection to a load balancer would come from 127.0.0.1, and could not be forwarded to another node.
        setup.append(f"route add local {topology.routed_loopback} dev lo src {host.address} table local")
    if not topology.offline:
        setup.append(f"route add default via {SWITCH_ADDRESS}")
    _ip(setup, namespace)


def pull_plug(topology: Topology, host: Host) -> None:
    """Take the host off the segment without notice, as a power cut does."""
    if exists(topology.namespace(host)):
        _ip([f"link set {UPLINK} down"], topology.namespace(host))


def set_port(topology: Topology, host: Host, *, up: bool) -> None:
    """Set the host's bridge port up or down. The host keeps its addresses and routes."""
    _ip([f"link set {switch_port(host)} {'up' if up else 'down'}"], topology.switch)


def unplug(topology: Topology, host: Host) -> None:
    """Remove the host's veth pair and namespace.

    The veth pair is deleted explicitly. The kernel removes a namespace's interfaces with a delay, which would break a
    reboot.
    """
    subprocess.run(["ip", "-n", topology.switch, "link", "del", switch_port(host)], capture_output=True, check=False)
    delete(topology.namespace(host))


def route(topology: Topology, desired: Mapping[str, str], current: Mapping[str, str]) -> None:
    """Update the switch's pod routes. Both mappings have the node address for each pod range."""
    lines = [f"route del {cidr}" for cidr in current if cidr not in desired]
    lines += [f"route replace {cidr} via {node}" for cidr, node in desired.items() if current.get(cidr) != node]
    if lines:
        _ip(lines, topology.switch)


def switch_port(host: Host) -> str:
    """Return the name of the host's port on the bridge."""
    return f"p-{host.name}"


def delete(namespace: str) -> None:
    """Remove a namespace if it is there."""
    if exists(namespace):
        _ip([f"netns del {namespace}"])


def namespaces(name: str) -> list[str]:
    """Return a lab's network namespaces, including leftovers of a crash. The lab's name must match exactly."""
    pattern = re.compile(rf"st-{re.escape(name)}-(sw|registry|monitoring|storage|(control|node)-\d+)")
    return sorted(path.name for path in NETNS.iterdir() if pattern.fullmatch(path.name)) if NETNS.is_dir() else []


CUT_TABLE = "inet lab-cuts"


def shell(namespace: str, script: str) -> None:
    """Run a shell script in a network namespace. Raises LabError."""
    result = _run_uninterrupted(["nsenter", f"--net={NETNS / namespace}", "sh", "-ec", script])
    if result.returncode != 0:
        raise LabError(f"cannot configure {namespace}: {result.stderr.strip()}")


def has_default_route(namespace: str) -> bool:
    return bool(_run_uninterrupted(["ip", "-n", namespace, "route", "show", "default"]).stdout)


def nft(namespace: str, script: str) -> None:
    """Apply an nftables script in a network namespace. Raises LabError."""
    result = _run_uninterrupted(["ip", "netns", "exec", namespace, "nft", "-f", "-"], script)
    if result.returncode != 0:
        raise LabError(f"`nft` failed in {namespace}: {result.stderr.strip()}")


def shield(topology: Topology, host: Host, port: int, allowed_sources: str) -> None:
    """Reject connections to a host's port, except from `allowed_sources` (in nftables notation)."""
    nft(
        topology.namespace(host),
        f"""
        table inet lab-shield {{
            chain input {{
                type filter hook input priority 0; policy accept;
                iifname {UPLINK} tcp dport {port} ip saddr != {{ {allowed_sources} }} reject with tcp reset
            }}
        }}
        """,
    )


def cut(topology: Topology, receiver: str, sender: str) -> None:
    """Drop everything that `receiver` gets from `sender`, silently; `api` stands for the balancer."""
    family = family_of(topology.peer_address(sender))
    namespace = topology.switch if receiver == "api" else topology.namespace(topology.host(receiver))
    nft(
        namespace,
        f"""
        table {CUT_TABLE} {{
            set from {{ type {family.address_type}; }}
            chain input {{
                type filter hook input priority -400; policy accept;
                {family.ip} saddr @from drop
            }}
        }}
        """
        if not _has_cuts(namespace)
        else "",
    )
    nft(namespace, f"add element {CUT_TABLE} from {{ {topology.peer_address(sender)} }}")


def _has_cuts(namespace: str) -> bool:
    return (
        _run_uninterrupted(["ip", "netns", "exec", namespace, "nft", "list", "table", *CUT_TABLE.split()]).returncode
        == 0
    )


def cuts(topology: Topology) -> list[tuple[str, str]]:
    """Return the (sender, receiver) pairs whose packets are dropped."""
    names = [*(host.name for host in topology.hosts), "api"]
    senders = {topology.peer_address(name): name for name in names}
    pairs = []
    for name in names:
        namespace = topology.switch if name == "api" else topology.namespace(topology.host(name))
        listed = _run_uninterrupted(
            ["ip", "netns", "exec", namespace, "nft", "list", "set", *CUT_TABLE.split(), "from"]
        )
        if listed.returncode == 0:
            addresses = re.findall(r"[0-9a-f.:]+", listed.stdout)
            pairs += [(senders[address], name) for address in addresses if address in senders]
    return pairs


def heal(topology: Topology) -> int:
    """Remove all partitions, and return the number of namespaces that had any."""
    healed = 0
    for namespace in namespaces(topology.name):
        if _has_cuts(namespace):
            nft(namespace, f"delete table {CUT_TABLE}")
            healed += 1
    return healed
