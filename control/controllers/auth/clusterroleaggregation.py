"""Sets the rules of an aggregated ClusterRole to those of all roles that its selectors match.

Roles are merged in name order, without duplicate rules. Any other edit to an aggregated role's rules is overwritten.
Nested aggregation (`view` into `edit` into `admin`) takes one round per level.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Any

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed
from control.views.kinds import ClusterRole
from steersman._reconciliation.intents import NOTHING, Failure, Patch, Result
from steersman.selectors import from_label_selector

NAME = "clusterrole-aggregation-controller"


@dataclass(frozen=True, slots=True)
class View:
    """An aggregated role, and all ClusterRoles."""

    role: ClusterRole
    roles: tuple[ClusterRole, ...]


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Replace the role's rules with those of the matching roles."""
    role = view.role
    assert role.aggregation_rule is not None
    selectors = [from_label_selector(selector) for selector in role.aggregation_rule.cluster_role_selectors or ()]
    rules: list[dict[str, Any]] = []
    sources = []
    for source in sorted(view.roles, key=lambda other: other.name):
        if source.name == role.name or not any(selector.matches(source.metadata.labels) for selector in selectors):
            continue
        sources.append(source.name)
        rules += (rule for rule in source.rules or () if rule not in rules)
    if rules == list(role.rules or ()):
        return NOTHING
    reason = f"aggregate the rules of {role.name} from {', '.join(sources) or 'no role'}"
    return Result((Patch.of(role, {"rules": rules}),), None, (reason,))


class ClusterRoleAggregationController(Controller[str, View]):
    """Reconciles every aggregated role when any role changes. This is cheap, because there are few roles."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._roles = context.cache(ClusterRole)

    def watch(self, enqueue: Enqueue) -> None:
        def aggregated(_changed: ClusterRole) -> list[str]:
            return [role.name for role in self._roles.list() if role.aggregation_rule is not None]

        enqueue_changed(self._roles, enqueue, aggregated)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        role = self._roles.get("", key)
        if role is None or role.aggregation_rule is None or role.deleting:
            return None
        return View(role, tuple(self._roles.list()))
