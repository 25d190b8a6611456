"""Parses the supported settings of k3s's components, so that warnings and controllers read them in the same way."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from steersman_common.volumes.local import WATCHED, shared_class

TRAEFIK_CLASS: Final = "traefik"
TRAEFIK_CONTROLLER: Final = "traefik.io/ingress-controller"
TRAEFIK_PREFIX: Final = "traefik.ingress.kubernetes.io/"
HTTP_ENTRY_POINTS: Final = frozenset(("web", "http"))
HTTPS_ENTRY_POINTS: Final = frozenset(("websecure", "https"))
METALLB_PREFIXES: Final = ("metallb.io/", "metallb.universe.tf/")  # in MetalLB's order of precedence
METALLB_WEBHOOK: Final = "metallb-webhook-configuration"  # the same name in MetalLB's manifests and in its chart
LOCAL_PATH_CLASS: Final = "local-path"
ENABLE_LB: Final = "svccontroller.k3s.cattle.io/enablelb"  # a Node's label
LB_POOL: Final = "svccontroller.k3s.cattle.io/lbpool"  # a label of Nodes and Services
# Annotations of a Service that ask some load balancer for a pool, an address or an internal network.
OTHER_ADDRESS: Final = re.compile(
    r"metallb\.(io|universe\.tf)/address-pool=.+"
    r"|(kube-vip\.io/loadbalancerIPs|lbipam\.cilium\.io/ips|io\.cilium/lb-ipam-ips)=.+"
    r"|service\.(beta\.)?kubernetes\.io/(\w+-load-balancer-internal|openstack-internal-load-balancer)=(?!false$).+"
    r"|(service\.beta\.kubernetes\.io/aws-load-balancer-scheme|(networking\.gke\.io|cloud\.google\.com)/load-balancer-type)"
    r"=[Ii]nternal|load-balancer\.hetzner\.cloud/disable-public-network=true"
)


class EntryPoints(NamedTuple):
    """Whether an Ingress is served on port 80 and on port 443, and its entry points that are neither."""

    http: bool
    https: bool
    unknown: tuple[str, ...]


def traefik_options(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return Traefik's annotations by their short names, in lower case because Traefik ignores case."""
    return {
        key.removeprefix(TRAEFIK_PREFIX).lower(): value.strip()
        for key, value in annotations.items()
        if key.startswith(TRAEFIK_PREFIX)
    }


def entry_points(annotations: Mapping[str, str]) -> EntryPoints:
    """Read an Ingress's entry points. A router with any TLS setting does not serve plain HTTP."""
    options = traefik_options(annotations)
    known = HTTP_ENTRY_POINTS | HTTPS_ENTRY_POINTS
    names = frozenset(options.get("router.entrypoints", "").replace(",", " ").split()) or known
    tls = options.get("router.tls", "false").lower() != "false" or any(key.startswith("router.tls.") for key in options)
    return EntryPoints(
        bool(names & HTTP_ENTRY_POINTS) and not tls, bool(names & HTTPS_ENTRY_POINTS), tuple(sorted(names - known))
    )


def metallb_key(annotations: Mapping[str, str], name: str) -> str:
    """Return the full key under which a Service sets one of MetalLB's annotations, or ""."""
    return next((prefix + name for prefix in METALLB_PREFIXES if prefix + name in annotations), "")


def requested_addresses(annotations: Mapping[str, str]) -> list[str]:
    """Return the items of `loadBalancerIPs`, with IPv6 addresses last. They are not validated."""
    items = annotations.get(metallb_key(annotations, "loadBalancerIPs"), "").replace(",", " ").split()
    return sorted(items, key=lambda address: ":" in address)


def other_address_key(annotations: Mapping[str, str]) -> str | None:
    """Return an annotation by which a Service asks for another address than the nodes' own, which may be public."""
    return next((key for key, value in annotations.items() if OTHER_ADDRESS.fullmatch(f"{key}={value}")), None)


def disabled_nodes(labels_by_node: Mapping[str, Mapping[str, str]]) -> set[str]:
    """Return the nodes that ServiceLB leaves out. Once any node has the label, only those with "true" are used."""
    if not any(ENABLE_LB in labels for labels in labels_by_node.values()):
        return set()
    return {name for name, labels in labels_by_node.items() if labels.get(ENABLE_LB) != "true"}


def sharing_key(annotations: Mapping[str, str]) -> str:
    return annotations.get(metallb_key(annotations, "allow-shared-ip"), "")


def local_path_class() -> dict[str, Any]:
    """Return k3s's StorageClass. Sizes are not enforced, because data from k3s often exceeds the size of its claim."""
    return shared_class() | {"metadata": {"name": LOCAL_PATH_CLASS}, "parameters": {"size": WATCHED}}


def is_tls_port(number: int, name: str) -> bool:
    """Whether Traefik connects to a Service's port with TLS, if no annotation says otherwise."""
    return number == 443 or name.startswith("https")
