"""The fixed part of the tables `ip steersman` and `ip6 steersman`. Pure.

The fixed part sends packets to the Services' chains (`steersman_net.services.rules`), masquerades connections whose replies must
pass this host, and rejects packets to a ClusterIP without endpoints:

    dispatch      looks up (address, protocol, port) in `services`. Packets to the host itself, except to its DNS address,
                  are also looked up in `hostports`, and by (protocol, port) in `nodeports`. `allports` has the virtual
                  addresses of Compose services, and `senders` translates their sources (`steersman_net.services.virtual`)
    external      the same for this node's pods and the host, at the nodes' external addresses (`steersman_net.services.external`)
    guard         drops packets to 127.0.0.0/8 from other interfaces, which `route_localnet` would let in.
                  For IPv6, it drops the pods' link-local packets, router advertisements and redirects
    …-sources     with `guard` and `forward`: only nodes and allowed ranges send into the pod network (`sources.py`)
    prerouting    pods' and other hosts' packets -> dispatch
    output        the host's own packets -> dispatch
    postrouting   masquerades hairpin traffic (or the reply would stay inside the pod), clients from outside the cluster
                  (unless marked to keep their source), and traffic from pods to non-pod addresses. Packets for a pod
                  get the bridge's address, which every node routes back through the tunnel. The Ingress proxy gets a
                  separate address, by which other nodes' policies recognise it
    refuse        TCP reset or ICMP port-unreachable
    forward       refuses Services without endpoints, and looks up the sender's policies in `egress` (`networkpolicies.py`)
    ingress-policies  looks up the recipient's policies in `ingress`
    host-input    keeps clients from reaching the host's own servers at a load balancer's address
    internal-pods  refuses the pods in the set `internal` every server of the host but DNS and the mesh's proxy
    mesh-…        the same policies, for connections that the mesh redirects to the host's proxy (`mesh.py`);
                  `forward` rejects all other connections to pod ports in the set `strict`

Every packet passes every filter chain of its hooks, so there are few, and common packets leave them early.
"""

from __future__ import annotations

from steersman_common.network import ingressproxy
from steersman_common.network.ipfamilies import IPV4, IPV6, family_of, is_routed
from steersman_common.network.podencryption import WIREGUARD_PORTS
from steersman_net.ipam import gateway
from steersman_net.kernel import sources
from steersman_net.kernel.conntrack import FORBIDDEN, TO_EXTERNAL
from steersman_net.kernel.mesh import DSCP, INBOUND, OUTBOUND
from steersman_net.kernel.ruleset import FixedChain, Rule, RuleTable, Table, any_link, any_range, table_name
from steersman_net.kernel.servicesyntax import DROP_MARK, KEEP_SOURCE_MARK
from steersman_net.plan import BRIDGE, TUNNELS
from steersman_net.view import HostNetwork

SERVICE_CONNECTION = 0x20000000  # bit of a connection's mark: this table translated its destination

GUARD = {
    IPV4: ('ip daddr 127.0.0.0/8 iifname != "lo" drop',),
    IPV6: (
        'iifname != "lo" ip6 daddr ::1 drop',
        f'iifname "{BRIDGE}" ip6 saddr fe80::/10 drop',
        f'iifname "{BRIDGE}" icmpv6 type {{ nd-router-advert, nd-redirect }} drop',
    ),
}
BALANCER_ICMP = {IPV4: "echo-request", IPV6: "{ echo-request, nd-neighbor-solicit, nd-neighbor-advert }"}

