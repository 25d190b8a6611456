"""Finds what the previous release's defaults have exposed at public addresses, unless the owner has accepted it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.types import KubeObject, Service
from steersman_common.annotations import allows_clear_text
from steersman_common.network import nat, podencryption
from steersman_common.network.ipfamilies import canonical, families_of, family_of, is_private
from steersman_installer import encryption
from steersman_installer.upgradecheck.state import Affected, Cluster, label

GRAFANA: Final = ("steersman-monitoring", "grafana")
CLOSE_GRAFANA: Final = """steer patch service grafana -n steersman-monitoring -p '{"spec":{"type":"ClusterIP"}}'"""


def clear_text_pod_traffic(cluster: Cluster) -> Iterator[Affected]:
    nodes = cluster.nodes
    if any(node.condition(podencryption.CONDITION) for node in nodes) or _has_chosen(cluster):
        return
    addresses = [nat.Addresses.of(node) for node in nodes]
    if nat.clear_text(addresses):
        for node in nat.public(addresses):
            yield Affected(f"node/{node.name}, at {node.internal}", breaks=True)


def _has_chosen(cluster: Cluster) -> bool:
    """Whether the cluster has the owner's choice, or the inventory that is about to be applied."""
    for facts in cluster.hosts.values():
        if (flags := facts.flags("control")) and flags.names & {encryption.ON, encryption.OFF}:
            return True
    namespaces = cluster.views("namespaces", KubeObject)
    return any(allows_clear_text(namespace) for namespace in namespaces if namespace.name == "kube-system")


def public_grafana(cluster: Cluster) -> Iterator[Affected]:
    for service in cluster.views("services", Service):
        if (service.namespace, service.name) != GRAFANA or service.spec.type == "ClusterIP":
            continue
        addresses = {ingress.ip for ingress in service.status.load_balancer.ingress}
        for node in cluster.nodes:  # a node port answers at every address of a host
            addresses.update(entry.address for entry in node.status.addresses)
            if facts := cluster.hosts.get(node.name):
                addresses.update(facts.values("address"))
        served = (address for address in addresses if canonical(address) and family_of(address) in families_of(service))
        public = sorted(address for address in served if not is_private(address))
        if public and not allows_clear_text(service):
            yield Affected(f"{label('Service', service)}, at {', '.join(public)}", breaks=True)
