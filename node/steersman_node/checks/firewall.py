"""Checks for host firewalls that deny packets by default. Labs are not affected, because they use network namespaces.

The rules alone do not show whether packets arrive, so no finding here is an error. The agent tests real connectivity
and sets the condition PodNetworkProblem. The cluster checks also test it, when they run on another machine.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from typing import Final

from steersman_common.checks.findings import Finding, ok, skipped, warning
from steersman_common.network.ipfamilies import Family, family_of
from steersman_common.text.shell import shell_command
from steersman_net.firewall.keeper import Firewall, Suspect
from steersman_net.kernel.links import NetworkError
from steersman_net.plan import BRIDGE, TUNNEL, VXLAN_PORT
from steersman_net.view import HostNetwork

CHECK: Final = "firewall"


def read(hooks: Sequence[str]) -> list[Suspect] | None:
    """The firewalls that can deny packets at these netfilter hooks; None without root or libnftables."""

    async def list_suspects() -> list[Suspect]:
        firewall = Firewall(HostNetwork(node_name="", host_ip=""), pod_cidr="", underlay="")
        try:
            return [suspect for hook in hooks for suspect in await firewall.suspects(hook)]
        finally:
            await firewall.close()

    try:
        return asyncio.run(list_suspects()) if os.geteuid() == 0 else None
    except NetworkError:
        return None


def judge_node(suspects: Sequence[Suspect] | None, *, managed: bool) -> list[Finding]:
    """Check a node's firewalls. `managed` means that the agent adds its own rules."""
    findings, denying = _summarize(suspects, "the pod network")
    if not denying:
        return findings
    names = " and ".join(denying)
    if managed:
        return [
            *findings,
            ok(CHECK, f"packets are denied by default in {names}; the agent adds rules for the pod network"),
        ]
    message = (
        f"packets are denied by default in {names}; with --no-manage-firewall you manage the rules, and they are "
        "not checked"
    )
    fix = f"remove that flag, or allow UDP port {VXLAN_PORT} between the nodes, and traffic from and to {BRIDGE} and {TUNNEL}"
    return [*findings, skipped(CHECK, message, fix)]


def judge_control(suspects: Sequence[Suspect] | None, ports: Sequence[int], address: str) -> list[Finding]:
    """Check a control host's firewalls. The fix admits one source, because the cluster may be private."""
    findings, denying = _summarize(suspects, "the control plane's ports")
    listed = ",".join(map(str, ports))
    for name in denying:
        fix = f"accept TCP ports {listed} from the cluster's hosts and clients in {name}"
        if name in ("ufw", "firewalld"):
            command = ufw_admission(ports) if name == "ufw" else firewalld_admission(ports, family_of(address))
            fix = f"if a host or a client cannot connect, admit its address: {command}"
        message = (
            f"{name} denies incoming connections by default; only another host can test whether ports {listed} are open"
        )
        findings.append(skipped(CHECK, message, fix))
    return findings


def ufw_admission(ports: Sequence[int]) -> str:
    """Return the command that admits one source to these TCP ports."""
    return shell_command("sudo ufw allow from ADDRESS to any port {} proto tcp", ",".join(map(str, ports)))


def firewalld_admission(ports: Sequence[int], family: Family, zone: str = "") -> str:
    """Return the instructions that admit one source to these TCP ports."""
    rule = f'rule family="{family.name.lower()}" source address="ADDRESS" port port="PORT" protocol="tcp" accept'
    command = shell_command("sudo firewall-cmd --zone={} --add-rich-rule={}", zone or "ZONE", rule)
    where = "" if zone else ". `sudo firewall-cmd --get-active-zones` shows the ZONE of the interface"
    return f"{command}, for each PORT of {','.join(map(str, ports))}, and again with --permanent{where}"


def _summarize(suspects: Sequence[Suspect] | None, subject: str) -> tuple[list[Finding], list[str]]:
    """The findings that apply to any host, and the names of the firewalls that deny by default."""
    if suspects is None:
        return [skipped(CHECK, "reading the firewall's rules needs root and the package nftables")], []
    errors = {suspect.name: suspect.error for suspect in suspects if suspect.error}
    findings = [
        warning(CHECK, f"{name} has rules that cannot be read: {problem}", "install the packages iptables and nftables")
        for name, problem in errors.items()
    ]
    denying = list(dict.fromkeys(suspect.name for suspect in suspects if suspect.denies_by_default))
    return findings if findings or denying else [ok(CHECK, f"no firewall blocks {subject} by default")], denying
