"""An Ingress with the ports of its status, which the SDK's view leaves out."""

from __future__ import annotations

from msgspec import field

from steersman.types import ingress
from steersman.types.meta import View


class PortStatus(View, frozen=True):
    """A port at one of an Ingress's addresses."""

    port: int = 0
    error: str = ""


class LoadBalancerIngress(ingress.LoadBalancerIngress, frozen=True):
    ports: tuple[PortStatus, ...] = ()


class LoadBalancerStatus(ingress.LoadBalancerStatus, frozen=True):
    ingress: tuple[LoadBalancerIngress, ...] = ()


class IngressStatus(ingress.IngressStatus, frozen=True):
    load_balancer: LoadBalancerStatus = field(default_factory=LoadBalancerStatus)


class IngressWithPorts(ingress.Ingress, frozen=True):
    """An Ingress whose addresses list their ports."""

    status: IngressStatus = field(default_factory=IngressStatus)
