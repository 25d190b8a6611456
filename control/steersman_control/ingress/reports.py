"""Collects the warning events for Ingresses and Gateway API objects. Both sides of a conflict get one. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from steersman.types import KubeObject
from steersman.types.ingress import Ingress
from steersman_common.network.ingressevents import HOST_CONFLICT
from steersman_control.ingress import holding
from steersman_control.ingress.assembly import granted, ports_taken_from_ingresses
from steersman_control.ingress.claims import ROUTE, Claim
from steersman_control.ingress.gateway.definitions import VERSION
from steersman_control.ingress.gateway.gatewaystatus import ROUTES_SHARED
from steersman_control.ingress.gateway.translation import Outcome, Refusal
from steersman_control.ingress.gateway.views import GRPCRoute, HTTPRoute
from steersman_control.ingress.ingresses import TranslatedIngress
from steersman_control.ingress.joining import RESTRICTED_CANARY, overridden
from steersman_control.ingress.ownership import Ownership
from steersman_control.ingress.reach import Reach
from steersman_control.ingress.takenports import PORT_TAKEN, TakenPort, ports_used_by
from steersman_control.registry.tables import list_text

PORT_CONFLICT, BACKEND_REFUSED, NOT_SERVED = "PortConflict", "BackendRefused", "NotServed"
UNSUPPORTED: Final = "UnsupportedSetting"
MAX_CONFLICTS: Final = 5  # reported for each claimant, so that one large object cannot flood another with events
MAX_FIELDS: Final = 5  # named in one event

Translated = Sequence[tuple[KubeObject, TranslatedIngress]]


class Report(NamedTuple):
    """A warning event."""

    obj: KubeObject
    reason: str
    message: str


def warnings(translated: Translated, gateways: Outcome, ownership: Ownership, reach: Reach) -> list[Report]:
    """Return all warnings, without duplicates."""
    reports = [
        *(Report(obj, NOT_SERVED, problem) for obj, ingress in translated for problem in ingress.problems),
        *(Report(obj, UNSUPPORTED, problem) for obj, ingress in translated for problem in ingress.ignored),
        *(Report(obj, UNSUPPORTED, finding.message) for obj, ingress in translated for finding in ingress.foreign),
        *_overridden(translated, ownership),
        *_ignored_fields(gateways),
        *(Report(obj, UNSUPPORTED, problem) for obj in gateways.managed for problem in _holding_problems(obj)),
        *_host_conflicts(ownership),
        *_duplicates(translated),
        *_port_conflicts(translated, gateways),
        *(Report(gateway, ROUTES_SHARED, message) for gateway, message in gateways.sharing),
        *_pending_gateways(gateways),
        *(Report(obj, BACKEND_REFUSED, problem) for obj, problem in reach.problems),
        *(Report(obj, UNSUPPORTED, holding.for_external_name(service)) for obj, service in reach.held_external),
    ]
    return list({(report.obj.uid, report.message): report for report in reports}.values())


def taken_ports(ingresses: Iterable[Ingress], taken: Sequence[TakenPort], gateways: Outcome) -> Iterator[Report]:
    """Warn the Ingresses and Gateways whose visitors go to a Service. `taken` are the Ingresses' ports."""
    for ingress in ingresses:
        for port in taken:
            if port.number in ports_used_by(ingress):
                yield Report(ingress, PORT_TAKEN, port.event_message(ingress.namespace))
    of_listeners = {(entry.owner.uid, entry.port_name): entry for entry in gateways.listeners if entry.taken}
    for entry in of_listeners.values():
        assert entry.taken is not None
        yield Report(entry.owner, PORT_TAKEN, entry.taken.event_message(entry.owner.namespace))


def refusals(claims: Iterable[Claim], ownership: Ownership) -> dict[tuple[str, str], Refusal]:
    """Return each object's refused claims, by kind and key, for its status."""
    messages: dict[tuple[str, str], dict[str, str]] = {}
    for conflict in ownership.conflicts:
        claim = conflict.claim
        messages.setdefault(_name(claim), {})[f"{claim.tables[0]}/{claim.domain}"] = conflict.for_claimant()
    served = {_name(claim) for claim in claims if ownership.serves(claim)} if messages else set()
    return {name: Refusal(by_host, whole=name not in served) for name, by_host in messages.items()}


def _name(claim: Claim) -> tuple[str, str]:
    return claim.source.obj.KIND, claim.source.obj.key


def _overridden(translated: Translated, ownership: Ownership) -> Iterator[Report]:
    for obj, message in overridden(granted([ingress for _, ingress in translated], ownership)):
        yield Report(obj, NOT_SERVED if message.endswith(RESTRICTED_CANARY) else UNSUPPORTED, message)


def _pending_gateways(gateways: Outcome) -> Iterator[Report]:
    for gateway in gateways.gateways:
        if problem := gateways.pending.get(gateway.key):
            yield Report(gateway, NOT_SERVED, problem.message)


def _ignored_fields(gateways: Outcome) -> Iterator[Report]:
    for obj in gateways.managed:
        if obj.ignored_fields:
            message = (
                f"{list_text(obj.ignored_fields, shown=MAX_FIELDS, separator=', ')}: ignored, because Steersman "
                f"implements the standard channel of Gateway API {VERSION}. Remove it, or use another Gateway controller"
            )
            yield Report(obj, UNSUPPORTED, message)


def _holding_problems(obj: KubeObject) -> Sequence[str]:
    parents = obj.spec.parent_refs if isinstance(obj, HTTPRoute | GRPCRoute) else ()
    return holding.problems_of(obj.KIND, obj.metadata.annotations, (parent.kind for parent in parents))


def _host_conflicts(ownership: Ownership) -> Iterator[Report]:
    counts = Counter[tuple[str, str]]()
    for conflict in ownership.conflicts:
        counts[_name(conflict.claim)] += 1
        if counts[_name(conflict.claim)] <= MAX_CONFLICTS:
            yield Report(conflict.claim.source.obj, HOST_CONFLICT, conflict.for_claimant())
            if conflict.earlier is not None:
                yield Report(conflict.earlier.source.obj, HOST_CONFLICT, conflict.for_earlier())


def _duplicates(translated: Translated) -> Iterator[Report]:
    """Report routes that an older Ingress in the same namespace already defines. The older Ingress gets the requests."""
    first: dict[str, KubeObject] = {}
    for obj, ingress in translated:
        for claim in ingress.claims:
            other = first.setdefault(claim.key, obj)
            if other is not obj and claim.kind == ROUTE:
                older, newer = sorted(
                    (obj, other), key=lambda candidate: (candidate.metadata.creation_timestamp, candidate.key)
                )
                first[claim.key] = older
                yield Report(newer, NOT_SERVED, f"{claim} is not served: Ingress {older.name} already defines it")


def _port_conflicts(translated: Translated, gateways: Outcome) -> Iterator[Report]:
    conflicts: list[tuple[KubeObject, str]] = [
        (entry.owner, entry.port_name) for entry, _ in gateways.assignment.conflicts
    ]
    conflicts += [(obj, f"TCP/{number}") for number in ports_taken_from_ingresses(gateways) for obj, _ in translated]
    for obj, port in conflicts:
        holder = gateways.assignment.holders[port]
        owner = holder.owner
        yield Report(
            obj,
            PORT_CONFLICT,
            f"port {port} is not served: a {owner.KIND} in namespace {owner.namespace} uses it for {holder.listener.protocol}",
        )
        yield Report(
            owner, PORT_CONFLICT, f"namespace {obj.namespace} asks for port {port}, which this {owner.KIND} uses"
        )
