"""Writes the statuses of Ingresses and Gateway API objects, and reports the writes that keep failing."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from steersman import AsyncClient, Cache
from steersman.clock import Clock
from steersman.document import Document
from steersman.types import KubeObject
from steersman.types.ingress import Ingress
from steersman.v1 import objects_pb2 as pb
from steersman_common.components.ingressclass import ACTOR
from steersman_common.components.services import address_writers
from steersman_common.network.nodebalancer import OTHER_CONTROLLER
from steersman_common.notfound import or_none
from steersman_control.controllers.framework import statusconflicts
from steersman_control.ingress.reports import Report
from steersman_control.ingress.takenports import STATUS_ERROR, TakenPort

log = logging.getLogger(__name__)

STATUS_NOT_WRITTEN: Final = "StatusNotWritten"
WRITES_MAX: Final = 200  # status writes per batch
FIRST_RETRY_S: Final = 1.0  # doubles once all failures are reported, because each retry translates all objects
LONGEST_RETRY_S: Final = 30.0
REPORT_AFTER_S: Final = 10.0  # well above the time that `GatewayObjects` needs to follow a replaced definition


class StatusWrite(NamedTuple):
    """A patch of an object's status."""

    obj: KubeObject
    request: pb.PatchRequest


class _Entry(NamedTuple):
    """An address in an Ingress's status. This controller lists a port only if it is taken."""

    address: str
    ports: list[int]

    def document(self) -> Document:
        errors = [{"port": port, "protocol": "TCP", "error": STATUS_ERROR} for port in self.ports]
        return {"ip": self.address, "ports": errors} if errors else {"ip": self.address}


class IngressAddresses:
    """Keeps the addresses in the status of Ingresses up to date, unless another controller keeps undoing that."""

    def __init__(self, client: AsyncClient, ingresses: Cache[Ingress], clock: Clock) -> None:
        self._client = client
        self._conflicts = statusconflicts.StatusConflicts(ingresses, _listed, clock)
        self._foreign: set[tuple[str, str]] = set()  # the UIDs and versions whose addresses others have written

    def write_for(
        self, ingress: Ingress, addresses: Sequence[str], taken: Sequence[TakenPort] = ()
    ) -> StatusWrite | None:
        """Return the write that gives an Ingress these addresses and their taken ports, if one is due."""
        entries = [
            _Entry(address, [port.number for port in taken if address in port.services]) for address in addresses
        ]
        if _listed(ingress) == entries or self._conflicts.has_yielded(ingress):
            return None
        version = ingress.metadata.resource_version
        self._conflicts.note_write(ingress.uid, version)
        status = {"loadBalancer": {"ingress": [entry.document() for entry in entries]}}
        patch = {"metadata": {"resourceVersion": version}, "status": status}
        request = self._client.patch_request(Ingress, ingress.name, patch, ingress.namespace, subresource="status")
        return StatusWrite(ingress, request)

    async def withdrawals(self, unserved: Iterable[Ingress]) -> list[StatusWrite]:
        """Return the writes that remove our addresses from Ingresses that the proxies do not serve. Raises ApiError.

        Another controller can have the same addresses, so only the field managers show who wrote them.
        """
        writes = []
        foreign = set()
        for ingress in filter(_listed, unserved):
            version = ingress.uid, ingress.metadata.resource_version
            if version in self._foreign or not await self._is_only_writer(ingress):
                foreign.add(version)
            elif write := self.write_for(ingress, ()):
                writes.append(write)
        self._foreign = foreign
        return writes

    async def _is_only_writer(self, ingress: Ingress) -> bool:
        document = await or_none(
            self._client.get("Ingress", ingress.name, ingress.namespace)
        )  # views lack managedFields
        return document is not None and address_writers(document) == {ACTOR}

    def has_foreign_address(self, ingress: Ingress) -> bool:
        """Whether another controller has replaced the addresses since the last write."""
        return bool(ingress.status.load_balancer.ingress) and self._conflicts.overwritten(ingress) is not None

    def reports(self, ingresses: Iterable[Ingress]) -> Iterator[Report]:
        message = (
            f"{statusconflicts.CAUSE}, so the status of this Ingress is left to that controller. Steersman's proxies "
            "still serve it. Give it that controller's ingressClassName, or stop that controller and recreate the Ingress"
        )
        for ingress in ingresses:
            if self._conflicts.has_yielded(ingress):
                yield Report(ingress, OTHER_CONTROLLER, message)


def _listed(ingress: Ingress) -> list[_Entry]:
    return [_Entry(entry.ip, [port.port for port in entry.ports]) for entry in ingress.status.load_balancer.ingress]


class StatusWriter:
    """Remembers which objects' statuses could not be written.

    A recent failure is not reported, because the object may have been deleted, or its definition changed, a moment ago.
    Until the caches have followed, any number of writes can fail, in a version or with a schema that no longer exists.

    Attributes:
        reports: a warning for each object whose status could not be written for `REPORT_AFTER_S`.
        retry_s: when the failed writes should be repeated, or 0 if none failed.
    """

    def __init__(self, client: AsyncClient, clock: Clock) -> None:
        self.reports: list[Report] = []
        self.retry_s = 0.0
        self._client = client
        self._clock = clock
        self._failing_since: dict[str, float] = {}  # by UID

    async def write(self, writes: Sequence[StatusWrite]) -> None:
        """Write all statuses that are out of date. Raises ApiError if the API is unavailable."""
        failures: dict[str, Report] = {}
        for start in range(0, len(writes), WRITES_MAX):
            batch = writes[start : start + WRITES_MAX]
            results = await self._client.batch([write.request for write in batch])
            for (obj, _), result in zip(batch, results, strict=True):
                if result.error is not None and result.error.reason != "Conflict":
                    message = (
                        f"the status of this {obj.KIND} is out of date, because it cannot be written: {result.error}. "
                        "Check the kind's definition, and the admission policies and webhooks that apply to it"
                    )
                    failures[obj.uid] = Report(obj, STATUS_NOT_WRITTEN, message)
        reported = {report.obj.uid for report in self.reports}
        now = self._clock.monotonic()
        self._failing_since = {uid: self._failing_since.get(uid, now) for uid in failures}
        self.reports = [failures[uid] for uid, since in self._failing_since.items() if now - since >= REPORT_AFTER_S]
        for report in self.reports:
            if report.obj.uid not in reported:
                log.warning("%s: %s", report.obj.key, report.message)
        if not failures:
            self.retry_s = 0.0
        elif len(self.reports) < len(failures):
            self.retry_s = FIRST_RETRY_S
        else:
            self.retry_s = min(2 * self.retry_s, LONGEST_RETRY_S)
