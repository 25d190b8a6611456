"""Turns a failed self-test into its cause and its fix, for the node's condition. Pure.

For each failed path, the node reports whether the other node is reachable, and the largest packet that passes. Both
ends report a broken pair. A node that reaches no other node reports that alone, unless the cause is NAT.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from steersman.types import Node
from steersman_common.network import nat
from steersman_common.network.ipfamilies import IPV6
from steersman_common.nodes.conditionfields import FailedPath, PodNetworkProblem
from steersman_common.text.shell import shell_command
from steersman_net.firewall.keeper import Suspect
from steersman_net.paths import Loss, Paths
from steersman_net.plan import BRIDGE, IPV6_MIN_MTU, TUNNEL, VXLAN_PORT, WIREGUARD_LINKS, Underlay, pod_mtu
from steersman_net.selftest import Check, Failure
from steersman_net.view import HostNetwork

IPV6_UNAVAILABLE: Final = "IPv6Unavailable"
# The reasons of the faults that other nodes' tests run into as well.
CUTS_OFF_NODE: Final = {check.value for check in (Check.NODE_TO_POD, Check.POD_TO_NODE, Check.TUNNEL, Check.MTU)}
MAX_NAMES: Final = 3  # of other nodes in one sentence
IPV4_MIN_MTU: Final = 576  # the size that every IPv4 host must accept
MTU_STEP: Final = 10  # a suggested MTU is rounded down to this, because many links pass 4 more bytes, for a VLAN tag

# The netfilter hook at which a firewall would drop the packets of each check.
HOOKS: Final = {
    Check.NODE_TO_POD: "output",
    Check.POD_TO_NODE: "input",
    Check.FORWARDING: "forward",
    Check.DNS_PORT: "input",
    Check.DNS_SERVER: "input",
    Check.TUNNEL: "input",
}
SYMPTOMS: Final = {
    Check.NODE_TO_POD: "the node cannot reach its pods",
    Check.POD_TO_NODE: "replies from pods do not reach the node",
    Check.FORWARDING: "pods cannot reach each other",
    Check.DNS_PORT: "pods cannot reach cluster DNS",
    Check.DNS_SERVER: "cluster DNS does not respond to pods",
}


class Blame(NamedTuple):
    """The probable cause of a symptom, and its fix."""

    cause: str
    fix: str


@dataclass(frozen=True, slots=True)
class Problem:
    """A fault of the pod network.

    `paths` and `partial` are those of `PodNetworkProblem`. `is_own` is False if only nodes that are not Ready are affected.
    """

    reason: str
    cause: str
    fix: str
    paths: tuple[FailedPath, ...] = ()
    partial: bool = False
    is_own: bool = True

    @property
    def fields(self) -> PodNetworkProblem:
        return PodNetworkProblem(self.cause, self.fix, self.paths, self.partial)

    @property
    def message(self) -> str:
        """The condition's message."""
        return f"{self.cause}; {self.fix}"


@dataclass(frozen=True, slots=True)
class Site:
    """The facts about this host that explain a failure.

    `suspects` are the firewalls that can deny packets at the hook of the failed check.
    """

    host: HostNetwork
    underlay: Underlay
    suspects: Sequence[Suspect] = ()
    encrypted: bool = False

    @property
    def links(self) -> str:
        return " and ".join(WIREGUARD_LINKS) if self.encrypted else TUNNEL


def diagnose(failure: Failure, site: Site) -> Problem:
    """Return the cause and the fix of a failed check within this host."""
    is_second_family = failure.family is not site.host.family
    traffic = _ipv6_traffic(site) if is_second_family else _traffic_of(failure.check, site)
    firewalls = _blame(site, traffic)
    cause, fix = _blame_dns_server(site, firewalls) if failure.check is Check.DNS_SERVER else firewalls
    family = f" over {failure.family.name}" if is_second_family else ""
    return Problem(failure.check.value, f"{SYMPTOMS[failure.check]}{family}: {cause}", fix)


def _traffic_of(check: Check, site: Site) -> str:
    """Describe the packets that a firewall must allow for a check within this host."""
    dns = f"port 53 (UDP and TCP) of {site.host.dns_ip} from {BRIDGE}"
    return {
        Check.NODE_TO_POD: f"output to {BRIDGE}",
        Check.POD_TO_NODE: f"established connections from {BRIDGE}",
        Check.FORWARDING: f"forwarding from and to {BRIDGE} and {site.links}",
        Check.DNS_PORT: dns,
        Check.DNS_SERVER: dns,
    }[check]


