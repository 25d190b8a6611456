"""How both load balancers leave a Service to another controller, by the rule in `framework.statusconflicts`.

A balancer that yields writes a condition with the reason OtherController, so that later leaders do not start again. It
writes the condition only once, because the other controller may remove that too.

Nodes also stop announcing a Service when MetalLB adopts an address from the pool. For an Ingress, Steersman tries again
when its spec or the leader changes.

Yielding an Ingress's status does not stop the proxies from serving it. A Service that was yielded is taken again only
after it is recreated. An Ingress that the proxies stop serving loses their address, so external-dns may remove its
record until another controller writes one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from steersman import Cache
from steersman._reconciliation.intents import Patch, Result
from steersman.clock import Clock
from steersman.types import Service
from steersman.types.meta import Condition
from steersman_common.network.nodebalancer import OTHER_CONTROLLER
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.framework.statusconflicts import CAUSE, StatusConflicts

SERVED_BY_POOL: Final = "ServedByPool"  # a Service has this condition only after the pool has yielded
YIELDED: Final = (
    f"{CAUSE}, so this Service is left to that controller. To get an address from Steersman again, stop that controller "
    "and recreate the Service"
)


@dataclass(frozen=True, slots=True)
class Conflicts:
    """What this leader has seen others do to the statuses of Services, by key.

    Attributes:
        yielded: the Services whose status is left to another controller.
        reported: those of them that have had the condition.
        overwritten: each Service as it was before others changed its status. It gets the same address again.
    """

    yielded: frozenset[str] = frozenset()
    reported: frozenset[str] = frozenset()
    overwritten: Mapping[str, Service] = field(default_factory=dict)


def yield_condition(service: Service, kind: str) -> Condition | None:
    """Return the condition of this type if it says that its balancer has yielded."""
    condition = conditions.find(service.status.conditions, kind)
    return condition if condition is not None and condition.reason == OTHER_CONTROLLER else None


class ServiceConflicts:
    """Follows the Services' addresses, and one balancer's type of condition."""

    def __init__(self, services: Cache[Service], kind: str, clock: Clock) -> None:
        self._kind = kind
        self._reported: set[str] = set()  # UIDs
        self._conflicts = StatusConflicts(services, self._status_of, clock)
        services.subscribe(self._changed)

    def _status_of(self, service: Service) -> object:
        return service.status.load_balancer.ingress, conditions.find(service.status.conditions, self._kind)

    def _changed(self, old: Service | None, new: Service | None) -> None:
        if new is not None and yield_condition(new, self._kind) is not None:
            self._reported.add(new.uid)
        elif old is not None and (new is None or not self._conflicts.has_yielded(new)):
            self._reported.discard(old.uid)

    def note_writes(self, result: Result) -> None:
        for intent in result.intents:
            if isinstance(intent, Patch) and intent.subresource == "status":
                self._conflicts.note_write(intent.uid, intent.revision)

    def observe(self, services: Iterable[Service]) -> Conflicts:
        yielded = set()
        reported = set()
        overwritten = {}
        for service in services:
            if self._conflicts.has_yielded(service):
                yielded.add(service.key)
                if service.uid in self._reported:
                    reported.add(service.key)
            if before := self._conflicts.overwritten(service):
                overwritten[service.key] = before
        return Conflicts(frozenset(yielded), frozenset(reported), overwritten)