# The type of each fixed set and map.
CONTAINERS = {
    "services": "{address} . inet_proto . inet_service : verdict",
    "allports": "{address} : verdict",
    "senders": "{address} : verdict",
    "composepods": "{address}",  # this node's
    "hostports": "{address} . inet_proto . inet_service : verdict",
    "nodeports": "inet_proto . inet_service : verdict",
    "podports": "inet_proto . inet_service",  # the keys of `nodeports` that are host ports
    "externals": "{address}",
    "externalports": "{address} . inet_proto . inet_service",  # the keys of `externaltargets`
    "externaltargets": "{address} . inet_proto . inet_service : verdict",
    "hairpin": "{address} . {address}",
    "refused": "{address} . inet_proto . inet_service",
    "strict": "{address} . inet_proto . inet_service",
    "arrivals": "inet_proto : verdict",
    "virtual": "{address} . inet_proto . inet_service",
    "balancers": "{address}",
    "clusterips": "{address}",  # cluster IPs outside the host's `service_cidr`
    "nodes": "{address}",
    "internal": "{address}",  # the pods of internal Compose networks
    "ingress": "{address} : verdict",
    "egress": "{address} : verdict",
}


def family_table(host: HostNetwork, pod_cidr: str, rules: RuleTable) -> Table:
    """Return the table for the family of `pod_cidr`."""
    family = family_of(pod_cidr)
    containers = {name: kind.format(address=family.address_type) for name, kind in CONTAINERS.items()}
    return Table(table_name(family), fixed_chains(host, pod_cidr), containers, rules)


def translated_by_us(host: HostNetwork) -> str:
    """Return the condition for connections to Services and host ports, as opposed to Docker's published ports, for example.

    In the proxy mode iptables, another table translates Services' addresses, and the two cannot be told apart.
    """
    if host.proxy_mode == "iptables":
        return "ct status dnat"
    return f"ct status dnat ct mark & {SERVICE_CONNECTION:#x} == {SERVICE_CONNECTION:#x}"


