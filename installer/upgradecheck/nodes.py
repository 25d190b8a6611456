"""The upgrade checks of nodes, hosts and their flags."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import cache
from typing import Final

import click

from control.config.member import parse_seconds
from control.sessions.lease import lease_for
from installer.flags import Flags
from installer.host import InstallError
from installer.settings import check_not_reserved
from installer.upgradecheck.state import Affected, Cluster, label
from installer.upgradecheck.workloads import running_pods
from node.flags import pressure
from node.settings.pressure import MEMORY, PressureSettings
from steersman import quantity
from steersman_common.annotations import FENCING
from steersman_common.nodes.nodelabels import may_label
from steersman_common.pods.resources import total_requests

DISK_MARGIN: Final = 0.05  # with less room than this above the threshold, a large image or a backup may not fit


@cache
def _pressure_settings(flags: Flags) -> PressureSettings:
    """The thresholds and reservations that the upgraded agent will have."""
    command = click.command("steer-node")(pressure.pressure_options(lambda: None))
    context = command.make_context("", flags.words, ignore_unknown_options=True, allow_extra_args=True)
    return pressure.pop_settings(context.params)


def eviction(cluster: Cluster) -> Iterator[Affected]:
    """Find nodes whose free memory, disk space or inodes are already below a hard eviction threshold."""
    for node in cluster.nodes:
        if not (stats := cluster.summary(node.name).get("node")):
            continue
        signals = {"memory.available": (stats[MEMORY]["availableBytes"], quantity.units(node.status.capacity[MEMORY]))}
        for name, disk in (("nodefs", stats["fs"]), ("imagefs", stats["runtime"]["imageFs"])):
            signals[f"{name}.available"] = disk["availableBytes"], disk["capacityBytes"]
            signals[f"{name}.inodesFree"] = disk["inodesFree"], disk["inodes"]
        thresholds = _pressure_settings(cluster.agent_flags(node.name)).hard
        for signal, (free, capacity) in signals.items():
            if signal in thresholds and free < thresholds[signal].of(capacity):
                shortage = f"{signal} is {free / capacity:.1%}, below {thresholds[signal].text}"
                yield Affected(f"node/{node.name}: {shortage}", breaks=True)


def reserved_memory(cluster: Cluster) -> Iterator[Affected]:
    """Find nodes whose pods request more memory than will be allocatable after the upgrade."""
    requested = Counter[str]()
    for pod in running_pods(cluster):
        requested[pod.spec.node_name] += int(total_requests(pod).get(MEMORY, 0))
    for node in cluster.nodes:
        capacity = quantity.units(node.status.capacity.get(MEMORY, 0))
        allocatable = capacity - _pressure_settings(cluster.agent_flags(node.name)).withheld(MEMORY, capacity)
        if requested[node.name] > allocatable:
            yield Affected(f"node/{node.name}: pods request {requested[node.name] >> 20}Mi of {allocatable >> 20}Mi")


def pod_pids(cluster: Cluster) -> Iterator[Affected]:
    """Find pods that use more than half of the new PID limit. Pods that have reached the limit would break."""
    for node in cluster.nodes:
        limit = _pressure_settings(cluster.agent_flags(node.name)).pod_max_pids
        for pod, count in cluster.summary(node.name).get("threads", {}).items():
            if 0 < limit < 2 * count:
                yield Affected(f"{pod}: {count} of {limit}", breaks=count >= limit)


def node_lease(cluster: Cluster) -> Iterator[Affected]:
    """Find lease-fenced pods, if a member's --node-lease is shorter than the lease for a cluster of this size."""
    needed_s = lease_for(len(cluster.nodes), 0)
    fenced = [pod for pod in running_pods(cluster) if pod.metadata.annotations.get(FENCING) == "lease"]
    if fenced and needed_s:
        for flags in cluster.member_flags():
            lease = flags.get("--node-lease", "8s")  # the default of version 0.2.0
            if parse_seconds("--node-lease", lease) < needed_s:
                yield from (Affected(f"{label('pod', pod)} needs {needed_s:g}s", breaks=True) for pod in fenced)


def node_labels(cluster: Cluster) -> Iterator[Affected]:
    """Find CSI drivers with a topology key that a node may no longer set as its own label."""
    for node in cluster.all("csinodes"):
        for driver in node["spec"].get("drivers") or ():
            keys = driver.get("topologyKeys") or ()
            yield from (Affected(f"csidriver/{driver['name']}: {key}") for key in keys if not may_label(key))


def firewall(cluster: Cluster) -> Iterator[Affected]:
    """Find nodes with an active host firewall, in which the upgraded agent will open ports."""
    for name, facts in cluster.facts([node.name for node in cluster.nodes]):
        is_active = {"Status: active", "running"} & set(facts.values("firewall"))
        if is_active and "--no-manage-firewall" not in cluster.agent_flags(name).names:
            yield Affected(f"node/{name}")


def pod_network_sources(cluster: Cluster) -> Iterator[Affected]:
    """Find nodes that have Docker's bridge, unless a member already sets --pod-network-allowed-sources."""
    for name, facts in cluster.facts([node.name for node in cluster.nodes]):
        if "docker0" in facts.values("interface") and not any(
            flags.get("--pod-network-allowed-sources") for flags in cluster.member_flags()
        ):
            yield Affected(f"node/{name} runs Docker")


def inventory_flags(cluster: Cluster) -> Iterator[Affected]:
    """Find hosts whose `control_flags` or `node_flags` contain a flag that the installer now sets itself."""
    for name, facts in cluster.hosts.items():
        try:
            check_not_reserved(Flags.from_lines(facts.values("control_flags") + facts.values("node_flags")).names)
        except InstallError as error:
            yield Affected(f"{name}: {error}", breaks=True)


def registry_roles(cluster: Cluster) -> Iterator[Affected]:
    """Find ClusterRoles that grant write access to the image registry's paths under /v2."""
    for role in cluster.all("clusterroles"):
        for rule in role.get("rules") or ():
            can_push = set(rule["verbs"]) - {"get", "head"}
            if can_push and any(url.startswith("/v2") for url in rule.get("nonResourceURLs") or ()):
                yield Affected(f"clusterrole/{role['metadata']['name']}")


def disk_reserve(cluster: Cluster) -> Iterator[Affected]:
    """Find the disks that have less than DISK_MARGIN of their size left above a hard eviction threshold."""
    for node in cluster.nodes:
        if not (stats := cluster.summary(node.name).get("node")):
            continue
        thresholds = _pressure_settings(cluster.agent_flags(node.name)).hard
        for signal, disk in (("nodefs.available", stats["fs"]), ("imagefs.available", stats["runtime"]["imageFs"])):
            free = disk["availableBytes"]
            capacity = disk["capacityBytes"]
            if signal in thresholds and free < thresholds[signal].of(capacity) + DISK_MARGIN * capacity:
                usage = f"{signal} is {free / capacity:.1%}, and its threshold is {thresholds[signal].text}"
                yield Affected(f"node/{node.name}: {usage}")


def crun(cluster: Cluster) -> Iterator[Affected]:
    """Find the nodes whose agent has chosen crun by itself."""
    names = {node.name for node in cluster.nodes}
    yield from cluster.unexamined(names, "it has crun")
    for name, facts in cluster.facts(names & cluster.hosts.keys()):
        if (
            facts.values("crun")
            and facts.values("cgroup_v2")
            and not cluster.agent_flags(name).get("--default-runtime")
        ):
            yield Affected(f"node/{name}")
