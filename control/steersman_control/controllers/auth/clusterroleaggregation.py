"""Sets the rules of an aggregated ClusterRole to those of all roles that its selectors match.

Roles are merged in name order, without duplicate rules. Any other edit to an aggregated role's rules is overwritten,
unless there are no rules to aggregate. Nested aggregation (`view` into `edit` into `admin`) takes one round per level.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from steersman._reconciliation.intents import NOTHING, Failure, Patch, Result
from steersman.document import Document
from steersman.selectors import from_label_selector
from steersman_common.notfound import or_none
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed
from steersman_control.views.kinds import ClusterRole

NAME = "clusterrole-aggregation-controller"


@dataclass(frozen=True, slots=True)
class View:
    """An aggregated role, and the roles that it selects, in name order."""

    role: ClusterRole
    sources: tuple[ClusterRole, ...]
    has_rules_of_client: bool = False


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Replace the role's rules with those of the matching roles."""
    role, sources = view.role, view.sources
    rules: list[dict[str, Any]] = []
    for source in sources:
        rules += (rule for rule in source.rules or () if rule not in rules)
    if rules == list(role.rules or ()) or (not rules and view.has_rules_of_client):
        return NOTHING
    names = ", ".join(source.name for source in sources)
    reason = f"aggregate the rules of {role.name} from {names or 'no role'}"
    return Result((Patch.of(role, {"rules": rules}),), None, (reason,))


def sources_of(role: ClusterRole, roles: Iterable[ClusterRole]) -> tuple[ClusterRole, ...]:
    """Return the roles that an aggregated role selects, in name order."""
    assert role.aggregation_rule is not None
    selectors = [from_label_selector(selector) for selector in role.aggregation_rule.cluster_role_selectors or ()]
    return tuple(
        source
        for source in sorted(roles, key=lambda other: other.name)
        if source.name != role.name and any(selector.matches(source.metadata.labels) for selector in selectors)
    )


def has_rules_of_client(document: Document) -> bool:
    """Whether a role's rules were written by a client, and not by this controller."""
    owners = [
        entry.get("manager")
        for entry in document["metadata"].get("managedFields", ())
        if "f:rules" in entry.get("fieldsV1", {})
    ]
    return bool(owners) and NAME not in owners


class ClusterRoleAggregationController(Controller[str, View]):
    """Reconciles every aggregated role when any role changes. This is cheap, because there are few roles."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._roles = context.cache(ClusterRole)
        self._client = context.client

    def watch(self, enqueue: Enqueue) -> None:
        def aggregated(_changed: ClusterRole) -> list[str]:
            return [role.name for role in self._roles.list() if role.aggregation_rule is not None]

        enqueue_changed(self._roles, enqueue, aggregated)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        role = self._roles.get("", key)
        if role is None or role.aggregation_rule is None or role.deleting:
            return None
        sources = sources_of(role, self._roles.list())
        if not role.rules or any(source.rules for source in sources):
            return View(role, sources)
        document = await or_none(self._client.get("clusterroles", role.name))  # views lack managedFields
        return None if document is None else View(role, sources, has_rules_of_client(document))