def fixed_chains(host: HostNetwork, pod_cidr: str) -> dict[str, FixedChain]:
    """Return the fixed part, by chain name, in an order in which each chain follows those it jumps to."""
    ip, icmp, is_ipv4 = host.family.ip, host.family.icmp, host.family is IPV4
    not_dns = f" {ip} daddr != {host.dns_ip}" if host.dns_ip else ""
    to_service, to_host = f"{ip} daddr {host.service_cidr}{not_dns}", f"fib daddr type local{not_dns}"
    if not is_ipv4:  # IPv6 cannot route from the loopback address, so such a client would hang
        to_host += " ip6 saddr != ::1"
    cluster, bridge = any_range(host.cluster_cidrs), gateway(pod_cidr)
    dropped = f"meta mark & {DROP_MARK:#x} == {DROP_MARK:#x} drop"
    refused = f"{ip} daddr . meta l4proto . th dport @refused"
    mesh_inbound = f"{ip} dscp {DSCP} {ip} daddr {pod_cidr}"
    leaving = f'{ip} saddr {pod_cidr} {ip} daddr != {cluster} oifname != "{BRIDGE}"'
    # A node would answer a routed pod address through the tunnel, where WireGuard drops the node's own address.
    masqueraded = f" {ip} daddr @nodes" if is_routed(host.cluster_cidr) else ""
    # A connection that is translated does not return from the jump, so it keeps the mark.
    translate = (
        f"ct mark set ct mark | {SERVICE_CONNECTION:#x}",
        f"{mesh_inbound} meta l4proto vmap @arrivals",
        "jump dispatch",
        f"ct mark set ct mark & {~SERVICE_CONNECTION & 0xFFFFFFFF:#x}",
    )
    # While the agent restarts, DNS is not served. A client that is refused gives up; one that gets no reply retries.
    hide_dns_outage = (f"{ip} saddr {host.dns_ip} {icmp} type destination-unreachable drop",) if host.dns_ip else ()
    established = "ct state established,related accept"  # all but a connection's first packet stop here
    hairpin = f"{ip} saddr . {ip} daddr @hairpin accept"  # a pod that reaches itself through its Service
    # A foreign route may lead to real machines in the Service range.
    to_no_service = f"{to_service} oifname {any_link((BRIDGE, 'lo'))}"
    unserved = (dropped, *(f"{match} goto refuse" for match in (to_no_service, f"{ip} daddr @clusterips", refused)))
    not_here = f"{ip} daddr != {cluster} fib daddr type != local"
    to_external_port = f"{ip} daddr . meta l4proto . th dport @externalports {not_here}"
    return {
        sources.OUTSIDERS: FixedChain("", ("counter drop",)),
        sources.ALLOWED: FixedChain("", ()),  # the rules come from its owner in the RuleTable
        "tunnel-sources": FixedChain("type filter hook input priority -1;", sources.tunnelled(host)),
        "external": FixedChain(
            "",
            (
                f"{ip} saddr != {pod_cidr} fib saddr type != local return",
                # NAT may have given the peer's tunnel any port.
                f"udp sport {{ {', '.join(map(str, WIREGUARD_PORTS))} }} return",
                f"{to_external_port} ct mark set ct mark | {TO_EXTERNAL:#x}",
                f"{ip} daddr . meta l4proto . th dport vmap @externaltargets",
                "meta l4proto . th dport != @podports meta l4proto . th dport vmap @nodeports",
            ),
        ),
        "dispatch": FixedChain(
            "",
            (
                f"{ip} daddr vmap @allports",
                f"{ip} daddr . meta l4proto . th dport vmap @services",
                f"{to_host} {ip} daddr . meta l4proto . th dport vmap @hostports",
                f"{to_host} meta l4proto . th dport vmap @nodeports",
                f"{ip} daddr @externals {not_here} goto external",
            ),
        ),
        "refuse": FixedChain("", ("meta l4proto 6 reject with tcp reset", f"reject with {icmp} type port-unreachable")),
        "internal-pods": FixedChain("", _only_dns_and_mesh(host, bridge)),
        "guard": FixedChain(
            "type filter hook prerouting priority -150;",
            (*_loopback_balancers(host), *GUARD[host.family], established, *sources.routed(host)),
        ),
        # Chains of type nat see only the first packet of a connection.
        "external-egress": FixedChain(
            "type nat hook prerouting priority -104;", (f"{to_external_port} {ip} saddr vmap @egress",)
        ),
        "mesh-egress": FixedChain(
            "type nat hook prerouting priority -103;", (f"{mesh_inbound} {ip} saddr vmap @egress",)
        ),
        "mesh-ingress": FixedChain(
            "type nat hook prerouting priority -102;", (f"{mesh_inbound} {ip} daddr vmap @ingress",)
        ),
        "prerouting": FixedChain("type nat hook prerouting priority -100;", translate),
        "output": FixedChain("type nat hook output priority -100;", translate),
        # A flow table would speed up forwarding, but skip the rule that ends connections which a new policy forbids.
        "forward": FixedChain(
            "type filter hook forward priority 0;",
            (
                sources.forged_tunnel(host),
                f"ct mark & {FORBIDDEN:#x} == {FORBIDDEN:#x} meta l4proto 6 reject with tcp reset",
                established,
                sources.forged_pod(host),
                *unserved,
                # An invalid packet skips NAT, and would make its recipient reset the connection.
                "ct state invalid drop",
                hairpin,
                f"meta l4proto 6 {ip} daddr . meta l4proto . th dport @strict reject with tcp reset",
                # `external-egress` has checked these.
                f"ct mark & {TO_EXTERNAL:#x} == {TO_EXTERNAL:#x} ct original {ip} daddr @externals accept",
                f"{ip} saddr vmap @egress",
            ),
        ),
        # An egress policy's `accept` ends its base chain, so ingress policies need another.
        "ingress-policies": FixedChain(
            "type filter hook forward priority 2;", (established, hairpin, f"{ip} daddr vmap @ingress")
        ),
        "host-input": FixedChain(
            "type filter hook input priority 0;",
            (
                f"tcp dport {INBOUND} ct mark & {FORBIDDEN:#x} == {FORBIDDEN:#x} reject with tcp reset",
                established,
                dropped,
                *(_answered_by_ipvs(host) if host.proxy_mode == "ipvs" else ()),
                f"{ip} daddr @balancers {icmp} type {BALANCER_ICMP[host.family]} accept",
                f"{ip} daddr @balancers goto refuse",
                f"{ip} saddr @internal goto internal-pods",
            ),
        ),
        "host-output": FixedChain("type filter hook output priority 0;", (*hide_dns_outage, established, *unserved)),
        "postrouting": FixedChain(
            "type nat hook postrouting priority 100;",
            (
                (
                    f"{'' if host.proxy_mode == 'ipvs' else 'ct status dnat '}{ip} saddr . "
                    f"{ip} daddr @hairpin snat to {bridge} fully-random"
                ),
                # The Ingress proxy gets its own source address only when it connects directly to a pod. Service
                # addresses are excluded, because any namespace could name one in an ExternalName.
                (
                    f"meta skuid {ingressproxy.USER} oifname {any_link(TUNNELS)} ct original {ip} daddr {cluster} "
                    f"snat to {ingressproxy.address(pod_cidr)}"
                ),
                f"{ip} daddr @composepods {ip} saddr vmap @senders",
                f"{ip} saddr {cluster} {ip} daddr {cluster} accept",  # no later rule applies between pods
                *(
                    [f"ct status dnat {ip} saddr 127.0.0.0/8 {ip} daddr {cluster} snat to {bridge} fully-random"]
                    if is_ipv4
                    else []
                ),
                f"ct status dnat meta mark & {KEEP_SOURCE_MARK:#x} == {KEEP_SOURCE_MARK:#x} accept",
                f"ct status dnat {ip} saddr != {cluster} {ip} daddr {cluster} snat to {bridge} fully-random",
                # A reply to any other address would not come back through the tunnel.
                f"oifname {any_link(TUNNELS)} {ip} saddr != {cluster} snat to {bridge} fully-random",
                f"{translated_by_us(host)} {ip} saddr != {cluster} masquerade fully-random",
                # The route out may have a smaller MTU than the pods (a VPN, PPPoE), and path MTU discovery often fails.
                f"{leaving} tcp flags syn tcp option maxseg size set rt mtu",
                f"{leaving}{masqueraded} masquerade fully-random",
            ),
        ),
        **(_passed_on_by_ipvs() if host.proxy_mode == "ipvs" else {}),
    }


