"""Configures firewalld with `firewall-cmd`, as firewalld tracks rules by position and (since 2.2) locks its table.

firewalld cannot match packet marks, so it gets the nearest equivalent. The zone of the node's interface gets rules for the tunnel
and the open ports. The pods' interfaces go into the zone `trusted`, which lets them forward, and rules there keep the host's
other ports closed to pods. Services need nothing, because firewalld accepts connections with destination NAT.

Only the runtime configuration is changed: a permanent change would need a reload, which discards the runtime settings of
everybody else.
"""

from __future__ import annotations

import shutil
from typing import Final

from steersman_common.network.ipfamilies import IPV4, IPV6, PRIVATE_RANGES, Family
from steersman_net.firewall.marks import Openings
from steersman_net.firewall.programs import run
from steersman_net.plan import BRIDGE, OWN_LINKS, VXLAN_PORT
from steersman_net.view import HostNetwork

PROGRAM: Final = "firewall-cmd"
POD_ZONE: Final = "trusted"
# A positive priority puts a rule after the zone's other rules. These numbers also tell our rules from the administrator's.
ACCEPTING: Final = f'rule priority="{VXLAN_PORT}" family='
REJECTING: Final = f'rule priority="{VXLAN_PORT + 1}" family='


def controls(table_name: str) -> bool:
    """Whether a table is firewalld's, and firewalld can be asked to change it."""
    return table_name == "inet firewalld" and shutil.which(PROGRAM) is not None


def node_zone_rules(host: HostNetwork, openings: Openings) -> set[str]:
    """Return the rich rules for the zone of the node's interface, spelled as firewalld lists them."""
    tunnel = [_port("udp", port) for port in openings.tunnel_ports]
    for_nodes = _kubelet_api(host) if openings.encrypted else tunnel + _kubelet_api(host)
    nodes = host.family.select(openings.nodes)
    rules = {_accept(host.family, f'source address="{address}" {port}') for address in nodes for port in for_nodes}
    if openings.encrypted:  # see `marks`
        rules.update(_accept(host.family, port) for port in tunnel)
    for family in {host.family, IPV6} if host.dual_stack or openings.ipv6_ports else {host.family}:
        rules.update(_accept(family, _port(port.protocol, port.number)) for port in openings.public_ports)
        for cidr in family.select(PRIVATE_RANGES):
            for port in openings.private_ports:
                rules.add(_accept(family, f'source address="{cidr}" {_port(port.protocol, port.number)}'))
    return rules


def _accept(family: Family, condition: str) -> str:
    return f'{ACCEPTING}"{family.name.lower()}" {condition} accept'


def pod_zone_rules(host: HostNetwork, openings: Openings) -> set[str]:
    """Return the rich rules that leave pods only DNS, ping, the kubelet API and the open ports of the host."""
    icmp = "icmp" if host.family is IPV4 else "ipv6-icmp"
    conditions = {f'protocol value="{icmp}"', *(_port(port.protocol, port.number) for port in openings.ports)}
    conditions.update(_kubelet_api(host))
    if host.dns_ip:
        conditions |= {f'destination address="{host.dns_ip}" {_port(protocol, 53)}' for protocol in ("udp", "tcp")}
    if host.proxy_mode == "ipvs":
        conditions.add(f'destination address="{host.service_cidr}"')
    sources = [f'source address="{cidr}"' for cidr in host.cluster_cidrs]
    accepted = {_accept(host.family, f"{source} {condition}") for source in sources for condition in conditions}
    return accepted | {f'{REJECTING}"{host.family.name.lower()}" {source} reject' for source in sources}


def _kubelet_api(host: HostNetwork) -> list[str]:
    return [_port("tcp", host.kubelet_port)] if host.kubelet_port else []


def _port(protocol: str, number: int) -> str:
    return f'port port="{number}" protocol="{protocol.lower()}"'


def configure(host: HostNetwork, underlay: str, openings: Openings | None) -> bool:
    """Add missing rules and remove outdated ones (all, if `openings` is None). Return whether anything changed.

    Raises:
        NetworkError: firewall-cmd failed.
    """
    zones, present = _parse_zones(run(PROGRAM, "--list-all-zones"))
    node_zone = zones.get(underlay) or run(PROGRAM, "--get-default-zone").strip()
    # Leave the pods' zone alone if an administrator has chosen another zone or trusts the pods permanently.
    permanent = run(PROGRAM, "--permanent", f"--zone={POD_ZONE}", "--list-all").split()
    admin_configured = zones.get(BRIDGE, POD_ZONE) != POD_ZONE or BRIDGE in permanent or host.cluster_cidr in permanent

    desired: dict[str, set[str]] = {zone: set() for zone in present}
    if openings:
        desired[node_zone] |= node_zone_rules(host, openings)
        if not admin_configured:
            for stack, _ in host.stacks(""):
                desired[POD_ZONE] |= pod_zone_rules(stack, openings)
    links = () if admin_configured else (BRIDGE, *openings.tunnel_links) if openings else OWN_LINKS
    # In this order, the pods are never trusted without the rules that restrict them.
    steps = [(zone, "--add-rich-rule", desired[zone] - present[zone]) for zone in present]
    if openings:
        steps.append((POD_ZONE, "--add-interface", {link for link in links if link not in zones}))
    elif present[POD_ZONE]:
        steps.append((POD_ZONE, "--remove-interface", {link for link in links if zones.get(link) == POD_ZONE}))
    steps += [(zone, "--remove-rich-rule", present[zone] - desired[zone]) for zone in present]
    for zone, option, values in steps:
        if values:
            run(PROGRAM, f"--zone={zone}", *(f"{option}={value}" for value in sorted(values)))
    return any(values for _, _, values in steps)


def _parse_zones(listing: str) -> tuple[dict[str, str], dict[str, set[str]]]:
    """Return the zone of each interface, and our rich rules in each zone."""
    zones: dict[str, str] = {}
    rules: dict[str, set[str]] = {}
    zone = ""
    for line in listing.splitlines():
        match line.split():
            case [name, *_] if not line[0].isspace():
                zone, rules[name] = name, set()
            case ["interfaces:", *interfaces]:
                zones |= dict.fromkeys(interfaces, zone)
            case _ if line.strip().startswith((ACCEPTING, REJECTING)):
                rules[zone].add(line.strip())
    return zones, rules
