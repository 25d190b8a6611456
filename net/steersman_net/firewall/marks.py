"""The tables `steersman-firewall`, one for each family, which mark the packets that the host's firewall must let through. Pure.

The mark is set before the usual filter chains run, and cleared after them, so it has no effect on routing.

They mark the pods' traffic, Services, cluster DNS, Ingresses and health checks, and VXLAN and the kubelet API only from
the cluster itself. WireGuard answers only the cluster's nodes, so its ports are open to every source while encryption
is on.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from steersman_common.network import proxyhealth
from steersman_common.network.ipfamilies import IPV6, PRIVATE_RANGES, Family
from steersman_common.network.podencryption import WIREGUARD_PORTS
from steersman_net.ipam import gateway
from steersman_net.kernel.fixedrules import translated_by_us
from steersman_net.kernel.nft import removal
from steersman_net.kernel.ruleset import PROTOCOLS, any_link, any_range
from steersman_net.plan import BRIDGE, OWN_LINKS, TUNNEL, TUNNELS, VXLAN_PORT, WIREGUARD_LINKS
from steersman_net.view import HostNetwork, OpenPort

# A whole byte rather than a bit, because VPNs use arbitrary numbers as marks: any single bit is set in some of them.
MARK, MASK = 0x53000000, 0xFF000000
IS_MARKED: Final = f"meta mark & {MASK:#x} == {MARK:#x}"
MARK_PRIORITY: Final = -90  # after destination NAT (-100), before filter chains (around 0)
CLEAR_PRIORITY: Final = 1000


@dataclass(frozen=True, slots=True)
class Openings:
    """The incoming traffic that the host's firewall must allow.

    Attributes:
        nodes: the addresses of the other nodes, which may reach VXLAN and the kubelet API.
        ports: where the Ingress proxy and the health checks of load balancers listen.
        encrypted: whether the tunnel is WireGuard rather than VXLAN.
        ipv6_ports: whether `ports` are open to IPv6 clients even if the pods have no IPv6.
        private_interface: if set, the cluster's own ports are open only there. Applications' ports are not affected.
    """

    nodes: frozenset[str] = frozenset()
    ports: frozenset[OpenPort] = frozenset()
    encrypted: bool = False
    ipv6_ports: bool = False
    private_interface: str = ""

    @property
    def private_ports(self) -> frozenset[OpenPort]:
        """The `ports` that are open only to private sources."""
        return self.ports & {OpenPort("TCP", proxyhealth.PORT)} if self.private_interface else frozenset()

    @property
    def public_ports(self) -> frozenset[OpenPort]:
        return self.ports - self.private_ports

    @property
    def tunnel_ports(self) -> tuple[int, ...]:
        return WIREGUARD_PORTS if self.encrypted else (VXLAN_PORT,)

    @property
    def tunnel_links(self) -> tuple[str, ...]:
        return WIREGUARD_LINKS if self.encrypted else (TUNNEL,)


def _open_ports(family: Family, openings: Openings) -> dict[str, list[str]]:
    """Return the conditions for the traffic of `openings.ports`, by hook."""
    traffic = {
        "input": ["meta l4proto . th dport @ports"],
        "output": ["meta l4proto . th sport @ports ct direction reply"],
    }
    private = f'iifname "{openings.private_interface}" {family.ip} saddr {any_range(family.select(PRIVATE_RANGES))}'
    for port in sorted(openings.private_ports):
        traffic["input"] += [
            f"{source} tcp dport {port.number}" for source in (private, f"iifname {any_link(OWN_LINKS)}")
        ]
        traffic["output"].append(f"tcp sport {port.number} ct direction reply")
    return traffic


def _tunnel(host: HostNetwork, openings: Openings, from_nodes: str) -> dict[str, list[str]]:
    """Return the conditions for the tunnel's packets, by hook.

    WireGuard answers only authenticated peers, and a node behind NAT sends from an address and a port that nobody knows
    in advance. Its ports are therefore open to every source.
    """
    ports = openings.tunnel_ports if host.carries_tunnel else ()
    if openings.encrypted:
        return {"input": [f"udp dport {port}" for port in ports], "output": [f"udp sport {port}" for port in ports]}
    return {
        "input": [f"udp dport {port} {from_nodes}" for port in ports],
        "output": [f"udp dport {port} {host.family.ip} daddr @nodes" for port in ports],
    }


def needed_traffic(host: HostNetwork, pod_cidr: str, openings: Openings) -> dict[str, list[str]]:
    """Return the conditions under which a packet is marked, by hook."""
    links, tunnels = any_link(OWN_LINKS), any_link(TUNNELS)
    pods, ip = any_range(host.cluster_cidrs), host.family.ip
    established = "ct state established,related"
    service = translated_by_us(host)
    # In the proxy mode iptables, Services' connections look like those of any other port forwarding on the host.
    only_to_pods = f" ct reply {ip} saddr {pods}" if host.proxy_mode == "iptables" else ""
    from_nodes = f"{ip} saddr @nodes"
    if openings.private_interface:
        from_nodes = f'iifname "{openings.private_interface}" {from_nodes}'
    tunnel = _tunnel(host, openings, from_nodes)
    open_ports = _open_ports(host.family, openings)
    to_host = [
        *tunnel["input"],
        f"iifname {links} {established}",
        f"iifname {links} ct status dnat",
        service + only_to_pods,  # a Service whose endpoint is the host: hostNetwork pods, the API, the mesh's proxy
        *open_ports["input"],
        f"iifname {tunnels} {ip} daddr {gateway(pod_cidr)} {host.family.icmp} type echo-request",  # other nodes' self-tests
    ]
    if host.family is IPV6:  # unlike ARP, neighbour discovery passes the firewall
        to_host.append(f'iifname "{BRIDGE}" icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }}')
    if host.dns_ip:
        to_host.append(f'iifname {{ "{BRIDGE}", "lo" }} {ip} daddr {host.dns_ip} meta l4proto {{ 6, 17 }} th dport 53')
    if host.kubelet_port:  # pods of other nodes are masqueraded to their node's address
        to_host += [f"{source} tcp dport {host.kubelet_port}" for source in (f"iifname {links}", from_nodes)]
    if host.proxy_mode == "ipvs":  # all ClusterIPs are addresses of the host then
        to_host.append(f'iifname "{BRIDGE}" {ip} daddr {host.service_cidr}')
    return {
        "input": to_host,
        "forward": [
            f'iifname "{BRIDGE}" {ip} saddr {pod_cidr}',
            f'iifname {tunnels} oifname "{BRIDGE}"',
            f"iifname {tunnels} {established}",
            f"oifname {links} {established}",
            service + only_to_pods,  # node ports, host ports, load balancers
        ],
        "output": [
            *tunnel["output"],
            f"{ip} daddr {pods}",
            service + only_to_pods,
            *open_ports["output"],
            *([f"tcp sport {host.kubelet_port} ct direction reply"] if host.kubelet_port else []),
        ],
    }


def table_name(family: Family) -> str:
    return f"{family.ip} steersman-firewall"


def tables(host: HostNetwork, pod_cidr: str, openings: Openings) -> dict[Family, list[str]]:
    """Return the transaction that replaces the table, for each family that needs one."""
    traffic = {IPV6: _open_ports(IPV6, openings)} if openings.ipv6_ports else {}
    for stack, cidr in host.stacks(pod_cidr):
        traffic[stack.family] = needed_traffic(stack, cidr, openings)
    return {family: _table(family, conditions, openings) for family, conditions in traffic.items()}


def _table(family: Family, traffic: dict[str, list[str]], openings: Openings) -> list[str]:
    table = table_name(family)
    commands = [
        *removal(table),
        f"add table {table}",
        f"add set {table} nodes {{ type {family.address_type}; }}",
        f"add set {table} ports {{ type inet_proto . inet_service; }}",
    ]
    ports = [f"{PROTOCOLS[port.protocol]} . {port.number}" for port in sorted(openings.public_ports)]
    for name, elements in (("nodes", sorted(family.select(openings.nodes))), ("ports", ports)):
        if elements:
            commands.append(f"add element {table} {name} {{ {', '.join(elements)} }}")
    without_mark = f"meta mark & {~MASK & 0xFFFFFFFF:#x}"
    for hook, conditions in traffic.items():
        commands.append(f"add chain {table} mark-{hook} {{ type filter hook {hook} priority {MARK_PRIORITY}; }}")
        commands += [
            f"add rule {table} mark-{hook} {condition} meta mark set {without_mark} | {MARK:#x} accept"
            for condition in conditions
        ]
        commands.append(f"add chain {table} clear-{hook} {{ type filter hook {hook} priority {CLEAR_PRIORITY}; }}")
        commands.append(f"add rule {table} clear-{hook} {IS_MARKED} meta mark set {without_mark}")
    return commands
