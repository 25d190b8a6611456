"""ComponentStatus: the health of the control plane's components, checked on each read.

The scheduler and the controllers run on the leader, so they are healthy when there is a leader. The store, listed as
`etcd-0`, is healthy when it confirms a read in time. Kubernetes deprecated this API in 1.19, but `kubectl get cs` still
uses it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from steersman.document import Document
from steersman.errors import not_found
from steersman_control.api.context import ApiContext
from steersman_control.api.selection import Selection
from steersman_control.api.virtual import Virtual, selected
from steersman_control.ca.identity import Caller
from steersman_control.registry.kinds.events import COMPONENT_STATUSES
from steersman_control.store.interface import StoreError

# The timeout of a linearizable read: well above an election's duration, and below clients' timeouts.
WAIT_S: Final = 2.0


class ComponentStatuses(Virtual):
    """Serves `componentstatuses`."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context

    async def get(self, namespace: str, name: str, caller: Caller) -> Document:  # noqa: ARG002
        """Return one component's status. Raises ApiError NotFound."""
        for document in await self._statuses():
            if document["metadata"]["name"] == name:
                return document
        raise not_found(COMPONENT_STATUSES.plural, name)

    async def list(self, namespace: str, caller: Caller, selector: Selection) -> list[Document]:  # noqa: ARG002
        """List the statuses that match the selector."""
        return selected([*await self._statuses()], COMPONENT_STATUSES, selector)

    async def _statuses(self) -> Sequence[Document]:
        leader_problem = "" if self._context.leadership.leader else "there is no leader"
        return [
            _status("scheduler", leader_problem),
            _status("controller-manager", leader_problem),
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
