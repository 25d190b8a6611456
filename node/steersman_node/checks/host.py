"""The checks that apply wherever containers run. They take a few milliseconds."""

from __future__ import annotations

from ipaddress import ip_network
from pathlib import Path

from steersman.clock import Clock
from steersman_common.checks.findings import Finding
from steersman_node.checks import addresses, cgroups, clock, kernel, limits, selinux, storage, system
from steersman_node.pods.checkpoint import NetworkRecord


def check(
    host: system.System, data_directory: Path, images_directory: Path | None, time: Clock, *, has_peers: bool
) -> list[Finding]:
    """Run the checks that apply to every container host.

    `images_directory` is containerd's root, or None if that will be a new disk.
    `has_peers` means that the cluster has other machines.
    """
    return [
        *system.judge(host),
        *kernel.judge(kernel.read(host.kernel), host),
        *cgroups.judge(cgroups.read(host), host),
        *selinux.judge(selinux.read(), time.now()),
        *(storage.judge_type(storage.read(images_directory), host) if images_directory else ()),
        *storage.judge_space(storage.read(data_directory)),
        *limits.judge_inotify(limits.read_inotify()),
        *clock.judge(clock.read(time), host, has_peers=has_peers),
    ]


def check_addresses(network: NetworkRecord) -> list[Finding]:
    """Check whether the node's routes overlap the cluster's pod and Service ranges."""
    fix = "move that network, or create the cluster again with another {}"
    ranges = [
        addresses.Range("the pod range", ip_network(network.cluster_cidr), fix.format("--cluster-cidr")),
        addresses.Range("the Service range", ip_network(network.service_cidr), fix.format("--service-cidr")),
        *(
            addresses.Range("the pod range", ip_network(cidr), f"run `steer cluster pod-range remove {cidr}`")
            for cidr in network.added_cidrs
        ),
    ]
    if ipv6 := network.dual_stack:
        ranges += [
            addresses.Range("the IPv6 pod range", ip_network(ipv6.cluster_cidr), fix.format("--cluster-cidr")),
            addresses.Range("the IPv6 Service range", ip_network(ipv6.service_cidr), fix.format("--service-cidr")),
        ]
    return addresses.judge(addresses.read(), ranges)
