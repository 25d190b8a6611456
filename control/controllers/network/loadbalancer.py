"""Addresses for Services of type LoadBalancer, from the pool that the administrator names.

All such Services are looked at together, so that two never get what only one can have. A Service keeps its address for as long as
it wants one and the pool contains it. It gets the address that it asks for (`spec.loadBalancerIP`), else a
free one, else one that others have on other ports. Which node announces an address on the network is decided elsewhere
(`announcer`).

An address outside the pool is not announced. If this controller assigned it, as `metadata.managedFields` records, it is
replaced. Addresses that another controller or a user wrote are never changed.

Services with a `loadBalancerClass` other than ours are left to others, and so are all while there is no pool
(`nodebalancer` may serve those).
Source: Kubernetes' service controller, whose place this takes; the rules of sharing are MetalLB's.
"""

from __future__ import annotations

import datetime as dt
import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Any, Final

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from control.controllers.network.addresspool import AddressPool
from steersman import Cache
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Failure, Patch, Plan, RecordEvent, Result
from steersman.errors import ApiError
from steersman.types import Namespace, Service
from steersman_common import nodebalancer
from steersman_common.annotations import ANNOUNCED_BY

NAME: Final = "service-lb-controller"
CLASS: Final = "steersman.io/load-balancer"  # spec.loadBalancerClass of Services that want ours and no other
ALL: Final = "all Services"  # the one key


class NoAddressError(Exception):
    """A Service cannot have an address; the message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class View:
    """All Services that need or have a load balancer address.

    Attributes:
    services: those of type LoadBalancer, and those that were and still say so in their status.
    changed: keys of the Services that changed since the last look: only these get events about their problems.
    outdated: keys of the Services whose address this controller assigned, and that the pool no longer contains.
    on_nodes: without a pool, Services are served at the nodes' addresses.
    """

    services: tuple[Service, ...]
    pool: AddressPool
    changed: frozenset[str] = frozenset()
    outdated: frozenset[str] = frozenset()
    on_nodes: bool = False


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - every decision has this form
    """Give addresses to those that have none, the oldest first, and take them from those that are no longer load balancers."""
    plan = Plan()
    balanced = [service for service in view.services if service.spec.type == "LoadBalancer"]
    for service in view.services:
        if service.spec.type != "LoadBalancer":
            plan.add(_status(service, ""), f"{service.key} is no longer of type LoadBalancer")
            if ANNOUNCED_BY in service.metadata.annotations:
                plan.add(_release(service))
    ours = [service for service in balanced if is_ours(service)]
    if not view.pool:
        _warn_no_pool(ours, view, plan)
        return plan.result()
    held = _Allocations()
    for service in balanced:
        for address in addresses(service):
            held.add(address, service)
    for service in sorted(ours, key=lambda one: (one.metadata.creation_timestamp, one.key)):
        wanted, present = service.spec.load_balancer_ip, addresses(service)
        outdated = service.key in view.outdated
        if service.deleting or (present and wanted in ("", *present) and not outdated):
            continue
        try:
            address = _choose(service, view.pool, held)
        except NoAddressError as error:
            if outdated:
                plan.add(_replacement(service, "", view.pool), f"withdraw {present[0]} from {service.key}")
            if outdated or service.key in view.changed:
                text = f'Failed to allocate IP for "{service.key}": {error}'
                plan.add(RecordEvent(reference(service), WARNING, "AllocationFailed", text))
            continue
        held.add(address, service)
        patch = _replacement(service, address, view.pool) if outdated else _status(service, address)
        plan.add(patch, f"assign {address} to {service.key}")
    return plan.result()


def is_ours(service: Service) -> bool:
    """Whether this controller gives the Service its address."""
    return service.spec.load_balancer_class in (None, CLASS) and not any(
        ingress.hostname for ingress in service.status.load_balancer.ingress
    )


def is_on_nodes(namespaces: Cache[Namespace]) -> bool:
    """Whether the cluster's administrator allows Services to be served at the nodes' own addresses."""
    system = namespaces.get("", "kube-system")
    return system is not None and system.metadata.annotations.get(nodebalancer.ENABLED) == "true"


def addresses(service: Service) -> tuple[str, ...]:
    """Where a Service's load balancer answers."""
    return tuple(ingress.ip for ingress in service.status.load_balancer.ingress if ingress.ip)


def mode_of(address: str) -> str:
    """ "VIP": nodes serve what is sent to the address. One of 127/8 belongs to the machine of a lab, which passes it on."""
    return "Proxy" if ipaddress.ip_address(address).is_loopback else "VIP"


def _warn_no_pool(services: Iterable[Service], view: View, plan: Plan) -> None:
    for service in services:
        if service.key not in view.changed or service.deleting:
            continue
        if service.key in view.outdated:  # it is kept, because the flag may be missing on this member only
            text = (
                f"{addresses(service)[0]} is not announced, because the leader has no load balancer addresses: start "
                "every member with --load-balancer-addresses"
            )
            plan.add(RecordEvent(reference(service), WARNING, "NoLoadBalancerAddresses", text))
        elif not addresses(service) and not view.on_nodes:
            text = (
                "No load balancer addresses are configured: start steer-control with --load-balancer-addresses, "
                "install another load balancer, or use the nodes' own addresses with `steer annotate namespace "
                f"kube-system {nodebalancer.ENABLED}=true --overwrite`"
            )
            plan.add(RecordEvent(reference(service), NORMAL, "NoLoadBalancerAddresses", text))


