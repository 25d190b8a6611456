"""The check of private hosts whose cluster ports are open to every source."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Final

from steersman_common.cluster import versions
from steersman_common.cluster.identity import CREATED_BY_VERSION
from steersman_common.network import proxyhealth
from steersman_common.network.ipfamilies import is_private
from steersman_common.text.shell import shell_command
from steersman_installer import frontends, units
from steersman_installer.upgradecheck import settings
from steersman_installer.upgradecheck.hosts import HostFacts
from steersman_installer.upgradecheck.state import Affected, Cluster
from steersman_net.firewall.privateports import PRIVATE, PUBLIC

PRIVATE_SINCE: Final = versions.Build.parse("0.8.0")  # the first release that installs hosts with private ports
UNEXAMINED: Final = (
    "any host that was not examined, if it was installed by 0.7.0 or older and has a firewall. A lab needs no change. "
    "To examine installed hosts, run `steer cluster upgrade --dry-run --ssh 'ssh {address}'`"
)


def private_ports(cluster: Cluster) -> Iterator[Affected]:
    """Find the private hosts with such ports, unless their administrator has recorded a choice."""
    annotations = settings.stored(cluster) or {}
    has_health_check = annotations.get(proxyhealth.ENABLED) == "true"
    addresses = {node.name: node.internal_ip for node in cluster.nodes if has_health_check} | cluster.members
    private = {name for name, address in addresses.items() if is_private(address)}
    may_be_open = versions.Build.parse(annotations.get(CREATED_BY_VERSION, "")) < PRIVATE_SINCE
    if may_be_open and private - cluster.hosts.keys():
        yield Affected(UNEXAMINED)  # only a warning, so that an upgrade without --ssh can begin
    for name, facts in cluster.facts(private & cluster.hosts.keys()):
        if not {PRIVATE, PUBLIC} & set(facts.values("node_file")):
            yield from _undecided(name, facts, has_health_check=has_health_check)


def _undecided(name: str, facts: HostFacts, *, has_health_check: bool) -> Iterator[Affected]:
    member, agent = facts.flags("control"), facts.flags("node")
    removals = [line.partition(" # ")[0] for line in facts.values("firewall_record")]
    rules = [rule for removal in removals for rule in frontends.parse_removal(removal)]
    ports: list[int] = []
    commands: list[str] = []
    # With a private rule, the others are for ports that were opened on purpose.
    if member is not None and rules and all(rule.admits_everyone for rule in rules):
        ports += sorted({int(rule.ports) for rule in rules})
        admissions = _frontend(units.own_address(member), removals[0]).for_private_sources(ports)
        commands += [*(rule.add for rule in admissions), *removals]
    is_agents_port_open = agent is not None and has_health_check and "--no-manage-firewall" not in agent.names
    if is_agents_port_open:
        ports.append(proxyhealth.PORT)
    if not ports:
        return
    (directory,) = map(PurePosixPath, facts.values("node_directory"))
    commands.append(shell_command("install -D -m 644 /dev/null {}", directory / PRIVATE))
    if is_agents_port_open:
        commands.append(f"systemctl restart {units.AGENT}")
    close = " && ".join(f"sudo {command}" for command in commands)
    keep = shell_command("sudo install -D -m 644 /dev/null {}", directory / PUBLIC)
    listed = ", ".join(map(str, ports))
    yield Affected(f"host {name}, TCP {listed}. To keep them open: `{keep}`. To close them: `{close}`", breaks=True)


def _frontend(address: str, removal: str) -> frontends.Frontend:
    """Return the firewall that a recorded command belongs to."""
    if zone := re.search(r"--zone=(\S+)", removal):
        return frontends.Firewalld(address, {}, zone[1])
    return frontends.Ufw(address, "")
