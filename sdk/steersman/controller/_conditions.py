"""Sets status conditions by Kubernetes' conventions, and reports a failed reconciliation in them."""

from __future__ import annotations

import datetime as dt
from typing import Any, Final

from steersman.clock import rfc3339
from steersman.controller._watches import Stored
from steersman.document import Document
from steersman.models import Resource
from steersman.models._fields import is_model, split

READY: Final = "Ready"
FAILED: Final = "ReconcileFailed"


class Conditions:
    """The conditions of `model`, which is a copy of `stored` that a function may change."""

    def __init__(self, model: Resource, stored: Stored, controller: str, now: dt.datetime) -> None:
        self._model: Any = model
        self._stored = stored
        self._now = now
        self._failure_type = f"{controller}/Reconciled"  # several controllers may reconcile one object

    def set(self, condition_type: str, status: bool | None, reason: str, message: str) -> None:
        """Add or replace a condition. Its transition time changes only with its status."""
        if "status" not in self._model._fields:
            raise ValueError(f"{self._model.KIND} has no conditions: declare the field `status` in its class")
        if not self.are_standard:
            raise ValueError(f"status.conditions of {self._model.KIND} must be a list of objects")
        text = "Unknown" if status is None else str(bool(status))
        previous = _find(self._stored.to_dict(), condition_type)
        since = previous.get("lastTransitionTime") if previous.get("status") == text else None
        condition = {
            "type": condition_type,
            "status": text,
            "reason": reason,
            "message": message,
            "lastTransitionTime": since or rfc3339(self._now),
            "observedGeneration": self._stored.metadata.generation,
        }
        if keys := _declared_keys(type(self._model)):
            condition = {key: value for key, value in condition.items() if key in keys}
        conditions = _listed(self._model.to_dict())
        types = [other.get("type") for other in conditions]
        index = types.index(condition_type) if condition_type in types else len(types)
        conditions[index : index + 1] = [condition]
        self._store(conditions)

    @property
    def are_standard(self) -> bool:
        """Whether `status.conditions` is unset or a list of objects."""
        document = self._model.to_dict()
        status = document.get("status") or {}
        return isinstance(status, dict) and (status.get("conditions") or []) == _listed(document)

    @property
    def has_failure(self) -> bool:
        """Whether the stored object reports a failure of this controller."""
        return bool(_find(self._stored.to_dict(), self._failure_type))

    def report_failure(self, message: str, *, manages_ready: bool) -> None:
        self.set(self._failure_type, False, FAILED, message)
        ready = _find(self._model.to_dict(), READY)
        if (manages_ready and ready.get("status") == "True") or self._is_withdrawn(ready):
            self.set(READY, False, FAILED, f"{self._failure_type}: {message}")

    def clear_failure(self, *, restores_ready: bool) -> None:
        """Undo `report_failure`. If the function has not set Ready again, it is restored or becomes unknown."""
        document = self._model.to_dict()
        if failure := _find(document, self._failure_type):
            self._store([condition for condition in _listed(document) if condition != failure])
        if self._is_withdrawn(_find(document, READY)):
            self.set(READY, restores_ready or None, "Reconciled", "")

    def _is_withdrawn(self, ready: Document) -> bool:
        """Return whether Ready is false only because of `report_failure`."""
        return ready.get("status") == "False" and str(ready.get("message")).startswith(f"{self._failure_type}: ")

    def _store(self, conditions: list[Document]) -> None:
        if self._model.status is None:
            self._model.status = {}
        self._model.status["conditions"] = conditions


def _listed(document: Document) -> list[Document]:
    status = document.get("status")
    conditions = status.get("conditions") if isinstance(status, dict) else None
    return [item for item in conditions if isinstance(item, dict)] if isinstance(conditions, list) else []


def _find(document: Document, condition_type: str) -> Document:
    return next((condition for condition in _listed(document) if condition.get("type") == condition_type), {})


def _declared_keys(kind: type[Resource]) -> list[str]:
    """Return the fields of the kind's class for a condition, if it has one. The API would reject other fields."""
    status = split(kind._fields["status"].hint)[0]
    if not is_model(status) or "conditions" not in status._fields:
        return []
    item = split(status._fields["conditions"].hint)[1][0]
    return [spec.key for spec in item._fields.values()] if is_model(item) else []
