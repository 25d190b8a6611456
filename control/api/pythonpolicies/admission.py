"""Runs the validating and mutating functions of PythonPolicies, before admission webhooks and CEL policies.

Each write checks whether the policies have changed, in the state that it is planned on, as it does for webhooks
(`control.api.webhooks.admission`). Policies fail open: the write continues, with a warning that names the policy. A
policy that fails three times in a row is disabled until its source changes. Its Working condition records that, so the
next leader also knows. A host that cannot sandbox policies refuses new and changed policies.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from control import registry
from control.admission import Request, View
from control.api.context import ApiContext, DynamicAdmission
from control.api.pythonpolicies.definition import GROUP, PLURAL, PREFIX, WORKING
from control.api.pythonpolicies.process import PolicyError, PolicyProcess, SandboxError, check_sandbox
from control.registry import Resource
from control.store.interface import Watch
from steersman.document import Document
from steersman.errors import Cause

log = logging.getLogger("control.policies")

FAILURES_MAX: Final = 3  # consecutive failures after which a policy is disabled
AT_ONCE: Final = 8  # concurrent calls to different policies
IMMUTABLE_METADATA: Final = ("name", "namespace", "uid", "resourceVersion")
Function = Mapping[str, Any]


class LoadedPythonPolicy:
    """One PythonPolicy. `off` is the reason why it was disabled, or "" while it is enabled."""

    def __init__(
        self,
        document: Document,
        threads: ThreadPoolExecutor,
        on_change: Callable[[LoadedPythonPolicy], None],
        trusted: bool,
    ) -> None:
        metadata, spec = document["metadata"], document["spec"]
        self.name: str = metadata["name"]
        self.uid: str = metadata["uid"]
        self.generation: int = metadata.get("generation", 1)
        self.functions: list[Function] = spec["functions"]
        self.off = _disabled_reason(document)
        self.admission_failure = ""  # the last one, for forecasts
        self._process = PolicyProcess(
            self.name, spec["source"], spec.get("timeoutSeconds", 1), spec.get("memoryMiB", 256) << 20, trusted=trusted
        )
        self._threads = threads
        self._on_change = on_change
        self._failures = 0

    def of_role(self, *roles: str) -> Iterator[Function]:
        """Return the policy's functions with these roles. A disabled policy has none."""
        return (function for function in self.functions if not self.off and function["role"] in roles)

    async def ask(self, function: Function, **arguments: Any) -> Any:
        """Call a function and return its result. Raises PolicyError."""
        call = {"function": function["name"], **arguments}
        try:
            result = await asyncio.get_running_loop().run_in_executor(self._threads, self._process.ask, call)
        except PolicyError as error:
            self._failures += 1
            log.warning("policy %s: %s: %s", self.name, function["name"], error)
            if self._failures >= FAILURES_MAX and not self.off:
                self.off = f"{function['name']}: {error}"
                self._on_change(self)
            raise
        self._failures = 0
        return result

    def close(self) -> None:
        """Stop the policy's process."""
        self._threads.submit(self._process.close)


class PythonPolicies:
    """A member's PythonPolicies, and the admission that runs after them (`following`).

    Attributes:
        switched_off: is called with each policy that is switched off.
        changed: set at the next change of the policies; each change has an event of its own.
        trusted: policies may run without a sandbox. Only for a user's own tests, on the user's machine.
    """

    def __init__(self, context: ApiContext, following: DynamicAdmission, *, trusted: bool = False) -> None:
        self.switched_off: Callable[[LoadedPythonPolicy], None] = lambda _: None
        self.changed = asyncio.Event()
        self.trusted = trusted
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
        for key, document in sorted(documents.items()):
            loaded, metadata = previous.get(key), document["metadata"]
            if loaded and (loaded.uid, loaded.generation) == (metadata["uid"], metadata.get("generation", 1)):
                self._policies[key] = previous.pop(key)
            else:
                self._policies[key] = LoadedPythonPolicy(document, self._threads, self._notify, self.trusted)
        for policy in previous.values():
            policy.close()
        self.changed.set()
        self.changed = asyncio.Event()

    def _notify(self, policy: LoadedPythonPolicy) -> None:
        self.switched_off(policy)  # look the callback up when it is called

    def _functions_for(self, resource: Resource, *roles: str) -> list[tuple[LoadedPythonPolicy, Function]]:
        if resource.group == GROUP:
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
                if isinstance(changed, dict) and isinstance(changed.get("metadata"), dict):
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
        """Call a function if it handles this operation. If it fails, add a warning and return None."""
        if request.operation not in function.get("operations", ()):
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
            policy.admission_failure = f"{function['name']} fails on {request.resource.qualified}: {error}"
            request.warnings.append(
                f"policy {policy.name!r} was not heeded, because {function['name']} failed: {error}"
            )
            return None

    def close(self) -> None:
        """End all processes."""
        for policy in self._policies.values():
            policy.close()
        self._threads.shutdown(wait=False)


def _is_policy(resource: Resource) -> bool:
    return resource.qualified == f"{PLURAL}.{GROUP}"


def _disabled_reason(document: Document) -> str:
    """Return why the status marks this generation of a policy as disabled, or "" if it does not."""
    for condition in (document.get("status") or {}).get("conditions", ()):
        is_current = condition.get("observedGeneration") == document["metadata"].get("generation", 1)
        if condition["type"] == WORKING and condition["status"] == "False" and is_current:
            return str(condition.get("message") or "the policy is disabled")
    return ""
