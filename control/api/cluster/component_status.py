"""ComponentStatus: whether the parts of the control plane are healthy, found out when it is read.

The scheduler and the controllers run in the leading member, so they are healthy when there is a leader. The store
(named as Kubernetes names its own) is healthy when it confirms a read in time. Deprecated in Kubernetes since 1.19, and
still what `kubectl get cs` shows.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, Final

from control.api.context import ApiContext
from control.api.selection import Selection
from control.api.virtual import Virtual, selected
from control.identity import Caller
from control.registry.kinds.events import COMPONENT_STATUSES
from control.store.interface import StoreError
from steersman.errors import not_found

WAIT_S: Final = 2.0  # for a linearizable read: well above an election, below a client's patience

Document = dict[str, Any]


class ComponentStatuses(Virtual):
    """Answers for `componentstatuses`."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context

    async def get(self, namespace: str, name: str, caller: Caller) -> Document:  # noqa: ARG002
        """Read one. Raises ApiError NotFound."""
        for document in await self._all():
            if document["metadata"]["name"] == name:
                return document
        raise not_found(COMPONENT_STATUSES.plural, name)

    async def list(self, namespace: str, caller: Caller, selector: Selection) -> list[Document]:  # noqa: ARG002
        """Read all."""
        return selected([*await self._all()], COMPONENT_STATUSES, selector)

    async def _all(self) -> Sequence[Document]:
        led = "" if self._context.leadership.leader else "there is no leader"
        return [
            _status("scheduler", led),
            _status("controller-manager", led),
            _status("etcd-0", await self._store_problem()),
        ]

    async def _store_problem(self) -> str:
        try:
            async with asyncio.timeout(WAIT_S):
                await self._context.barrier.wait()
        except TimeoutError:
            return f"no leader confirmed a read within {WAIT_S:g} s"
        except StoreError as error:
            return str(error)
        return ""


def _status(name: str, problem: str) -> Document:
    condition = {"type": "Healthy", "status": "False" if problem else "True"}
    condition |= {"error": problem} if problem else {"message": "ok"}
    return {
        "apiVersion": COMPONENT_STATUSES.api_version,
        "kind": COMPONENT_STATUSES.kind,
        "metadata": {"name": name},
        "conditions": [condition],
    }