def _only_dns_and_mesh(host: HostNetwork, bridge: str) -> tuple[str, ...]:
    """Refuse connections to the host, except to its DNS server and those that the mesh redirects to its proxy.

    The proxy connects from the client's namespace, where policies apply. ICMP passes: IPv6 finds neighbours with it.
    """
    to_proxy = (
        f"ct status dnat {host.family.ip} daddr {bridge} tcp dport {port} accept" for port in (OUTBOUND, INBOUND)
    )
    to_dns = f"{host.family.ip} daddr {host.dns_ip} meta l4proto {{ 6, 17 }} th dport 53 accept"
    return (*([to_dns] if host.dns_ip else []), *to_proxy, "meta l4proto != { 1, 58 } goto refuse")


def _loopback_balancers(host: HostNetwork) -> tuple[str, ...]:
    cidr = host.loopback_balancer_cidr
    return (f'iifname "{BRIDGE}" ip daddr {cidr} accept',) if cidr and host.family is IPV4 else ()


def _answered_by_ipvs(host: HostNetwork) -> tuple[Rule, ...]:
    """Reject ClusterIP traffic without a virtual server. With IPVS it would otherwise reach the host's own servers."""
    others = f"ip daddr {host.service_cidr}" + (f" ip daddr != {host.dns_ip}" if host.dns_ip else "")
    return (
        "ip daddr . meta l4proto . th dport @virtual accept",
        f"{others} meta l4proto 6 reject with tcp reset",
        f"{others} reject with icmp type port-unreachable",
    )


def _passed_on_by_ipvs() -> dict[str, FixedChain]:
    """Return chains that enforce NetworkPolicies on IPVS traffic, which passes the output hook instead of forward."""
    start = (
        "ct state established,related accept",
        "fib saddr type local accept",
        "ip saddr . ip daddr @hairpin accept",
    )
    return {
        "ipvs-egress": FixedChain("type filter hook output priority 1;", (*start, "ip saddr vmap @egress")),
        "ipvs-ingress": FixedChain("type filter hook output priority 2;", (*start, "ip daddr vmap @ingress")),
    }