def _blame_dns_server(site: Site, firewalls: Blame) -> Blame:
    """Blame the DNS server first. The firewalls are mentioned only if one of them can deny the packets."""
    server = Blame(
        "steer-dns is not running properly", "check the process steersman_net.dns.process and the agent's log"
    )
    if not site.suspects:
        return server
    return Blame(f"{server.cause}, or {firewalls.cause}", f"{server.fix}, or {firewalls.fix}")


def diagnose_paths(paths: Paths, site: Site, obstacles: Mapping[str, Problem], not_ready: Collection[str]) -> Problem:
    """Return the causes and fixes of the confirmed losses, of which there is at least one.

    `obstacles` has the cause for each node that NAT separates from this one. The result has the most severe problem.
    A failed path repeats the cause and the fix only if they differ from that problem's.
    """
    problems = _problems_by_node(paths, site, obstacles, not_ready)
    main = next(iter(problems.values()))
    failed = []
    for name, loss in paths.losses.items():
        problem = problems[name]
        explanation = () if problem == main else (problem.cause, problem.fix)
        failed.append(FailedPath(name, not loss.is_total, loss.largest_packet, *explanation))
    affects_ready_node = any(name not in not_ready for name in paths.losses)
    partial = paths.is_partial or not affects_ready_node
    return Problem(main.reason, main.cause, main.fix, tuple(failed), partial, is_own=affects_ready_node)


def _problems_by_node(
    paths: Paths, site: Site, obstacles: Mapping[str, Problem], not_ready: Collection[str]
) -> dict[str, Problem]:
    """Return the problem on the path to each node, the most severe first. Nodes with the same fault share a problem."""
    problems: dict[str, Problem] = {}
    without_tunnel: list[str] = []
    without_ipv6: list[str] = []
    size_limited: dict[str, Loss] = {}
    for name, loss in paths.losses.items():
        if not loss.is_total:
            size_limited[name] = loss
        elif loss.family is not site.host.family:
            without_ipv6.append(name)
        elif name in obstacles:
            problems[name] = obstacles[name]
        else:
            without_tunnel.append(name)
    if without_tunnel:
        problems |= dict.fromkeys(without_tunnel, _tunnel_blocked(without_tunnel, paths, site))
    if without_ipv6:
        problems |= dict.fromkeys(without_ipv6, _ipv6_blocked(without_ipv6, site))
    # A node that is not Ready must not lower the MTU that is suggested for the others.
    if ready := {name: loss for name, loss in size_limited.items() if name not in not_ready}:
        problems |= dict.fromkeys(ready, large_packets_lost(ready, site))
    for name, loss in size_limited.items():
        if name in not_ready:
            problems[name] = large_packets_lost({name: loss}, site)
    return problems


def has_own_fault(peer: Node, loss: Loss) -> bool:
    """Whether another node reports a fault that explains the loss on the path to it."""
    condition = peer.condition(PodNetworkProblem.TYPE)
    if condition is None:  # an agent gets this condition of a peer only if it affects all pods
        return False
    return condition.reason in CUTS_OFF_NODE or (condition.reason == IPV6_UNAVAILABLE and loss.family is IPV6)


def _tunnel_blocked(peers: Sequence[str], paths: Paths, site: Site) -> Problem:
    node, managed = site.host.node_name, site.host.manage_firewall
    protocol, ports = "VXLAN", f"UDP port {VXLAN_PORT}"
    if site.encrypted:
        protocol, ports = "WireGuard", nat.PORTS
    others = _names(peers)
    commands = ", ".join(suspect.list_command for suspect in site.suspects if suspect.list_command)
    firewalls = f"in the nodes' firewalls{f' ({commands})' if commands else ''} and in any cloud security group"
    if paths.one_way.issuperset(peers):
        cause = f"{protocol} packets from {node} to {others} are lost, although the other direction works"
        fix = f"allow {ports} from {node} to {others} {firewalls}"
    elif not paths.is_partial and any(_unopened(suspect, managed=managed) for suspect in site.suspects):
        cause, fix = _blame(site, f"{ports} between the nodes")
    elif not paths.is_partial and 1 < len(peers) == len(paths.losses):
        cause = f"all {protocol} packets to or from {node} are lost"
        fix = f"allow {ports} to and from {node} ({site.host.host_ip}) {firewalls}"
    else:
        cause = f"{protocol} packets are lost on one of the nodes or in between"
        fix = (
            f"check that the nodes have a route to each other, and allow {ports} between their internal IPs {firewalls}"
        )
    return Problem(Check.TUNNEL.value, f"pods have no connection {_between(node, peers)}: {cause}", fix)


