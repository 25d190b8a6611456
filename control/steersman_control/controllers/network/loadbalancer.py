"""Assigns addresses from the administrator's pool to Services of type LoadBalancer.

All these Services are reconciled together, so that assignments never conflict. A Service gets the address in its
`spec.loadBalancerIP`, or else the address of a Service with the same MetalLB sharing key, or else a free address, or
else an address that other Services use on different ports. It keeps the address for as long as it needs it and the pool
contains it. `announcer` chooses the node that announces each address.

A dual-stack Service gets an address of each family that the pool has.

An address outside the pool is not announced. If `metadata.managedFields` shows that this controller assigned it, it is
replaced. Addresses that another controller or a user wrote are never changed. A Service whose status was cleared gets
its address back, unless that keeps happening (`yielding`). Nodes stop announcing a Service that another controller has taken.

A Service that the switch `servicelb` leaves to an add-on loses the address that this controller assigned.
Services with another `loadBalancerClass` are ignored. Without a pool, no address is assigned, but `nodebalancer` may
serve the Services.

This replaces Kubernetes' service controller. The rules for sharing addresses are MetalLB's.

With externalTrafficPolicy Local, Services share an address only if they have the same selector.
"""

from __future__ import annotations

import datetime as dt
import ipaddress
import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from steersman import Cache
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Failure, Patch, Plan, RecordEvent, Result
from steersman.document import Document
from steersman.types import Namespace, Service
from steersman.types.core import LoadBalancerIngress
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.components.services import CLASS, POOL_CONTROLLER, address_writers, is_switched_off
from steersman_common.foreign.values import sharing_key
from steersman_common.network import nodebalancer
from steersman_common.network.ipfamilies import IPV4, IPV6, Family, canonical, families_of
from steersman_common.notfound import or_none
from steersman_common.settings import is_enabled
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.controllers.network import metallb
from steersman_control.controllers.network.addresspool import AddressPool
from steersman_control.controllers.network.allocations import Allocations
from steersman_control.controllers.network.yielding import (
    SERVED_BY_POOL,
    YIELDED,
    Conflicts,
    ServiceConflicts,
    yield_condition,
)
from steersman_control.views.expiredwarnings import on_warning_expired
from steersman_control.views.kinds import EventAge

NAME: Final = POOL_CONTROLLER
ALL: Final = "all Services"  # the only key in the work queue


