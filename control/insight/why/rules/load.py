"""Rules for resource usage that the node measures, and for the recent history of a pod.

Each rule returns a cause and a remedy, or None. A stall is time in which all tasks waited for a resource, according to
the kernel's pressure stall information (PSI).
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise
from typing import Final

from control.insight.why import lookups
from control.insight.why.fixes import Reason, advise
from control.insight.why.limits import raise_limit
from control.insight.why.rules.ruleset import PodContainer, RuleSet
from steersman.types import Pod
from steersman_common.inspections import NodeLoad, Stall

# The fraction of CPU periods that were throttled, as in the common alert CPUThrottlingHigh.
THROTTLED_SHARE: Final = 0.25
MIN_THROTTLED_PERIODS: Final = 50  # a period is 100 ms; an idle container's probes cause fewer throttled periods
FULL_SHARE: Final = 0.9  # memory and the conntrack table count as full at this fraction of their limit
# Both percentages must be reached, so that past stalls and short bursts do not count.
STALLED: Final = Stall(last_10s=30, last_60s=10)
MIN_ZOMBIES: Final = 100
FLAPS: Final = 3  # readiness is flapping after this many losses within FLAP_WINDOW_S
FLAP_WINDOW_S: Final = 600
MAX_WRITES: Final = 40  # the most versions of a pod that are decoded

rules: RuleSet[PodContainer] = RuleSet()
node_rules: RuleSet[tuple[str, NodeLoad]] = RuleSet()


def _stalled(stalls: Mapping[str, Stall], resource: str) -> str:
    """Describe a serious stall, or return ""."""
    stall = stalls.get(resource, Stall())
    is_serious = stall.last_10s >= STALLED.last_10s and stall.last_60s >= STALLED.last_60s
    return f"spent {stall.last_10s:.0f}% of the last 10 seconds waiting for" if is_serious else ""


@rules.add("may run out of memory")
def memory_near_limit(container: PodContainer) -> Reason | None:
    load, limit = container.load, container.spec.resources.limits.get("memory")
    if not limit or not 0 < FULL_SHARE * load.memory_limit <= load.memory_bytes:
        return None
    cause = (
        f"{container} uses {load.memory_bytes / load.memory_limit:.0%} of its memory limit of {limit}, without caches"
    )
    return cause, raise_limit(container.workload, container.pod, container.spec, "memory")


@rules.add("is slow")
def cpu_throttled(container: PodContainer) -> Reason | None:
    load, limit = container.load, container.spec.resources.limits.get("cpu")
    if not limit or load.throttled_periods < max(MIN_THROTTLED_PERIODS, THROTTLED_SHARE * load.periods):
        return None
    share = load.throttled_periods / load.periods
    cause = f"{container} was throttled in {share:.0%} of its recent CPU periods, by its limit of {limit}"
    return cause, raise_limit(container.workload, container.pod, container.spec, "cpu")


@rules.add("is slow")
def memory_stall(container: PodContainer) -> Reason | None:
    if not (waited := _stalled(container.load.stalls, "memory")):
        return None
    cause = f"{container} {waited} memory to be reclaimed"
    return cause, raise_limit(container.workload, container.pod, container.spec, "memory")


@rules.add("is slow")
def disk_stall(container: PodContainer) -> Reason | None:
    if not (waited := _stalled(container.load.stalls, "io")):
        return None
    return f"{container} {waited} disk I/O", "use a faster disk, or reduce the I/O of the pods on its node"


@rules.add("is slow")
def cpu_stall(container: PodContainer) -> Reason | None:
    load = container.load
    may_be_throttled = "cpu" in container.spec.resources.limits and (load.throttled_periods or not load.periods)
    if may_be_throttled or not (waited := _stalled(load.stalls, "cpu")):
        return None
    cause = f"{container} {waited} a free CPU on node {container.pod.spec.node_name}"
    return cause, container.fix("raise its CPU request, or move other pods off the node")


@rules.add("leaks process IDs")
def zombies(container: PodContainer) -> Reason | None:
    if container.load.zombies < MIN_ZOMBIES:
        return None
    cause = f"{container} has {container.load.zombies} zombie processes, which their parent does not reap"
    return cause, "start the program through an init process such as tini, or make it wait for its children"


@rules.add("has failing DNS lookups")
def failed_lookups(container: PodContainer) -> Reason | None:
    return lookups.failing(container.view, container.pod, container.workload)


@rules.add("is only intermittently ready")
def flapping_readiness(container: PodContainer) -> Reason | None:
    view, pod, probe = container.view, container.pod, container.spec.readiness_probe
    if probe is None or (resource := view.resource(Pod)) is None:
        return None
    states = [
        (status.ready, status.restart_count)
        for write in view.current_writes(resource, pod.namespace, pod.name)[:MAX_WRITES]
        if (view.now - write.time).total_seconds() < FLAP_WINDOW_S
        for status in Pod.decode(write.kv.value).status.container_statuses
        if status.name == container.spec.name and status.state.running is not None
    ]
    # Count changes from ready to unready without a restart. The states are newest first.
    flaps = sum(not ready and before == (True, restarts) for (ready, restarts), before in pairwise(states))
    if flaps < FLAPS:
        return None
    cause = f"the readiness probe of {container} made it unready {flaps} times in {FLAP_WINDOW_S // 60} minutes"
    if probe.failure_threshold == 1:
        return cause, container.fix("raise the probe's failureThreshold to 3", readinessProbe={"failureThreshold": 3})
    return cause, advise("read the probe's failures", "steer describe pod {}", pod.name, namespace=pod.namespace)


@node_rules.add("may lose new connections")
def conntrack_full(subject: tuple[str, NodeLoad]) -> Reason | None:
    node, load = subject
    if not 0 < FULL_SHARE * load.max_connections <= load.connections:
        return None
    cause = f"the connection tracking table of node {node} is {load.connections / load.max_connections:.0%} full"
    return cause, f"reuse connections, or set net.netfilter.nf_conntrack_max={2 * load.max_connections} on the node"


@node_rules.add("is slow")
def node_memory_stall(subject: tuple[str, NodeLoad]) -> Reason | None:
    node, load = subject
    if not (waited := _stalled(load.stalls, "memory")):
        return None
    return f"the processes of node {node} {waited} memory", "add memory to the node, or move pods off it"
