"""ClusterRole aggregation: a role with an aggregation rule has the rules of all roles that its selectors find.

Roles are taken in the order of their names, equal rules once. The rules of an aggregated role have only this writer:
whatever else is written there is replaced. `view` goes into `edit`, which goes into `admin`; each step is a round of
its own.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Any

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from control.views import ClusterRole
from steersman._reconciliation.intents import NOTHING, Failure, Patch, Result
from steersman.selectors import from_label_selector

NAME = "clusterrole-aggregation-controller"


@dataclass(frozen=True, slots=True)
class View:
    """An aggregated role, and all roles there are."""

    role: ClusterRole
    roles: tuple[ClusterRole, ...]


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - the protocol's shape
    """Make the rules those of the roles that the selectors find."""
    role = view.role
    assert role.aggregation_rule is not None
    selectors = [from_label_selector(one) for one in role.aggregation_rule.cluster_role_selectors or ()]
    rules: list[dict[str, Any]] = []
    sources = []
    for source in sorted(view.roles, key=lambda one: one.name):
        if source.name == role.name or not any(one.matches(source.metadata.labels) for one in selectors):
            continue
        sources.append(source.name)
        rules += (rule for rule in source.rules or () if rule not in rules)
    if rules == list(role.rules or ()):
        return NOTHING
    reason = f"aggregate the rules of {role.name} from {', '.join(sources) or 'no role'}"
    return Result((Patch(ClusterRole, role.name, {"rules": rules}, uid=role.uid),), None, (reason,))


class ClusterRoleAggregationController(Controller[str, View]):
    """Looks at every aggregated role whenever any role changes: there are few of both."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._roles = context.cache(ClusterRole)

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: ClusterRole | None, new: ClusterRole | None) -> None:
            role = new or old
            assert role is not None
            for other in self._roles.list():
                if other.aggregation_rule is not None:
                    enqueue(other.name, role.metadata.revision)

        self._roles.subscribe(changed)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        role = self._roles.get("", key)
        if role is None or role.aggregation_rule is None or role.deleting:
            return None
        return View(role, tuple(self._roles.list()))