class NoAddressError(Exception):
    """No address can be assigned to a Service. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class View:
    """All Services that need or have a load balancer address.

    Attributes:
        services: LoadBalancer Services, and other Services that still have an address in their status.
        changed: keys of the Services that changed since the last reconcile. Only these get events about problems.
        outdated: keys of the Services whose address this controller assigned, and that the pool no longer contains.
        on_nodes: whether Services are served at the nodes' addresses if there is no pool.
        external: the Services with `externalIPs`.
        taken: keys of the Services that a node still announces, although another controller has taken them.
        released: keys of the Services that have an address from this controller, although they are switched off.
    """

    services: tuple[Service, ...]
    pool: AddressPool
    changed: frozenset[str] = frozenset()
    outdated: frozenset[str] = frozenset()
    on_nodes: bool = False
    external: tuple[Service, ...] = ()
    conflicts: Conflicts = field(default_factory=Conflicts)
    taken: frozenset[str] = frozenset()
    released: frozenset[str] = frozenset()


def reconcile(view: View, now: dt.datetime) -> Result:
    """Assign addresses, requested ones first and then by age. Remove them from Services of other types."""
    plan = Plan()
    load_balancers = [service for service in view.services if service.spec.type == "LoadBalancer"]
    for service in view.services:
        if service.key in view.conflicts.yielded:
            _record_yield(service, view, plan, now)
        elif service.spec.type != "LoadBalancer":
            plan.add(_status_patch(service, ()), f"{service.key} is no longer of type LoadBalancer")
            if ANNOUNCED_BY in service.metadata.annotations:
                plan.add(_clear_announcer(service))
        elif service.key in view.released:
            patch = replace(_status_patch(service, ()), revision=service.metadata.resource_version)
            plan.add(patch, f"{service.key} is left to the owner's load balancer")
    managed = [
        service for service in load_balancers if is_managed(service) and service.key not in view.conflicts.yielded
    ]
    if view.pool:
        _assign_all(managed, load_balancers, view, plan)
    else:
        _warn_no_pool(managed, view, plan)
    patched = {intent.uid for intent in plan.intents if isinstance(intent, Patch)}
    for service in load_balancers:
        if service.key in view.taken and service.uid not in patched:
            _stop_announcing(service, view, plan)
    return plan.result()


def _assign_all(managed: list[Service], load_balancers: list[Service], view: View, plan: Plan) -> None:
    allocations = Allocations(load_balancers, view.external)
    managed.sort(
        key=lambda service: (not service.spec.load_balancer_ip, service.metadata.creation_timestamp, service.key)
    )
    managed.sort(key=lambda service: not _former_addresses(service, view))
    choices = [
        (service, *_assign(service, view, allocations, plan)) for service in managed if not _is_foreign(service, view)
    ]
    for service, chosen, problems in choices:
        entries = [_entry(address, service, allocations) for address in chosen]
        outdated, before = service.key in view.outdated, service.status.load_balancer.ingress
        if is_new := {entry.ip: entry.ports for entry in entries} != {entry.ip: entry.ports for entry in before}:
            patch = _replacement(service, entries, view.pool) if outdated else _status_patch(service, entries)
            plan.add(patch, f"assign {', '.join(chosen) or 'no address'} to {service.key}")
        if outdated or is_new or service.key in view.changed:
            for problem in problems:
                text = f'Failed to allocate IP for "{service.key}": {problem}'
                plan.add(RecordEvent(reference(service), WARNING, "AllocationFailed", text))


def _is_yield_recorded(service: Service, view: View) -> bool:
    return yield_condition(service, SERVED_BY_POOL) is not None or service.key in view.conflicts.reported


def _record_yield(service: Service, view: View, plan: Plan, now: dt.datetime) -> None:
    if _is_yield_recorded(service, view):
        return
    existing = service.status.conditions
    condition = conditions.build(existing, SERVED_BY_POOL, "False", nodebalancer.OTHER_CONTROLLER, YIELDED, now)
    patch = {"status": {"conditions": conditions.documents(conditions.put(existing, condition))}}
    event = RecordEvent(reference(service), WARNING, nodebalancer.OTHER_CONTROLLER, YIELDED)
    plan.add(Patch.of(service, patch, subresource="status", if_unchanged=True, done=event))


def _stop_announcing(service: Service, view: View, plan: Plan) -> None:
    event = None
    if not _is_yield_recorded(service, view):
        message = "another controller manages this Service's address, so the nodes no longer announce it"
        event = RecordEvent(reference(service), NORMAL, nodebalancer.OTHER_CONTROLLER, message)
    plan.add(replace(_clear_announcer(service), revision=service.metadata.resource_version, done=event))


def _former_addresses(service: Service, view: View) -> tuple[str, ...]:
    """Return the addresses that a Service had before somebody else changed its status."""
    before = view.conflicts.overwritten.get(service.key)
    return addresses(before) if before is not None else ()


def _regained(service: Service, view: View, pool: AddressPool, allocations: Allocations) -> str:
    """Return a former address that the Service can have again, or ""."""
    for address in _former_addresses(service, view):
        if address in pool and not allocations.conflict(address, service):
            return address
    return ""


def _is_foreign(service: Service, view: View) -> bool:
    """Whether somebody else assigned the Service's address."""
    assigned = addresses(service)
    is_outside = service.key not in view.outdated and any(address not in view.pool for address in assigned)
    return is_outside and _requested(service) in ("", *assigned)


def _assign(service: Service, view: View, allocations: Allocations, plan: Plan) -> tuple[list[str], list[str]]:
    """Return a Service's addresses, and why it lacks an address or a port. It leaves an address where it has no port."""
    requested, outdated = _requested(service), service.key in view.outdated
    assigned = [address for address in addresses(service) if allocations.granted(address, service)]
    problems = [conflict for address in addresses(service) if (conflict := allocations.port_conflict(address, service))]
    if service.deleting:
        return assigned, []
    # An edit can break the other rules for sharing. The address stays, so that Services can be edited one by one.
    if service.key in view.changed and not problems:
        for address in assigned:
            if conflict := allocations.conflict(address, service):
                plan.add(
                    RecordEvent(
                        reference(service), WARNING, "SharingConflict", f"traffic may be lost, because {conflict}"
                    )
                )
    families, chosen = _families(service, view.pool), []
    for family in families:
        pool = view.pool.of(family)
        request = requested if len(families) == 1 else family.first([requested])
        kept = [address for address in family.select(assigned) if address in pool or not outdated]
        if not kept or request not in ("", *kept):
            try:
                request = request or _regained(service, view, pool, allocations)
                shared = "" if request else _shared(service, pool, allocations, plan)
                kept = [shared or _choose(service, request, pool, allocations)]
                allocations.add(kept[0], service)
            except NoAddressError as error:
                problems.append(str(error) if pool else f"--load-balancer-addresses has no {family.name} range")
        chosen += kept
    return chosen, list(dict.fromkeys(problems))


