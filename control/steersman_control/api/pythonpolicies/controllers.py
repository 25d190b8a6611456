"""Runs the controller functions of PythonPolicies, which create dependent objects, while this member is the leader.

The functions act as the user `system:policy:NAME`, who needs a role for their reads and writes. Each dependent is owned
by the object for which it was created. An object is reconciled when it changes, and again every minute, so deleted
dependents are recreated.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from steersman import ApiError, AsyncClient
from steersman.clock import Clock, Entropy
from steersman.document import Document
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.handlers import Handlers
from steersman_control.api.local import LocalTransport
from steersman_control.api.pythonpolicies import status
from steersman_control.api.pythonpolicies.admission import PythonPolicies
from steersman_control.api.pythonpolicies.loaded import Function, LoadedPythonPolicy
from steersman_control.api.pythonpolicies.process import LoadError, PolicyError
from steersman_control.ca.identity import AUTHENTICATED, Caller

log = logging.getLogger("control.policies")

RESYNC_S: Final = 60.0
DEBOUNCE_S: Final = 0.05  # so that several changes to an object cause one run


class _Changes:
    """The latest version of each object that has changed since it was reconciled."""

    def __init__(self) -> None:
        self._by_uid: dict[str, Document] = {}
        self._added = asyncio.Event()

    async def collect(self, client: AsyncClient, kind: str, revision: int) -> None:
        async for event in client.watch(kind, revision=revision):
            metadata = event.object["metadata"]
            if event.type == "DELETED" or "deletionTimestamp" in metadata:
                self._by_uid.pop(metadata["uid"], None)
            else:
                self._by_uid[metadata["uid"]] = event.object
                self._added.set()

    async def next(self) -> Document:
        while True:
            await self._added.wait()
            await asyncio.sleep(DEBOUNCE_S)
            if self._by_uid:
                return self._by_uid.pop(next(iter(self._by_uid)))
            self._added.clear()


class PolicyControllers:
    """Runs controller functions, and reports failures in the policies' status. `client` is the control plane's."""

    def __init__(
        self, policies: PythonPolicies, handlers: Handlers, client: AsyncClient, clock: Clock, entropy: Entropy
    ) -> None:
        self._policies = policies
        self._handlers = handlers
        self._client = client.acting_as("policies")
        self._clock = clock
        self._entropy = entropy

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(status.keep_reported(self._policies, self._client, self._clock))
            await self._run_functions()

    async def _run_functions(self) -> None:
        """Keep one task running for each controller function."""
        running: dict[tuple[str, str, int, str], asyncio.Task[None]] = {}
        try:
            while True:
                changed = self._policies.changed
                desired = {
                    (policy.name, policy.uid, policy.generation, function["name"]): (policy, function)
                    for policy in self._policies.present()
                    for function in policy.of_role("controller")
                }
                for key in running.keys() - desired.keys():
                    running.pop(key).cancel()
                for key in desired.keys() - running.keys():
                    running[key] = asyncio.create_task(self._run_function(*desired[key]), name=f"policy {key[0]}")
                try:
                    # Changes are noticed only when the policies are read, so poll in case no write reads them.
                    async with asyncio.timeout(1.0):
                        await changed.wait()
                except TimeoutError:
                    continue
        finally:
            await cancel_all(*running.values())

    async def _run_function(self, policy: LoadedPythonPolicy, function: Function) -> None:
        """Reconcile the objects of one function, until cancelled."""
        caller = Caller(f"system:policy:{policy.name}", frozenset((AUTHENTICATED,)))
        client = AsyncClient(
            LocalTransport(self._handlers, caller),
            actor=f"policy:{policy.name}",
            field_manager=f"policy-{policy.name}",
            entropy=self._entropy,
            lossless=False,
        )
        (kind,) = function["resources"]
        while True:
            try:
                listed = await client.list(kind)
                for document in listed.items:
                    await self._reconcile(client, policy, function, document)
                async with asyncio.timeout(RESYNC_S), asyncio.TaskGroup() as tasks:
                    changes = _Changes()
                    tasks.create_task(changes.collect(client, kind, listed.revision))
                    while True:
                        await self._reconcile(client, policy, function, await changes.next())
            except* TimeoutError:
                pass
            except* ApiError as errors:
                error = errors.exceptions[0]
                # After a change of the kind's definition, list again at once.
                if not (isinstance(error, ApiError) and error.reason == "Expired"):
                    log.warning("policy %s: %s", policy.name, error)
                    await asyncio.sleep(RESYNC_S)

    async def _reconcile(
        self, client: AsyncClient, policy: LoadedPythonPolicy, function: Function, document: Document
    ) -> None:
        """Create or update the objects that should exist alongside an object. Raises ApiError."""
        try:
            dependents = await policy.ask(function, object=document)
        except LoadError:
            await asyncio.sleep(RESYNC_S)  # each further call would start a process in vain
            return
        except PolicyError:
            return
        metadata = document["metadata"]
        owner = {
            "apiVersion": document["apiVersion"],
            "kind": document["kind"],
            "name": metadata["name"],
            "uid": metadata["uid"],
        }
        namespace = metadata.get("namespace") or (metadata["name"] if document["kind"] == "Namespace" else "default")
        for dependent in dependents:
            dependent.setdefault("metadata", {})["ownerReferences"] = [owner]
            for result in await client.apply([dependent], namespace=namespace, server_side=True, force=True):
                if result.error is not None:
                    log.warning("policy %s: %s: %s", policy.name, function["name"], result.error)
