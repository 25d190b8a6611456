"""Decides which LoadBalancer Services the built-in load balancers may serve.

With MetalLB, the built-in load balancer also gives up the Services with a MetalLB annotation. kube-vip never gets
nodes' addresses, even after `--enable servicelb`. Services of the built-in class, or with `kube-vip.io/ignore: "true"`,
keep them.
"""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman.types import Service
from steersman_common.components.evidence import KUBE_VIP
from steersman_common.components.switches import Switch
from steersman_common.network import nodebalancer

CLASS: Final = "steersman.io/load-balancer"  # the spec.loadBalancerClass of both built-in load balancers
POOL_CONTROLLER: Final = "service-lb-controller"
KUBE_VIP_IGNORE: Final = "kube-vip.io/ignore"


def is_switched_off(service: Service, switch: Switch) -> bool:
    """Whether the switch leaves a Service to the owner's load balancer."""
    return not service.spec.load_balancer_class and not switch.allows(service.uid)


def is_claimed_by_kube_vip(service: Service, switch: Switch) -> bool:
    """Whether kube-vip would claim the addresses in a Service's status, and later remove them from its own host."""
    is_ignored = service.spec.load_balancer_class or service.metadata.annotations.get(KUBE_VIP_IGNORE) == "true"
    return switch.installed == KUBE_VIP and not is_ignored


def is_withheld(service: Service, switch: Switch, *, on_nodes: bool) -> bool:
    """Whether the pool, or else the load balancer that uses the nodes' addresses, must not serve a Service."""
    return is_switched_off(service, switch) or (on_nodes and is_claimed_by_kube_vip(service, switch))


def is_on_nodes(service: Service) -> bool:
    """Whether the load balancer that uses the nodes' addresses is responsible for a Service."""
    condition = nodebalancer.condition_of(service)
    is_responsible = condition is not None and condition.reason != nodebalancer.OTHER_CONTROLLER
    return is_responsible and service.key != nodebalancer.PROXY_SERVICE


def is_served(document: Document) -> bool:
    """Whether a built-in load balancer serves a Service now."""
    return is_on_nodes(Service.from_dict(document)) or POOL_CONTROLLER in address_writers(document)


def address_writers(document: Document) -> set[str]:
    """Return the field managers of the addresses in the status of a Service or an Ingress."""
    return {
        entry.get("manager", "")
        for entry in document["metadata"].get("managedFields", ())
        if "f:ingress" in entry.get("fieldsV1", {}).get("f:status", {}).get("f:loadBalancer", {})
    }