# --- choosing ---------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class _Allocations:
    """Which Services have which address."""

    by_address: dict[str, dict[str, Service]] = field(default_factory=dict)

    def add(self, address: str, service: Service) -> None:
        self.by_address.setdefault(address, {})[service.key] = service

    def conflict(self, address: str, service: Service) -> str:
        """Why a Service cannot have an address beside those that have it; "" when it can."""
        for key, other in self.by_address.get(address, {}).items():
            if key == service.key:
                continue
            for port in sorted(_ports(other) & _ports(service)):
                return f"{key} already uses port {port[1]}/{port[0]} on {address}"
            if not _can_share(other, service):
                return (
                    f"{key} already uses {address}: with externalTrafficPolicy Local, Services can share an address "
                    "only if they select the same pods"
                )
        return ""


def _choose(service: Service, pool: AddressPool, held: _Allocations) -> str:
    """Raises NoAddressError."""
    wanted = service.spec.load_balancer_ip
    if wanted:
        if wanted not in pool:
            raise NoAddressError(f"spec.loadBalancerIP {wanted} is not in --load-balancer-addresses {pool.text}")
        if why := held.conflict(wanted, service):
            raise NoAddressError(why)
        return wanted
    for address in pool:
        if address not in held.by_address:
            return address
    for address in pool:
        if not held.conflict(address, service):
            return address
    raise NoAddressError(f"every address in --load-balancer-addresses {pool.text} is already in use on these ports")


def _ports(service: Service) -> set[tuple[str, int]]:
    return {(port.protocol, port.port) for port in service.spec.ports}


def _can_share(one: Service, other: Service) -> bool:
    """Whether one node can serve both: with Local it must have pods of both."""
    return "Local" not in (one.spec.external_traffic_policy, other.spec.external_traffic_policy) or (
        one.namespace == other.namespace and one.spec.selector == other.spec.selector
    )


# --- writing ----------------------------------------------------------------------------------------------------------


def _status(service: Service, address: str) -> Patch:
    balancer: dict[str, Any] = {"ingress": [{"ip": address, "ipMode": mode_of(address)}] if address else None}
    event = RecordEvent(reference(service), NORMAL, "IPAllocated", f'Assigned IP ["{address}"]') if address else None
    return Patch(
        Service,
        service.name,
        {"status": {"loadBalancer": balancer}},
        service.namespace,
        subresource="status",
        uid=service.uid,
        revision=service.metadata.resource_version if address else "",  # it may want no address by now
        done=event,
    )


def _replacement(service: Service, address: str, pool: AddressPool) -> Patch:
    """Replace an address that is outside the pool. With `address` "", the Service is left without one."""
    outcome = f"replaced by {address}. Update clients and DNS records" if address else "withdrawn"
    text = f"{addresses(service)[0]} is not in --load-balancer-addresses {pool.text}, so it was {outcome}"
    event = RecordEvent(reference(service), WARNING, "AddressOutsidePool", text)
    return replace(_status(service, address), revision=service.metadata.resource_version, done=event)


def _release(service: Service) -> Patch:
    patch = {"metadata": {"annotations": {ANNOUNCED_BY: None}}}
    return Patch(Service, service.name, patch, service.namespace, uid=service.uid)


@dataclass(frozen=True, slots=True)
class Options:
    """What `--load-balancer-addresses` says."""

    pool: AddressPool


class LoadBalancerController(Controller[str, View]):
    """Looks at all Services that want an address when one of them changes."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._services = context.cache(Service, balanced=balanced)
        self._namespaces = context.cache(Namespace)
        self._client = context.client
        self._pool = options.pool
        self._changed: set[str] = set()

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: Service | None, new: Service | None) -> None:
            if not any(one is not None and balanced(one) for one in (old, new)):
                return
            if new is not None and (old is None or old.spec != new.spec):
                self._changed.add(new.key)
            enqueue(ALL, self._services.change_revision)

        self._services.subscribe(changed)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        services = tuple(self._services.by_index("balanced", key))
        changed = frozenset(self._changed)
        outdated = frozenset([service.key for service in services if await self._is_outdated(service)])
        self._changed -= changed
        return View(services, self._pool, changed, outdated, is_on_nodes(self._namespaces))

    async def _is_outdated(self, service: Service) -> bool:
        if not is_ours(service) or all(address in self._pool for address in addresses(service)):
            return False
        if nodebalancer.condition_of(service) is not None:
            return False
        try:
            document = await self._client.get("services", service.name, service.namespace)  # views lack managedFields
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            return False
        return any(
            entry.get("manager") == NAME
            and "f:ingress" in entry.get("fieldsV1", {}).get("f:status", {}).get("f:loadBalancer", {})
            for entry in document["metadata"].get("managedFields", ())
        )


def balanced(service: Service) -> tuple[str, ...]:
    """The index "balanced": Services that want an address from outside, or have one."""
    return (ALL,) if service.spec.type == "LoadBalancer" or service.status.load_balancer.ingress else ()
