"""Converts a Compose project's service names, published ports and networks to Services and NetworkPolicies."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from steersman.compose.storage import object_name
from steersman.deprecation import renamed_names

Document = dict[str, Any]
Labelled = Callable[[str, str, str], Document]

NETWORK: Final = "compose.steersman.io/network-"  # label of a pod: which networks it is on


def links(project: Document) -> dict[str, list[str]]:
    """The aliases that `links` (such as `db:database`) give to each service."""
    found: dict[str, list[str]] = {}
    for service in (project.get("services") or {}).values():
        for link in service.get("links") or ():
            other, _, alias = link.partition(":")
            found.setdefault(other, []).append(alias or other)
    return found


def names(name: str, service: Document, linked: Iterable[str] = ()) -> list[str]:
    """The DNS names of a service: its own name, its network aliases and its link aliases."""
    aliases = [
        alias for network in (service.get("networks") or {}).values() for alias in (network or {}).get("aliases") or ()
    ]
    found = [name, *aliases, *linked, service.get("container_name") or "", service.get("hostname") or ""]
    return list(dict.fromkeys(object_name(one) for one in found if one))


def headless_services(
    name: str, service: Document, linked: Iterable[str], selector: Document, labelled: Labelled
) -> list[Document]:
    """A headless Service for each name: any port answers, as between Docker's containers, also before health checks pass."""
    made = []
    for one in names(name, service, linked):
        found = labelled("v1", "Service", one)
        found["spec"] = {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": selector}
        made.append(found)
    return made


def published(name: str, service: Document, selector: Document, labelled: Labelled, *, local: bool) -> Document | None:
    """The Service that brings published ports out of the cluster; None: it has none."""
    ports = []
    for number, port in enumerate(service.get("ports") or ()):
        target = int(port["target"])
        outside = int(str(port.get("published") or target).partition("-")[0])
        protocol = port.get("protocol", "tcp").upper()
        ports.append({"name": f"port-{number}", "port": outside, "targetPort": target, "protocol": protocol})
    if not ports:
        return None
    found = labelled("v1", "Service", object_name(f"{name}-published"))
    found["spec"] = {"type": "LoadBalancer", "selector": selector, "ports": ports}
    if local:
        found["spec"]["loadBalancerIP"] = "127.0.0.1"
    return found


def labels(service: Document) -> Document:
    """The pod labels that record a service's networks."""
    return {f"{NETWORK}{object_name(network)}": "true" for network in service.get("networks") or {}}


def policies(project: Document, labelled: Labelled) -> list[Document]:
    """The NetworkPolicies that isolate networks from each other. There are none if all services share the same
    networks.
    """
    services = (project.get("services") or {}).values()
    used = {network for service in services for network in service.get("networks") or {}}
    if len({frozenset(service.get("networks") or {}) for service in services}) < 2 and not _internal(project, used):
        return []
    made = []
    for network in sorted(used):
        on_it = {"matchLabels": {f"{NETWORK}{object_name(network)}": "true"}}
        policy = labelled("networking.k8s.io/v1", "NetworkPolicy", object_name(f"network-{network}"))
        policy["spec"] = {
            "podSelector": on_it,
            "policyTypes": ["Ingress"],
            "ingress": [{"from": [{"podSelector": on_it}]}],
        }
        if network in _internal(project, used):
            dns = [{"port": 53, "protocol": protocol} for protocol in ("UDP", "TCP")]
            policy["spec"]["policyTypes"].append("Egress")
            policy["spec"]["egress"] = [{"to": [{"podSelector": on_it}]}, {"ports": dns}]
        made.append(policy)
    return made


def published_ports_policy(name: str, service: Document, selector: Document, labelled: Labelled) -> Document | None:
    """The policy that admits all traffic to published ports; None: it has none."""
    ports = [
        {"port": int(port["target"]), "protocol": port.get("protocol", "tcp").upper()}
        for port in service.get("ports") or ()
    ]
    if not ports:
        return None
    policy = labelled("networking.k8s.io/v1", "NetworkPolicy", object_name(f"{name}-published"))
    policy["spec"] = {
        "podSelector": {"matchLabels": selector},
        "policyTypes": ["Ingress"],
        "ingress": [{"ports": ports}],
    }
    return policy


def _internal(project: Document, used: Iterable[str]) -> set[str]:
    declared = project.get("networks") or {}
    return {network for network in used if (declared.get(network) or {}).get("internal")}


__getattr__ = renamed_names(__name__, open_door="published_ports_policy", by_name="headless_services")
