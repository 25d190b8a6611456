"""Keeps `status.hard` of a ResourceQuota equal to `spec.hard`, even if others write it.

What is used is counted with each write (`control.api.writes.quota`), and bounded by the spec: nothing depends on how soon
this controller acts.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from control.views import ResourceQuota
from steersman._reconciliation.intents import NOTHING, Failure, Result, UpdateStatus

NAME = "resourcequota-controller"


@dataclass(frozen=True, slots=True)
class View:
    """The quota to look at."""

    quota: ResourceQuota


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - the protocol's shape
    """Write the spec's bounds into the status."""
    quota = view.quota
    wanted, reported = quota.spec.hard, quota.status.hard
    if wanted == reported:
        return NOTHING
    hard = {**dict.fromkeys(reported), **wanted}  # a merge patch: null removes a name
    update = UpdateStatus(ResourceQuota, quota.name, {"hard": hard}, quota.namespace, quota.uid)
    return Result((update,), None, (f"status.hard of quota {quota.name} differs from spec.hard",))


class ResourceQuotaController(Controller[NamespacedName, View]):
    """Looks at a quota when it changes."""

    name = NAME
    subject = "ResourceQuota"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._quotas = context.cache(ResourceQuota)

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: ResourceQuota | None, new: ResourceQuota | None) -> None:  # noqa: ARG001
            if new is not None and new.spec.hard != new.status.hard:
                enqueue((new.namespace, new.name), new.metadata.revision)

        self._quotas.subscribe(changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        quota = self._quotas.get(*key)
        return View(quota) if quota is not None else None
