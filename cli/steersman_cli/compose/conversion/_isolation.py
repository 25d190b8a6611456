"""Converts a project's networks to NetworkPolicies.

A project is also isolated from other Compose projects, as with Docker. If all its services are on the same networks,
pods that Compose did not create can still connect, as Docker's host can. That includes Ingresses.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.conversion._claims import PROJECT, object_name
from steersman_common.network.networkpolicies import INTERNAL_NETWORK
from steersman_common.wellknown import NAMESPACE_NAME_LABEL

# Builds an object with the project's namespace and labels from an API version, a kind and a name.
Labelled = Callable[[str, str, str], Document]

NETWORK: Final = "compose.steersman.io/network-"  # label of a pod: which networks it is on
_SHARED_NETWORK: Final = "compose.steersman.io/shared-"  # like NETWORK, with the real name of a cross-project network
_NO_NETWORK: Final = "compose.steersman.io/no-network"  # label of a pod without a network of its own
_OTHER_PODS: Final = {
    "namespaceSelector": {},
    "podSelector": {"matchExpressions": [{"key": PROJECT, "operator": "DoesNotExist"}]},
}
# Who may connect to a published port in a lab: its switch, which relays this machine's connections, but no container.
LAB_CLIENTS: Final = (
    {"ipBlock": {"cidr": "172.29.0.0/24"}},
    {"ipBlock": {"cidr": "fd00:172:29::/64"}},
    _OTHER_PODS,
)
# Steersman's DNS server runs on the node, which policies never block. Other distributions run theirs in pods.
_CLUSTER_DNS: Final = {
    "to": [{"namespaceSelector": {"matchLabels": {NAMESPACE_NAME_LABEL: "kube-system"}}}],
    "ports": [{"port": 53, "protocol": "UDP"}, {"port": 53, "protocol": "TCP"}],
}


def labels(service: Document) -> Document:
    """The pod labels that record a service's networks."""
    if service.get("network_mode") == "none":
        return {_NO_NETWORK: "true"}
    return {_label(NETWORK, network): "true" for network in service.get("networks") or {}}


def shared_labels(project: Document, networks: Iterable[str]) -> Document:
    """The pod labels for those networks that other projects can join."""
    return {_label(_SHARED_NETWORK, name): "true" for name in shared_networks(project, networks).values()}


def shared_networks(project: Document, networks: Iterable[str]) -> dict[str, str]:
    """The real names of the networks that are external or have a `name`."""
    declared = {key: (project.get("networks") or {}).get(key) or {} for key in networks}
    return {
        key: network["name"]
        for key, network in declared.items()
        if "name" in network and (network.get("external") or network["name"] != f"{project.get('name')}_{key}")
    }


def internal_networks(project: Document, networks: Iterable[str]) -> set[str]:
    declared = project.get("networks") or {}
    return {network for network in networks if (declared.get(network) or {}).get("internal")}


def _label(prefix: str, network: str) -> str:
    return prefix + object_name(network)[:55].rstrip("-")


def with_bridge_network(service: Document) -> Document:
    """Put a service with `network_mode: bridge` on a network that the project's other services are not on."""
    is_on_bridge = service.get("network_mode") in ("bridge", "default")
    return service | {"networks": {"docker-bridge": None}} if is_on_bridge else service


def policies(project: Document, labelled: Labelled) -> list[Document]:
    """The NetworkPolicies that isolate networks from each other."""
    own = {PROJECT: project.get("name", "")}

    def policy(name: str, selector: Document, **rules: list[Document]) -> Document:
        # Several projects can share a namespace.
        name = f"{object_name(name)[:55]}-{_binds.digest(f'{own[PROJECT]}/{name}')}"
        spec = {"podSelector": selector, "policyTypes": [direction.title() for direction in rules], **rules}
        return labelled("networking.k8s.io/v1", "NetworkPolicy", object_name(name)) | {"spec": spec}

    services = (project.get("services") or {}).values()
    documents = []
    if any(service.get("network_mode") == "none" for service in services):
        documents.append(policy("no-network", {"matchLabels": {_NO_NETWORK: "true"} | own}, ingress=[], egress=[]))
    memberships = {frozenset(service["networks"]) for service in services if service.get("networks")}
    used = {network for networks in memberships for network in networks}
    internal = internal_networks(project, used)
    is_flat = len(memberships) < 2 and not internal
    # A service that is also on an ordinary network has a route to the outside.
    only_internal = [{"key": _label(NETWORK, name), "operator": "DoesNotExist"} for name in sorted(used - internal)]
    for network in sorted(used):
        members = {"matchLabels": {_label(NETWORK, network): "true"} | own}
        peers: list[Document] = [{"podSelector": members}]
        if shared := shared_labels(project, [network]):
            peers.append({"namespaceSelector": {}, "podSelector": {"matchLabels": shared}})
        clients = [*peers, _OTHER_PODS] if is_flat else peers
        documents.append(policy(f"network-{network}", members, ingress=[{"from": clients}]))
        if network in internal:
            confined = members | ({"matchExpressions": only_internal} if only_internal else {})
            documents.append(policy(f"internal-{network}", confined, egress=[{"to": peers}, _CLUSTER_DNS]))
            documents[-1]["metadata"]["annotations"] = {INTERNAL_NETWORK: "true"}
    return documents