def _requested(service: Service) -> str:
    return canonical(service.spec.load_balancer_ip) or service.spec.load_balancer_ip


def _families(service: Service, pool: AddressPool) -> Sequence[Family]:
    """Return the families of which a Service should have an address."""
    if not pool.of(IPV6) and mode_of(next(iter(pool))) == "Proxy":
        return (IPV4,)  # a lab's proxy connects to endpoints of any family
    families = families_of(service)
    if service.spec.ip_family_policy == "RequireDualStack":
        return families
    return [family for family in families if pool.of(family)] or families


def is_managed(service: Service) -> bool:
    """Whether this controller gives the Service its address."""
    has_hostname = any(ingress.hostname for ingress in service.status.load_balancer.ingress)
    return service.spec.load_balancer_class in (None, CLASS) and not has_hostname and not is_left_to_others(service)


def is_left_to_others(service: Service) -> bool:
    """Whether a Service names another project's class, or the pool has yielded it."""
    has_other_class = not (service.spec.load_balancer_class or CLASS).startswith("steersman.io/")
    return has_other_class or yield_condition(service, SERVED_BY_POOL) is not None


def is_on_nodes(namespaces: Cache[Namespace]) -> bool:
    """Whether the cluster's administrator allows Services to be served at the nodes' own addresses."""
    system = namespaces.get("", "kube-system")
    return is_enabled(system, nodebalancer.ENABLED)


def addresses(service: Service) -> tuple[str, ...]:
    """Return the load balancer IPs in a Service's status."""
    return tuple(ingress.ip for ingress in service.status.load_balancer.ingress if ingress.ip)


def mode_of(address: str) -> str:
    """Return an address's ipMode. A lab's host proxies loopback addresses, and nodes serve all others as a VIP."""
    return "Proxy" if ipaddress.ip_address(address).is_loopback else "VIP"


def _warn_no_pool(services: Iterable[Service], view: View, plan: Plan) -> None:
    for service in services:
        if service.key not in view.changed or service.deleting:
            continue
        if service.key in view.outdated:  # keep the address: the flag may be missing on this member only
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


def _shared(service: Service, pool: AddressPool, allocations: Allocations, plan: Plan) -> str:
    """Return the address of a Service with the same sharing key, or "". A conflict is reported as an event."""
    key, conflict = sharing_key(service.metadata.annotations), ""
    if key:
        for address, users in allocations.by_address.items():
            if address in pool and any(sharing_key(user.metadata.annotations) == key for user in users.values()):
                conflict = allocations.conflict(address, service)
                if not conflict:
                    return address
    if conflict:
        plan.add(
            RecordEvent(reference(service), WARNING, "AddressNotShared", f"allow-shared-ip has no effect: {conflict}")
        )
    return ""


def _choose(service: Service, requested: str, pool: AddressPool, allocations: Allocations) -> str:
    """Return the requested address, a free one or a shared one. Raise NoAddressError if there is none."""
    if requested:
        if requested not in pool:
            raise NoAddressError(f"{metallb.describe_request(service)} is not in --load-balancer-addresses {pool.text}")
        if conflict := allocations.conflict(requested, service):
            raise NoAddressError(conflict)
        return requested
    for address in pool:
        if address not in allocations.by_address and not allocations.conflict(address, service):
            return address
    for address in pool:
        if not allocations.conflict(address, service):
            return address
    raise NoAddressError(f"every address in --load-balancer-addresses {pool.text} is already in use on these ports")


# --- writing ----------------------------------------------------------------------------------------------------------


def _entry(address: str, service: Service, allocations: Allocations) -> LoadBalancerIngress:
    ports = allocations.granted(address, service) if len(allocations.by_address[address]) > 1 else ()
    return LoadBalancerIngress(ip=address, ip_mode=mode_of(address), ports=ports)


def _status_patch(service: Service, entries: Sequence[LoadBalancerIngress]) -> Patch:
    balancer: dict[str, Any] = {"ingress": [entry.to_dict() | {"ipMode": entry.ip_mode} for entry in entries] or None}
    chosen, event = [entry.ip for entry in entries], None
    if chosen and set(chosen) != set(addresses(service)):
        event = RecordEvent(reference(service), NORMAL, "IPAllocated", f"Assigned IP {json.dumps(chosen)}")
    return Patch(
        Service,
        service.name,
        {"status": {"loadBalancer": balancer}},
        service.namespace,
        subresource="status",
        uid=service.uid,
        revision=service.metadata.resource_version if chosen else "",  # the Service's type may have changed
        done=event,
    )


