"""Keeps `status.hard` of a ResourceQuota equal to `spec.hard`, even if others write it.

The API counts usage on each write and enforces `spec.hard` (`steersman_control.api.writes.quota`), so enforcement does not depend
on this controller.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass

from steersman._reconciliation.intents import NOTHING, Failure, Result, UpdateStatus
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from steersman_control.views.kinds import ResourceQuota

NAME = "resourcequota-controller"


@dataclass(frozen=True, slots=True)
class View:
    """The quota to reconcile."""

    quota: ResourceQuota


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Copy `spec.hard` to `status.hard`."""
    quota = view.quota
    limits, reported = quota.spec.hard, quota.status.hard
    if limits == reported:
        return NOTHING
    hard = {**dict.fromkeys(reported), **limits}  # a merge patch: null removes a name
    update = UpdateStatus(ResourceQuota, quota.name, {"hard": hard}, quota.namespace, quota.uid)
    return Result((update,), None, (f"status.hard of quota {quota.name} differs from spec.hard",))


class ResourceQuotaController(Controller[NamespacedName, View]):
    """Reconciles a quota whose `status.hard` differs from its spec."""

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
