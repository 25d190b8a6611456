"""Presents MetalLB's annotations and the switch servicelb to both load balancers as ordinary fields of a Service."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from steersman.types import KubeObject, Namespace, Service
from steersman_common.components import services, switches
from steersman_common.foreign import values
from steersman_control.controllers.framework.controller import ControllerContext
from steersman_control.views.kinds import ValidatingWebhookConfiguration

CLASS: Final = "metallb.io/metallb"  # never stored: any class but ours makes the built-in load balancers skip a Service


class Requests:
    """Watches the switch servicelb, and whether MetalLB itself is installed."""

    def __init__(self, context: ControllerContext) -> None:
        self._namespaces = context.cache(Namespace)
        self._webhooks = context.cache(ValidatingWebhookConfiguration)

    def subscribe(self, on_change: Callable[[int], None]) -> None:
        """Call `on_change` with the revision of each change of kube-system or of MetalLB's presence."""

        def changed(old: KubeObject | None, new: KubeObject | None) -> None:
            obj = new or old
            if obj is not None and obj.name in ("kube-system", values.METALLB_WEBHOOK):
                on_change((self._namespaces if isinstance(obj, Namespace) else self._webhooks).change_revision)

        self._namespaces.subscribe(changed)
        self._webhooks.subscribe(changed)

    @property
    def switch(self) -> switches.Switch:
        system = self._namespaces.get("", "kube-system")
        return switches.read(switches.BALANCER, system.metadata.annotations if system is not None else {})

    def has_allocated(self, service: Service) -> bool:
        """Whether the real MetalLB has given a Service its address, or has adopted the address that it had."""
        return is_marked(service) and self._webhooks.get("", values.METALLB_WEBHOOK) is not None

    def has_given_up(self, service: Service) -> bool:
        """Whether the nodes must not announce a Service's address, even if that is in the pool."""
        return self.has_allocated(service) or services.is_switched_off(service, self.switch)

    def resolve(self, service: Service) -> Service:
        """Copy `loadBalancerIPs` to spec.loadBalancerIP, or leave the Service to the owner's load balancer."""
        annotations, spec = service.metadata.annotations, service.spec
        if services.is_switched_off(service, self.switch):
            return left_to_others(service)
        if not any(key.startswith(values.METALLB_PREFIXES) for key in annotations):
            return service
        if self._webhooks.get("", values.METALLB_WEBHOOK) is not None:
            spec = replace(spec, load_balancer_class=spec.load_balancer_class or CLASS)
        requested = next(iter(values.requested_addresses(annotations)), "")
        return replace(service, spec=replace(spec, load_balancer_ip=spec.load_balancer_ip or requested))


def left_to_others(service: Service) -> Service:
    return replace(service, spec=replace(service.spec, load_balancer_class=CLASS))


def describe_request(service: Service) -> str:
    """Name a Service's requested address, with the field or annotation that it comes from."""
    annotations, address = service.metadata.annotations, service.spec.load_balancer_ip
    if address in values.requested_addresses(annotations):
        return f"{values.metallb_key(annotations, 'loadBalancerIPs')} {address[:100]}"
    return f"spec.loadBalancerIP {address}"


def is_marked(service: Service) -> bool:
    """Whether a Service has the annotation that MetalLB sets when it allocates an address."""
    return bool(values.metallb_key(service.metadata.annotations, "ip-allocated-from-pool"))
