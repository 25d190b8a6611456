"""Finds the Ingresses and Services that a built-in component shares with an add-on, or leaves to a removed one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.client import AsyncClient
from steersman.types import Service
from steersman.types.ingress import Ingress
from steersman_common.checks.findings import Finding, warning
from steersman_common.components import conflicts, effects, services
from steersman_common.components.conflicts import Conflict
from steersman_common.components.effects import State

CHECK: Final = "add-ons"


async def check(client: AsyncClient) -> list[Finding]:
    return judge(await effects.read_state(client))


def judge(state: State) -> list[Finding]:
    """Return one warning for each kind of conflict, with all its objects."""
    names: dict[Conflict, list[str]] = {}
    for name, conflict in (*_of_ingresses(state), *_of_services(state)):
        if conflict is not None:
            names.setdefault(conflict, []).append(name)
    return [
        warning(CHECK, f"{', '.join(objects)}: {conflict.problem}", conflict.remedy)
        for conflict, objects in names.items()
    ]


def _of_ingresses(state: State) -> Iterator[tuple[str, Conflict | None]]:
    rule = state.rule
    was_removed = rule.switch.detection is not None and not rule.switch.installed
    for document in state.ingresses:
        name = effects.label("ingress", document)
        if was_removed and rule.is_switched_off(Ingress.from_dict(document)):
            yield name, conflicts.of_unserved_ingress(rule.switch)
        else:
            yield name, conflicts.of_served_ingress(document, rule)


def _of_services(state: State) -> Iterator[tuple[str, Conflict | None]]:
    rule = state.rule
    for document in state.services:
        service = Service.from_dict(document)
        name = effects.label("service", document)
        yield name, conflicts.of_blocked_traefik(service, rule, state.ingresses)
        if not service.status.load_balancer.ingress:
            yield name, conflicts.of_pending_service(service, state.balancer)
        elif services.is_served(document):
            yield name, conflicts.of_served_service(service, state.balancer)
