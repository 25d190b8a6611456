"""Runs the validating and mutating functions of PythonPolicies, before admission webhooks and CEL policies.

Each write checks whether the policies have changed, in the state that it is planned on, as it does for webhooks
(`steersman_control.api.webhooks.admission`). A host that cannot sandbox policies refuses new and changed policies.

A function that fails refuses the request, as a webhook with `failurePolicy: Fail` does. That includes a time-out and a
file that cannot be loaded. The owner must still be able to repair the policy, and nodes must stay up. So policies never
see writes to policies, and a failure only adds a warning to agents' writes and to members' writes to Nodes and Leases.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from steersman.document import Document
from steersman.errors import Cause
from steersman_common.pythonpolicies import failure_message, reported_failure
from steersman_control import registry
from steersman_control.admission import Request, View
from steersman_control.api.context import ApiContext, DynamicAdmission
from steersman_control.api.pythonpolicies.definition import GROUP, PLURAL, PREFIX
from steersman_control.api.pythonpolicies.loaded import Function, LoadedPythonPolicy
from steersman_control.api.pythonpolicies.process import PolicyError, SandboxError, check_sandbox
from steersman_control.registry import Resource
from steersman_control.store.interface import Watch

AT_ONCE: Final = 8  # concurrent calls to different policies
IMMUTABLE_METADATA: Final = ("name", "namespace", "uid", "resourceVersion")


class PythonPolicies:
    """A member's PythonPolicies, and the admission that runs after them (`following`).

    Attributes:
        reported_failures: the failure in each policy's stored status, by the policy's name.
        changed: set at the next change of the policies; each change has an event of its own.
        trusted: policies may run without a sandbox. Only for a user's own tests, on the user's machine.
    """

    def __init__(
        self, context: ApiContext, following: DynamicAdmission, *, trusted: bool = False, is_simulation: bool = False
    ) -> None:
        self.reported_failures: dict[str, str | None] = {}
        self.changed = asyncio.Event()
        self.trusted = trusted
        self._is_simulation = is_simulation
        self._context = context
        self._following = following
        self._has_sandbox = False
        self._watch: Watch | None = None
        self._policies: dict[str, LoadedPythonPolicy] = {}
        self._threads = ThreadPoolExecutor(AT_ONCE, "policy")

    def present(self) -> list[LoadedPythonPolicy]:
        """Return the current policies, sorted by name."""
        store = self._context.store
        watch, self._watch = self._watch, None
        events = watch.drain() if watch is not None else None
        if watch is None or events is None:
            # This is the first call, or the watch has missed events. Start a new watch, and reload below.
            watch = store.watch(PREFIX, store.revision)
            watch.drain()
        if events or events is None:
            self._load({kv.key: registry.decode_stored(kv.value) for kv in store.present(PREFIX).kvs})
        self._watch = watch
        return list(self._policies.values())

    def _load(self, documents: dict[str, Document]) -> None:
        previous, self._policies = self._policies, {}
        self.reported_failures = {}
        for key, document in sorted(documents.items()):
            loaded, metadata = previous.get(key), document["metadata"]
            if loaded is None or (loaded.uid, loaded.generation) != (metadata["uid"], metadata.get("generation", 1)):
                loaded = LoadedPythonPolicy(
                    document,
                    self._threads,
                    self._context.clock,
                    trusted=self.trusted,
                    is_simulation=self._is_simulation,
                )
            self._policies[key] = loaded
            self.reported_failures[loaded.name] = reported_failure(document)
        for key, policy in previous.items():
            if self._policies.get(key) is not policy:
                policy.retire()
        if self._policies != previous:
            self.changed.set()
            self.changed = asyncio.Event()

    def _functions_for(self, resource: Resource, *roles: str) -> list[tuple[LoadedPythonPolicy, Function]]:
        if _is_policy(resource):
            return []  # otherwise a broken policy could not be repaired
        policies = self.present()
        return [
            (policy, function)
            for policy in policies
            for function in policy.of_role(*roles)
            if resource.qualified in function.get("resources", ())
        ]

    # --- control.api.context.DynamicAdmission ---

    def concerns(self, resource: Resource) -> bool:
        """Return whether any policy or webhook may apply to a resource."""
        if _is_policy(resource) or (self.present() and self._functions_for(resource, "validate", "mutate")):
            return True
        return self._following.concerns(resource)

    async def mutate(self, request: Request, view: View, answers: dict[bytes, Any]) -> None:
        """Let policies, then webhooks, change the object. Raises ApiError."""
        if request.document is not None and not request.subresource:
            for policy, function in self._functions_for(request.resource, "mutate"):
                changed = await self._call(policy, function, request)
                if changed is not None:
                    metadata = request.document["metadata"]
                    changed["metadata"] |= {name: metadata[name] for name in IMMUTABLE_METADATA if name in metadata}
                    request.document = changed
        if self._following.concerns(request.resource):
            await self._following.mutate(request, view, answers)

    async def validate(self, request: Request, view: View, answers: dict[bytes, Any]) -> None:
        """Let policies, then webhooks, refuse the object. Raises ApiError."""
        if _is_policy(request.resource) and not self.trusted:
            await self._require_sandbox(request)
        if not request.subresource:
            for policy, function in self._functions_for(request.resource, "validate"):
                reason = await self._call(policy, function, request)
                if reason:
                    error = request.forbidden(f"policy {policy.name!r} ({function['name']}): {reason}")
                    error.causes = (Cause("PythonPolicy", str(reason)),)
                    raise error
        if self._following.concerns(request.resource):
            await self._following.validate(request, view, answers)

    async def _require_sandbox(self, request: Request) -> None:
        """Refuse a policy that could not run here. Deleting a policy, or changing its metadata, always works."""
        if (
            self._has_sandbox
            or request.document is None
            or request.document.get("spec") == (request.old or {}).get("spec")
        ):
            return
        try:
            await asyncio.get_running_loop().run_in_executor(self._threads, check_sandbox)
        except SandboxError as error:
            raise request.forbidden(str(error)) from None
        self._has_sandbox = True

    async def _call(self, policy: LoadedPythonPolicy, function: Function, request: Request) -> Any:
        """Call a function if it handles this operation. Raises ApiError if it fails, unless the request is exempt."""
        if request.operation not in function.get("operations", ()):
            return None
        if policy.is_stalled and _is_exempt(request):  # otherwise a batch of such writes would time out
            request.warnings.append(f"policy {policy.name!r} was skipped, because it does not respond")
            return None
        summary = {
            "operation": request.operation,
            "user": request.user,
            "groups": sorted(request.caller.groups),
            "namespace": request.namespace,
            "old": request.old,
            "dry_run": request.dry_run,
        }
        try:
            return await policy.ask(function, object=request.subject, request=summary)
        except PolicyError as error:
            message = failure_message(policy.name, function["name"], error)
        if _is_exempt(request):
            request.warnings.append(message)
            return None
        refusal = request.forbidden(message)
        refusal.causes = (Cause("PythonPolicyFailed", message),)
        raise refusal

    def close(self) -> None:
        """End all processes."""
        for policy in self._policies.values():
            policy.close()
        self._threads.shutdown(wait=False)


def _is_policy(resource: Resource) -> bool:
    return resource.qualified == f"{PLURAL}.{GROUP}"


def _is_exempt(request: Request) -> bool:
    """Return whether a request succeeds although a policy fails on it."""
    caller = request.caller
    if caller.node or caller.relays_agents:
        return True
    return caller.is_member and (request.concerns("nodes") or request.concerns("leases", "coordination.k8s.io"))
