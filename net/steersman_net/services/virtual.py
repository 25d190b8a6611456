"""The packet rules for Compose services' virtual addresses (`steersman_common.network.virtualaddresses`). Pure.

They are in our nftables table in every proxy mode. The client's node translates the destination, whatever the port:

    map allports    10.96.0.7 : goto address-shop/web-…
    chain address-shop/web-…
        dnat ip to numgen random mod 2 map { 0 : 10.244.1.5, 1 : 10.244.2.9 }

The recipient's node translates the source, after NetworkPolicies have seen the real one. A server that has looked up
its proxy's name therefore recognizes the proxy's replacement too. Replicas of one service see each other's own addresses.

    set composepods 10.244.1.5
    map senders     10.244.2.3 : goto sender-shop/shop/proxy-…
    chain sender-shop/shop/proxy-…
        ip daddr { 10.244.1.8 } accept
        snat ip to 10.96.0.8

Senders come from the NetworkPolicies' peers, not from EndpointSlices, which arrive later. So the transaction that
admits a new pod also translates its source.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from ipaddress import ip_address, ip_network
from typing import Final

from steersman.types import EndpointSlice, Service
from steersman.types.apps import EndpointConditions
from steersman_common.network.ipfamilies import Family, family_of
from steersman_common.network.networkpolicies import Party
from steersman_common.network.virtualaddresses import compose_service
from steersman_net.kernel.conntrack import ANY_PORT, AS_CLIENT, FROM_VIRTUAL_ADDRESS, UDP
from steersman_net.kernel.ruleset import NO_RULES, PROTOCOLS, Element, Rule, Rules, any_range, unique_name
from steersman_net.services.rules import proxied

SOURCES_OWNER: Final = "sources of Compose services"


def owner(service_key: str) -> str:
    return f"address of {service_key}"


def destination_rules(service: Service, slices: Iterable[EndpointSlice], pod_cidr: str) -> Rules:
    """Return the rules that send a virtual address to its pods. Without pods, the fixed rules refuse its packets."""
    family = family_of(pod_cidr)
    address = _address(service, family)
    pods = _best_pods(slices, family)
    if address is None or not pods:
        return NO_RULES
    choices = ", ".join(f"{number} : {pod}" for number, pod in enumerate(pods))
    choice = pods[0] if len(pods) == 1 else f"numgen random mod {len(pods)} map {{ {choices} }}"
    chain = unique_name("address", service.namespace, service.name)
    elements = {("allports", address): f"goto {chain}"}
    for pod in pods:
        if ip_address(pod) in ip_network(pod_cidr):
            elements["hairpin", f"{pod} . {pod}"] = ""
    targets = frozenset((protocol, pod, ANY_PORT) for protocol in PROTOCOLS.values() for pod in pods)
    return Rules({chain: (f"dnat {family.ip} to {choice}",)}, elements=elements, targets=targets)


def _best_pods(slices: Iterable[EndpointSlice], family: Family) -> list[str]:
    by_rank: dict[int, set[str]] = defaultdict(set)
    for endpoint_slice in proxied(slices, family):
        for endpoint in endpoint_slice.endpoints:
            for address in family.addresses(endpoint.addresses[:1]):
                by_rank[_rank(endpoint.conditions)].add(address)
    return sorted(by_rank[min(by_rank)]) if by_rank else []


def _rank(conditions: EndpointConditions) -> int:
    """Order pods from best to worst. As under Docker, an unhealthy container answers if there is no other."""
    if conditions.ready is not False:
        return 0
    if conditions.serving:
        return 1
    return 3 if conditions.terminating else 2


def source_rules(
    services: Mapping[str, Service], pods: Iterable[Party], local: Collection[str], family: Family
) -> Rules:
    """Return the rules by which this node's Compose pods see their clients' virtual addresses.

    Args:
        services: the Services of virtual addresses, by key.
        pods: the Compose pods on this node, and among its policies' peers.
        local: the keys of this node's pods.
        family: that of the pods' addresses.
    """
    addresses: dict[str, str] = {}
    for _, service in sorted(services.items()):
        name = compose_service(service.namespace, service.spec.selector)
        if name and (address := _address(service, family)):
            addresses[name] = address
    if not addresses:
        return NO_RULES
    elements: dict[Element, str] = {}
    senders: dict[str, list[Party]] = defaultdict(list)
    for pod in pods:
        if pod.pod in local:
            elements["composepods", pod.address] = ""
        name = compose_service(pod.namespace, pod.labels)
        if name and name in addresses:
            senders[name].append(pod)
    chains: dict[str, tuple[Rule, ...]] = {}
    for name, replicas in senders.items():
        chain = unique_name("sender", name)
        chains[chain] = _sender_chain(addresses[name], sorted(pod.address for pod in replicas if pod.pod in local))
        for pod in replicas:
            elements["senders", pod.address] = f"goto {chain}"
    targets = frozenset((UDP, pod.address, AS_CLIENT) for replicas in senders.values() for pod in replicas)
    return Rules(chains, elements=elements, targets=targets)


def _sender_chain(address: str, local_replicas: list[str]) -> tuple[Rule, ...]:
    ip = family_of(address).ip
    translate = f"ct mark set ct mark | {FROM_VIRTUAL_ADDRESS:#x} snat {ip} to {address}"
    if not local_replicas:
        return (translate,)
    return f"{ip} daddr {any_range(local_replicas)} accept", translate


def _address(service: Service, family: Family) -> str | None:
    return next(iter(family.addresses(service.spec.cluster_ips or (service.spec.cluster_ip,))), None)
