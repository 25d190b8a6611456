"""Forecasts what other annotations of kube-system would do, before a command sets them.

`service/ingress` in the forecast is the Service of the built-in proxies, so it stands for the address of every Ingress
that they serve.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from steersman.document import Document
from steersman.types import Service
from steersman.types.ingress import Ingress
from steersman_common import foreign
from steersman_common.components import services, switches
from steersman_common.components.ingressclass import Rule, class_controllers
from steersman_common.foreign.table import NGINX
from steersman_common.network import nodebalancer
from steersman_common.notfound import or_none

if TYPE_CHECKING:
    from steersman.client import AsyncClient

SYSTEM: Final = "kube-system"
GLOBAL_SETTINGS: Final = "ingress-settings"  # a ConfigMap in kube-system
# The annotations of ingress-nginx and the global settings that restrict access. Traefik ignores them.
PROTECTION: Final = re.compile(
    r"auth-(type|url|tls-secret)|global-auth-url|(allow|white|deny)list-source-range|limit-(rps|rpm|connections)"
)
ALREADY_CLAIMED: Final = (
    "If kube-vip has already claimed it, kube-vip removes it from its own host, which then needs a reboot"
)


@dataclass(frozen=True, slots=True)
class State:
    """The objects that the switches concern. `settings` are the annotations of kube-system."""

    settings: Mapping[str, str]
    classes: Sequence[Document] = ()
    ingresses: Sequence[Document] = ()
    services: Sequence[Document] = ()
    global_settings: Sequence[str] = ()  # the keys that the proxies' ConfigMap sets

    @property
    def rule(self) -> Rule:
        return Rule.of(class_controllers(self.classes), self.settings)

    @property
    def balancer(self) -> switches.Switch:
        return switches.read(switches.BALANCER, self.settings)


async def read_state(client: AsyncClient) -> State:
    """Raises ApiError."""
    system = await client.get("namespaces", SYSTEM)
    config_map = await or_none(client.get("configmaps", GLOBAL_SETTINGS, SYSTEM))
    return State(
        system["metadata"].get("annotations") or {},
        list(await client.list("IngressClass", "")),
        list(await client.list("Ingress", "")),
        [service for service in await client.list("Service", "") if service["spec"].get("type") == "LoadBalancer"],
        [key for key, value in (config_map or {}).get("data", {}).items() if value],
    )


def label(kind: str, document: Document) -> str:
    return f"{kind}/{document['metadata']['name']} -n {document['metadata']['namespace']}"


def of_settings(state: State, settings: Mapping[str, str]) -> list[str]:
    """Describe each Ingress and Service that other settings would start or stop serving."""
    return [*_of_ingresses(state, settings), *_of_services(state, settings)]


def lost_protections(state: State, document: Document) -> str:
    """Return the rest of a sentence about an Ingress that leaves the built-in proxies, or ""."""
    annotations = document["metadata"].get("annotations") or {}
    own = [key.removeprefix(NGINX) for key, value in annotations.items() if key.startswith(NGINX) and value]
    names = _protections((*own, *state.global_settings))
    return f", and could be OPEN: Traefik ignores its {', '.join(names)}" if names else ""


def _protections(names: Iterable[str]) -> list[str]:
    return sorted(set(filter(PROTECTION.fullmatch, names)))


def _of_ingresses(state: State, settings: Mapping[str, str]) -> Iterator[str]:
    before = state.rule
    after = Rule.of(before.controllers, settings)
    for document in state.ingresses:
        ingress = Ingress.from_dict(document)
        name = label("ingress", document)
        if before.serves(ingress) and not after.serves(ingress):
            yield f"{name} would no longer be served by the built-in proxies{lost_protections(state, document)}"
        elif after.serves(ingress) and not before.serves(ingress):
            findings = foreign.review({**document, "kind": "Ingress"})
            if any(finding.effect == foreign.CLOSED for finding in findings):
                yield f"{name} would get status 503 from the built-in proxies, which cannot enforce its restrictions"
            else:
                yield f"{name} would be OPEN: the built-in proxies would serve it, without your controller's login"


def _of_services(state: State, settings: Mapping[str, str]) -> Iterator[str]:
    after = switches.read(switches.BALANCER, settings)
    is_on_nodes = settings.get(nodebalancer.ENABLED) == "true"
    for document in state.services:
        service = Service.from_dict(document)
        name = label("service", document)
        addresses = ", ".join(entry.ip for entry in service.status.load_balancer.ingress)
        if addresses:
            uses_nodes = services.is_on_nodes(service)
            if services.is_served(document) and services.is_withheld(service, after, on_nodes=uses_nodes):
                danger = (
                    f". {ALREADY_CLAIMED}" if uses_nodes and services.is_claimed_by_kube_vip(service, after) else ""
                )
                yield f"{name} would lose its address {addresses}, until your load balancer assigns one{danger}"
            continue
        if service.key == nodebalancer.PROXY_SERVICE or services.is_withheld(service, after, on_nodes=is_on_nodes):
            continue
        if services.is_withheld(service, state.balancer, on_nodes=is_on_nodes):
            where = "the nodes' addresses, unless there is a pool" if is_on_nodes else "an address, if there is a pool"
            danger = ". kube-vip would claim those, and take nodes OFF THE NETWORK"
            is_dangerous = is_on_nodes and services.is_claimed_by_kube_vip(service, state.balancer)
            yield f"{name} would get {where}{danger if is_dangerous else ''}"