def _replacement(service: Service, entries: Sequence[LoadBalancerIngress], pool: AddressPool) -> Patch:
    """Replace an address that is outside the pool. If `entries` is empty, the Service is left without one."""
    chosen = [entry.ip for entry in entries]
    outcome = f"replaced by {', '.join(chosen)}. Update clients and DNS records" if chosen else "withdrawn"
    outside = ", ".join(address for address in addresses(service) if address not in pool)
    text = f"{outside} is not in --load-balancer-addresses {pool.text}, so it was {outcome}"
    event = RecordEvent(reference(service), WARNING, "AddressOutsidePool", text)
    return replace(_status_patch(service, entries), revision=service.metadata.resource_version, done=event)


def _clear_announcer(service: Service) -> Patch:
    patch = {"metadata": {"annotations": {ANNOUNCED_BY: None}}}
    return Patch.of(service, patch)


@dataclass(frozen=True, slots=True)
class Options:
    """The pool from `--load-balancer-addresses`."""

    pool: AddressPool


class LoadBalancerController(Controller[str, View]):
    """Reconciles all LoadBalancer Services when any of them changes."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._services = context.cache(Service, balanced=balanced, external=_external)
        self._namespaces = context.cache(Namespace)
        self._events = context.cache(EventAge)
        self._metallb = metallb.Requests(context)
        self._client = context.client
        self._pool = options.pool
        self._changed: set[str] = set()
        self._conflicts = ServiceConflicts(self._services, SERVED_BY_POOL, context.clock)

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: Service | None, new: Service | None) -> None:
            if not any(service is not None and (balanced(service) or _external(service)) for service in (old, new)):
                return
            if (
                new is not None
                and balanced(new)
                and (old is None or self._metallb.resolve(old).spec != self._metallb.resolve(new).spec)
            ):
                self._changed.add(new.key)
            enqueue(ALL, self._services.change_revision)

        def warn_again(uid: str) -> None:
            self._changed.update(
                service.key for service in self._services.by_index("balanced", ALL) if service.uid == uid
            )
            enqueue(ALL, 0)

        self._services.subscribe(changed)
        on_warning_expired(self._events, NAME, warn_again)
        self._metallb.subscribe(lambda cause: enqueue(ALL, cause))

    def note_result(self, result: Result) -> None:
        self._conflicts.note_writes(result)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        stored = tuple(self._services.by_index("balanced", key))
        services = tuple(map(self._metallb.resolve, stored))
        conflicts = self._conflicts.observe(stored)
        changed = frozenset(self._changed)
        outdated = frozenset([service.key for service in services if await self._is_outdated(service)])
        taken = frozenset([service.key for service in stored if await self._is_taken(service)])
        released = frozenset([service.key for service in stored if await self._is_released(service)])
        self._changed -= changed
        external = tuple(self._services.by_index("external", key))
        return View(
            services,
            self._pool,
            changed,
            outdated,
            is_on_nodes(self._namespaces),
            external,
            conflicts,
            taken,
            released,
        )

    async def _is_released(self, service: Service) -> bool:
        if not addresses(service) or not is_switched_off(service, self._metallb.switch):
            return False
        if self._metallb.has_allocated(service):
            return False
        document = await or_none(self._client.get("services", service.name, service.namespace))
        return document is not None and has_assigned(document)

    async def _is_taken(self, service: Service) -> bool:
        """Whether a node announces a Service that belongs to another controller. `announcer` ignores such Services."""
        if ANNOUNCED_BY not in service.metadata.annotations:
            return False
        if is_left_to_others(service) or self._metallb.has_given_up(service):
            return True
        assigned = addresses(service)
        is_outside = assigned and not any(address in self._pool for address in assigned)
        if not is_outside or service.spec.load_balancer_class not in (None, CLASS):
            return False
        # The address may be from a former leader's pool, so wait for evidence that somebody else wrote it.
        document = await or_none(self._client.get("services", service.name, service.namespace))
        return document is not None and bool(address_writers(document) - {NAME})

    async def _is_outdated(self, service: Service) -> bool:
        """Whether the Service has an address that this controller assigned and the pool no longer contains."""
        if not is_managed(service) or all(address in self._pool for address in addresses(service)):
            return False
        if nodebalancer.condition_of(service) is not None:
            return False
        # views lack managedFields
        document = await or_none(self._client.get("services", service.name, service.namespace))
        return document is not None and has_assigned(document)


def has_assigned(document: Document) -> bool:
    """Whether this controller wrote the addresses in a Service's status."""
    return NAME in address_writers(document)


def _external(service: Service) -> tuple[str, ...]:
    return (ALL,) if service.spec.external_ips else ()


def balanced(service: Service) -> tuple[str, ...]:
    """Index the Services that need or still have a load balancer address."""
    return (ALL,) if service.spec.type == "LoadBalancer" or service.status.load_balancer.ingress else ()
