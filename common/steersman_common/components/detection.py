"""Decides what stays served when an add-on appears, runs and leaves.

A detection starts with the objects that are served at that moment. That set only shrinks. An Ingress leaves it as soon
as Traefik may have put a login in front of it:

- an IngressClass gives it to another controller;
- another controller writes its address;
- Traefik is removed, and could have served it. Traefik does not always write an address.

A workload shows only that Traefik could see its own namespace, so its owner cannot stop the Ingresses of other teams.

If Traefik has middlewares on an entry point, an Ingress that is still served is closed, unless its author named our class.
It stays closed until somebody chooses, because Traefik may only be being reinstalled.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from steersman.document import Document
from steersman.types import Service
from steersman.types.ingress import Ingress
from steersman_common.components import ingressclass, services, switches
from steersman_common.components.evidence import Evidence
from steersman_common.components.switches import BALANCER, INGRESS, Detection, Switch, short_uid
from steersman_common.foreign.values import TRAEFIK_CLASS

MAX_KEPT: Final = 10_000  # for each component, because an object's annotations hold 256 KiB


def update(
    settings: Mapping[str, str], evidence: Mapping[str, Evidence], objects: Mapping[str, Sequence[Document]]
) -> dict[str, Detection]:
    """Return the record of each component that has one.

    Args:
        settings: the annotations of kube-system.
        evidence: the result of `evidence.find`.
        objects: the IngressClasses, Ingresses and Services, by kind.
    """
    rule = ingressclass.Rule.of(ingressclass.class_controllers(objects["IngressClass"]), settings)
    balancer = switches.read(BALANCER, settings)
    records = {
        INGRESS: _for_ingresses(rule, evidence.get(INGRESS), objects.get("Ingress", ())),
        BALANCER: _for_services(balancer.detection, evidence.get(BALANCER), objects.get("Service", ())),
    }
    return {component: record for component, record in records.items() if record is not None}


def _for_ingresses(
    rule: ingressclass.Rule, evidence: Evidence | None, documents: Iterable[Document]
) -> Detection | None:
    previous = rule.switch.detection
    detection = _with_evidence(previous, evidence)
    if detection is None:
        return None
    rule = rule._replace(switch=Switch(detection=previous))  # the record does not depend on the owner's choice
    kept, closed = [], []
    for document in documents:
        ingress = Ingress.from_dict(document)
        was_closed = previous is not None and short_uid(ingress.uid) in previous.closed
        is_guarded = was_closed or (evidence is not None and not evidence.guards.isdisjoint(("", ingress.namespace)))
        if is_guarded and _is_meant_for_traefik(document, rule, detection):
            closed.append(ingress.uid)
        if not rule.serves(ingress) or rule.names_our_class(ingress):
            continue
        writers = services.address_writers(document)
        has_address = bool(ingress.status.load_balancer.ingress)
        if has_address and writers - {ingressclass.ACTOR}:
            continue
        if previous is None and not has_address:
            continue  # it has only just been created
        if previous is None or not _was_left_by_traefik(ingress, previous, evidence):
            kept.append(ingress.uid)
    return replace(_keeping(detection, kept), closed=frozenset(map(short_uid, closed[:MAX_KEPT])))


def _is_meant_for_traefik(document: Document, rule: ingressclass.Rule, detection: Detection) -> bool:
    """Whether the proxies serve an Ingress that Traefik would have, had it been there first."""
    ingress = Ingress.from_dict(document)
    if rule.names_our_class(ingress):
        return ingressclass.has_class_by_default(document)
    return rule.serves(ingress) and ingressclass.class_of(ingress) in _traefik_classes(detection)


def _traefik_classes(detection: Detection) -> tuple[str, ...]:
    return ("", TRAEFIK_CLASS, "nginx") if detection.nginx_provider else ("", TRAEFIK_CLASS)


def _was_left_by_traefik(ingress: Ingress, previous: Detection, evidence: Evidence | None) -> bool:
    """Without an IngressClass, Traefik serves the Ingresses that name no class, or name it in the old annotation."""
    could_serve = not ingress.spec.ingress_class_name and ingressclass.class_of(ingress) in _traefik_classes(previous)
    saw_it = previous.installed and previous.namespace in ("", ingress.namespace)
    sees_it = evidence is not None and evidence.namespace in ("", ingress.namespace)
    return could_serve and saw_it and not sees_it


def _for_services(
    previous: Detection | None, evidence: Evidence | None, documents: Iterable[Document]
) -> Detection | None:
    """A Service loses the nodes' addresses for good if kube-vip would claim them."""
    detection = _with_evidence(previous, evidence)
    if detection is None:
        return None
    kept = []
    for document in documents:
        service = Service.from_dict(document)
        if service.spec.type != "LoadBalancer" or service.spec.load_balancer_class:
            continue
        if services.is_on_nodes(service) and services.is_claimed_by_kube_vip(service, Switch(detection=detection)):
            continue
        if services.is_served(document) if previous is None else short_uid(service.uid) in previous.kept:
            kept.append(service.uid)
    return _keeping(detection, kept)


def _with_evidence(previous: Detection | None, evidence: Evidence | None) -> Detection | None:
    if evidence is None:
        return replace(previous, installed=False) if previous is not None else None
    # The workload that showed the provider may be deleted before the other evidence.
    had_provider = False
    if previous is not None and previous.installed and previous.namespace == evidence.namespace:
        had_provider = previous.nginx_provider
    return Detection(
        evidence.project,
        evidence.description,
        evidence.namespace,
        installed=True,
        nginx_provider=evidence.nginx_provider or had_provider,
    )


def _keeping(detection: Detection, uids: list[str]) -> Detection:
    return replace(detection, kept=frozenset(map(short_uid, uids[:MAX_KEPT])))
