"""Turns a failed self-test into its cause and its fix, for the node's condition. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from net.firewall.keeper import Suspect
from net.plan import BRIDGE, TUNNEL, VXLAN_PORT, WIREGUARD_LINKS, WIREGUARD_PORTS
from net.selftest import Check, Failure
from net.view import HostNetwork

# The netfilter hook at which a firewall would drop the packets of each check.
HOOKS: Final = {
    Check.NODE_TO_POD: "output",
    Check.POD_TO_NODE: "input",
    Check.FORWARDING: "forward",
    Check.DNS_PORT: "input",
    Check.DNS_SERVER: "input",
    Check.TUNNEL: "input",
    Check.MTU: "input",
}


@dataclass(frozen=True, slots=True)
class Problem:
    """A fault of the pod network.

    `needs_peers` is set if a recent crash of other nodes would cause the same symptom.
    """

    reason: str
    cause: str
    fix: str
    needs_peers: bool = False

    @property
    def message(self) -> str:
        """The condition's message. Versions before 0.5.0 split it at the first semicolon."""
        return f"{self.cause.replace(';', ',')}; {self.fix}"


def diagnose(
    failure: Failure,
    suspects: Sequence[Suspect],
    host: HostNetwork,
    underlay: str,
    mtu: int,
    *,
    encrypted: bool = False,
) -> Problem:
    """Return the cause and the fix of a failed check.

    `suspects` are the firewalls that can deny packets at the check's hook, and `mtu` is the MTU of the `underlay` link.
    """
    peers = ", ".join(failure.peers)
    if failure.check is Check.MTU:
        cause = f"only small packets reach the pods on {peers}: the network drops packets of {mtu} bytes, the MTU of {underlay}"
        fix = f"lower the MTU of {underlay} to the network's MTU, and restart steer-node"
        return Problem(failure.check.value, cause, fix, needs_peers=True)
    protocol, links, ports = "VXLAN", TUNNEL, f"port {VXLAN_PORT}"
    if encrypted:
        protocol, links = "WireGuard", " and ".join(WIREGUARD_LINKS)
        ports = f"ports {WIREGUARD_PORTS[0]} and {WIREGUARD_PORTS[1]}"
    dns = f"port 53 (UDP and TCP) of {host.dns_ip} from {BRIDGE}"
    symptom, allow = {
        Check.NODE_TO_POD: ("the node cannot reach its pods", f"output to {BRIDGE}"),
        Check.POD_TO_NODE: ("replies from pods do not reach the node", f"established connections from {BRIDGE}"),
        Check.FORWARDING: ("pods cannot reach each other", f"forwarding from and to {BRIDGE} and {links}"),
        Check.DNS_PORT: ("pods cannot reach cluster DNS", dns),
        Check.DNS_SERVER: ("cluster DNS does not respond to pods", dns),
        Check.TUNNEL: (f"pods cannot reach the pods on {peers}", f"UDP {ports} between the nodes"),
    }[failure.check]
    if failure.family is not host.family:  # the tunnel itself has passed the test
        symptom += f" over {failure.family.name}"
        allow = f"{failure.family.name} traffic, including ICMPv6, on {BRIDGE} and {links}"
    cause, fix = _blame(suspects, allow, managed=host.manage_firewall)
    if (
        failure.check is Check.TUNNEL
        and failure.family is host.family
        and not any(_unopened(suspect, managed=host.manage_firewall) for suspect in suspects)
    ):
        cause = f"{protocol} packets are lost on this node, on those nodes or in between"
        fix = f"{fix if suspects else f'allow {allow}'}, in the other nodes' firewalls and in any cloud security group"
    elif failure.check is Check.DNS_SERVER:
        fix = "check the process steer-dns and the agent's log" + (f", or {fix}" if suspects else "")
        cause = f"steer-dns is not running properly, or {cause}" if suspects else "steer-dns is not running properly"
    return Problem(failure.check.value, f"{symptom}: {cause}", fix, needs_peers=bool(failure.peers))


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