def _ipv6_blocked(peers: Sequence[str], site: Site) -> Problem:
    """Explain a loss in the second family. The tunnel itself has passed the test."""
    cause, fix = _blame(site, _ipv6_traffic(site))
    symptom = f"pods have no connection {_between(site.host.node_name, peers)} over IPv6"
    return Problem(Check.TUNNEL.value, f"{symptom}: {cause}", f"{fix}, here and on {_names(peers)}")


def large_packets_lost(losses: Mapping[str, Loss], site: Site) -> Problem:
    """Explain a size limit. Only the same MTU on all nodes ends the loss, because a node drops packets above its own."""
    underlay, node = site.underlay, site.host.node_name
    overhead = underlay.mtu - pod_mtu(underlay, encrypted=site.encrypted)
    limit = min(loss.largest_packet for loss in losses.values()) + overhead
    mtu = limit - limit % MTU_STEP
    cause = (
        f"large packets are lost {_between(node, list(losses))}: the network carries only {limit} bytes, "
        f"and the MTU of {underlay.name} is {underlay.mtu}"
    )
    raise_mtu = f"raise the network's MTU to {underlay.mtu}"
    has_ipv6 = site.host.family is IPV6 or site.host.dual_stack is not None
    if mtu - overhead < (IPV6_MIN_MTU if has_ipv6 else IPV4_MIN_MTU):
        return Problem(Check.MTU.value, cause, raise_mtu)
    command = shell_command("sudo ip link set {} mtu {}", underlay.name, mtu)
    lower_mtu = f"lower the MTU to {mtu} on every node, with `{command}` and in its network configuration"
    return Problem(Check.MTU.value, cause, f"{lower_mtu}, or {raise_mtu}")


def _ipv6_traffic(site: Site) -> str:
    return f"IPv6 traffic, including ICMPv6, on {BRIDGE} and {site.links}"


def _between(node: str, peers: Sequence[str]) -> str:
    """Name the ends of paths. The two nodes of a pair use the same words, so that `steer doctor` lists the fault once."""
    if len(peers) == 1:
        return f"between {' and '.join(sorted((node, *peers)))}"
    return f"from {node} to {_names(peers)}"


def _names(peers: Sequence[str]) -> str:
    return ", ".join(peers[:MAX_NAMES]) + (" and others" if len(peers) > MAX_NAMES else "")


def _unopened(suspect: Suspect, *, managed: bool) -> bool:
    """Whether the agent's own rule is missing from this firewall."""
    return bool(suspect.error) if managed else suspect.denies_by_default


def _blame(site: Site, traffic: str) -> Blame:
    """Return the cause and the fix that the host's firewalls suggest for the loss of some traffic."""
    suspects = site.suspects
    managed = site.host.manage_firewall
    unopened = next((suspect for suspect in suspects if _unopened(suspect, managed=managed)), None)
    if unopened and managed:
        return Blame(f"the agent cannot add its rule to {unopened.name} ({unopened.error})", f"allow {traffic} there")
    if unopened:
        return Blame(
            f"packets are denied by default in {unopened.name}, and the agent runs with --no-manage-firewall",
            f"allow {traffic} there, or remove that flag",
        )
    if suspects:
        names = " or ".join(suspect.name for suspect in suspects)
        commands = ", ".join(suspect.list_command for suspect in suspects if suspect.list_command)
        return Blame(
            f"a specific rule in {names} probably drops the packets",
            f"allow {traffic} in the node's rules ({commands})",
        )
    return Blame(
        "the packets are lost, although no filter chain on the node drops any",
        f"look for raw, mangle or bridge rules (nft list ruleset) and routing rules (ip rule) that affect {traffic}",
    )
