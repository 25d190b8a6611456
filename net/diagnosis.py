"""Turns a failed self-test into its cause and its fix, for the node's condition. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from net.firewall.keeper import Suspect
from net.paths import Loss, Paths
from net.plan import BRIDGE, IPV6_MIN_MTU, TUNNEL, VXLAN_PORT, WIREGUARD_LINKS, Underlay, pod_mtu
from net.selftest import Check, Failure
from net.view import HostNetwork
from steersman.types import Node
from steersman_common.network import nat
from steersman_common.network.ipfamilies import IPV6
from steersman_common.nodes.conditionfields import FailedPath, PodNetworkProblem
from steersman_common.text.shell import shell_command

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
        """The condition's message. Versions before 0.5.0 split it at the first semicolon."""
        return f"{self.cause.replace(';', ',')}; {self.fix}"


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
    host, suspects = site.host, site.suspects
    dns = f"port 53 (UDP and TCP) of {host.dns_ip} from {BRIDGE}"
    symptom, allow = {
        Check.NODE_TO_POD: ("the node cannot reach its pods", f"output to {BRIDGE}"),
        Check.POD_TO_NODE: ("replies from pods do not reach the node", f"established connections from {BRIDGE}"),
        Check.FORWARDING: ("pods cannot reach each other", f"forwarding from and to {BRIDGE} and {site.links}"),
        Check.DNS_PORT: ("pods cannot reach cluster DNS", dns),
        Check.DNS_SERVER: ("cluster DNS does not respond to pods", dns),
    }[failure.check]
    if failure.family is not host.family:
        symptom += f" over {failure.family.name}"
        allow = _ipv6_traffic(site)
    cause, fix = _blame(suspects, allow, managed=host.manage_firewall)
    if failure.check is Check.DNS_SERVER:
        fix = "check the process steer-dns and the agent's log" + (f", or {fix}" if suspects else "")
        cause = f"steer-dns is not running properly, or {cause}" if suspects else "steer-dns is not running properly"
    return Problem(failure.check.value, f"{symptom}: {cause}", fix)


def diagnose_paths(paths: Paths, site: Site, obstacles: Mapping[str, Problem], not_ready: Collection[str]) -> Problem:
    """Return the causes and fixes of the confirmed losses, of which there is at least one.

    `obstacles` has the cause for each node that NAT separates from this one.
    """
    losses = paths.losses
    counted = {name: loss for name, loss in losses.items() if name not in not_ready}
    silent = [name for name, loss in losses.items() if loss.is_total]
    without_tunnel = [name for name in silent if losses[name].family is site.host.family]
    by_node = {name: obstacles[name] for name in without_tunnel if name in obstacles}
    if blocked := [name for name in without_tunnel if name not in obstacles]:
        by_node |= dict.fromkeys(blocked, _tunnel_blocked(blocked, paths, site))
    if without_ipv6 := [name for name in silent if name not in without_tunnel]:
        by_node |= dict.fromkeys(without_ipv6, _ipv6_blocked(without_ipv6, site))
    if limited := {name: loss for name, loss in counted.items() if not loss.is_total}:
        by_node |= dict.fromkeys(limited, _large_packets_lost(limited, site))
    for name, loss in losses.items():
        if name not in by_node:
            by_node[name] = _large_packets_lost({name: loss}, site)
    first = next(iter(by_node.values()))
    failed = []
    for name, loss in losses.items():
        problem = by_node[name]
        explanation = () if problem == first else (problem.cause, problem.fix)
        failed.append(FailedPath(name, not loss.is_total, loss.largest_packet, *explanation))
    partial = paths.is_partial or not counted
    return Problem(first.reason, first.cause, first.fix, tuple(failed), partial, is_own=bool(counted))


def has_own_fault(peer: Node, loss: Loss) -> bool:
    """Whether another node reports a fault that explains the loss on the path to it."""
    condition = peer.condition(PodNetworkProblem.TYPE)
    if condition is None or not PodNetworkProblem.affects_all_pods(peer):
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
        cause, fix = _blame(site.suspects, f"{ports} between the nodes", managed=managed)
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
    cause, fix = _blame(site.suspects, _ipv6_traffic(site), managed=site.host.manage_firewall)
    symptom = f"pods have no connection {_between(site.host.node_name, peers)} over IPv6"
    return Problem(Check.TUNNEL.value, f"{symptom}: {cause}", f"{fix}, here and on {_names(peers)}")


def _large_packets_lost(losses: Mapping[str, Loss], site: Site) -> Problem:
    """Explain a size limit. Only the same MTU on all nodes ends the loss, because a node drops packets above its own."""
    underlay, node = site.underlay, site.host.node_name
    overhead = underlay.mtu - pod_mtu(underlay, encrypted=site.encrypted)
    limit = min(loss.largest_packet for loss in losses.values()) + overhead
    mtu = limit - limit % MTU_STEP
    cause = (
        f"large packets are lost {_between(node, list(losses))}: the network carries only {limit} bytes, "
        f"and the MTU of {underlay.name} is {underlay.mtu}"
    )
    fix = f"raise the network's MTU to {underlay.mtu}"
    has_ipv6 = site.host.family is IPV6 or site.host.dual_stack is not None
    if mtu - overhead >= (IPV6_MIN_MTU if has_ipv6 else IPV4_MIN_MTU):
        command = shell_command("sudo ip link set {} mtu {}", underlay.name, mtu)
        fix = f"lower the MTU to {mtu} on every node, with `{command}` and in its network configuration, or {fix}"
    return Problem(Check.MTU.value, cause, fix)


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


def _blame(suspects: Sequence[Suspect], allow: str, *, managed: bool) -> tuple[str, str]:
    """Return the cause and the fix that the host's firewalls suggest for a failure."""
    unopened = next((suspect for suspect in suspects if _unopened(suspect, managed=managed)), None)
    if unopened and managed:
        return f"the agent cannot add its rule to {unopened.name} ({unopened.error})", f"allow {allow} there"
    if unopened:
        return (
            f"packets are denied by default in {unopened.name}, and the agent runs with --no-manage-firewall",
            f"allow {allow} there, or remove that flag",
        )
    if suspects:
        names = " or ".join(suspect.name for suspect in suspects)
        commands = ", ".join(suspect.list_command for suspect in suspects if suspect.list_command)
        return (
            f"a specific rule in {names} probably drops the packets",
            f"allow {allow} in the node's rules ({commands})",
        )
    return (
        "the packets are lost, although no filter chain on the node drops any",
        f"look for raw, mangle or bridge rules (nft list ruleset) and routing rules (ip rule) that affect {allow}",
    )
