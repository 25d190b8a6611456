"""Evaluates admission policies through their bindings: matching, parameters and validation actions.

A ValidatingAdmissionPolicy only looks. Its binding's actions say what a failed validation leads to: Deny refuses, Warn
sends the client a warning, Audit is noted in the audit log. An expression that can't be evaluated is a failed
validation, too, unless the policy's failurePolicy is Ignore. A MutatingAdmissionPolicy changes the object before it is
validated, as mutating webhooks do, and before them. All expressions of a policy share a budget of steps for each
request (`control.registry.policies.compiled`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from control import registry
from control.admission import CONNECT, Request, View
from control.api import audit
from control.api.context import ApiContext
from control.api.webhooks import versions
from control.api.webhooks.cel_variables import values_of
from control.api.webhooks.matching import Mutator, resource_wanted
from control.registry import Resource, managedfields
from control.registry.fielderrors import ErrorList
from control.registry.kinds.admissionpolicies import BINDINGS, MUTATING_BINDINGS, MUTATING_POLICIES, POLICIES
from control.registry.patches import json_patch
from control.registry.policies.compiled import CompiledPolicy, Failure, changes, compile_policy, evaluate
from control.registry.selectors import parsed
from steersman.errors import REASONS, ApiError, Cause

# Annotation: those with the action Audit, a JSON array.
FAILURES: Final = "validation.policy.admission.k8s.io/validation_failure"
Document = dict[str, Any]


@dataclass(frozen=True, slots=True)
class _BoundPolicy:
    """A policy as one binding puts it to use."""

    kind: str
    name: str
    spec: Document
    compiled: CompiledPolicy
    binding: str
    bound: Document


class Policies:
    """The policies in force."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context
        self._validating: list[_BoundPolicy] = []
        self._mutating: list[_BoundPolicy] = []
        self._compiled: dict[str, tuple[str, CompiledPolicy]] = {}  # by key: its source and the compiled policy

    def __bool__(self) -> bool:
        return bool(self._validating or self._mutating)

    def arrange(self, stored: Mapping[str, Document]) -> None:
        """Load the configurations from the store."""
        compiled: dict[str, tuple[str, CompiledPolicy]] = {}
        for key, document in stored.items():
            if not key.startswith((POLICIES.prefix, MUTATING_POLICIES.prefix)):
                continue
            text = registry.text(document["spec"])
            known = self._compiled.get(key)
            if known is None or known[0] != text:
                known = text, compile_policy(document["spec"], ErrorList())
            compiled[key] = known
        self._compiled = compiled
        self._validating = self._bound(stored, POLICIES, BINDINGS)
        self._mutating = self._bound(stored, MUTATING_POLICIES, MUTATING_BINDINGS)

    def _bound(self, stored: Mapping[str, Document], policies: Resource, bindings: Resource) -> list[_BoundPolicy]:
        found = []
        for key, binding in sorted(stored.items()):
            if key.startswith(bindings.prefix):
                name = binding["spec"]["policyName"]
                policy = stored.get(policies.key("", name))
                if policy is not None:
                    compiled = self._compiled[policies.key("", name)][1]
                    of_binding = binding["metadata"]["name"], binding["spec"]
                    found.append(_BoundPolicy(policies.kind, name, policy["spec"], compiled, *of_binding))
        return found

    def mutators(self) -> list[Mutator]:
        """The policies that change objects, in the order of their bindings' names."""
        return [
            Mutator(partial(self._change, one), one.spec.get("reinvocationPolicy") == "IfNeeded")
            for one in self._mutating
        ]

    async def _change(self, one: _BoundPolicy, request: Request, view: View) -> bool:
        """Let a policy change the object; return whether it applies to the request. Raises ApiError."""
        if request.document is None or request.operation == CONNECT:
            return False
        seen = await self._as_wanted(one, request, view)
        if seen is None:
            return False
        for params in await self._parameters(one, request):
            values = values_of(self._context, seen, view, request.resource, params)
            failure = changes(one.compiled, values, partial(_patched, seen))
            if failure is not None:
                _refuse(one, request, failure)
        await versions.change(request, seen, seen.subject)
        return True

    async def validate(self, request: Request, view: View) -> None:
        """Evaluate what applies to a request. Raises ApiError, the first refusal."""
        audited: list[Document] = []
        try:
            for one in self._validating:
                seen = await self._as_wanted(one, request, view)
                if seen is None:
                    continue
                for params in await self._parameters(one, request):
                    values = values_of(self._context, seen, view, request.resource, params)
                    self._evaluate(one, request, values, audited)
        finally:
            if audited:
                audit.annotate(FAILURES, registry.text(audited))

    def _evaluate(self, one: _BoundPolicy, request: Request, values: Document, audited: list[Document]) -> None:
        applies, failures, annotations = evaluate(one.compiled, values)
        if not applies:
            return
        for key, value in annotations.items():
            audit.append(f"{one.name}/{key}", value)
        for failure in failures:
            self._follow_up(one, request, failure, audited)

    def _follow_up(self, one: _BoundPolicy, request: Request, failure: Failure, audited: list[Document]) -> None:
        """Do what the binding says about a failure; `audited` collects the failures for the audit log. Raises ApiError."""
        if failure.broken and one.spec.get("failurePolicy") == "Ignore":
            return
        actions = one.bound.get("validationActions", ())
        if "Deny" in actions:
            raise _refusal(one, request, failure)
        if "Warn" in actions:
            request.warnings.append(
                f"Validation failed for {one.kind} '{one.name}' with binding '{one.binding}': {failure.message}"
            )
        if "Audit" in actions:
            audited.append(
                {
                    "message": failure.message,
                    "policy": one.name,
                    "binding": one.binding,
                    "expressionIndex": failure.index,
                    "validationActions": actions,
                }
            )

    async def _as_wanted(self, one: _BoundPolicy, request: Request, view: View) -> Request | None:
        """The request in the version that a policy's rules name; None: the policy does not apply to it. Raises ApiError."""
        others = versions.equivalents(self._context.registry, request.resource)
        wanted = resource_wanted(one.spec["matchConstraints"], request, view, others, "resourceRules")
        narrowed = one.bound.get("matchResources")
        if wanted is None or (narrowed is not None and not _narrows(narrowed, request, view, others)):
            return None
        return await versions.seen_as(request, wanted)

    async def _parameters(self, one: _BoundPolicy, request: Request) -> list[Document | None]:
        """The parameters to evaluate a policy with, one after the other. Raises ApiError."""
        kind, reference = one.spec.get("paramKind"), one.bound.get("paramRef")
        if kind is None or reference is None:
            return [None]
        try:
            resource = self._context.registry.find(api_version=kind["apiVersion"], kind=kind["kind"])
        except ApiError:
            why = f"failed to find resource referenced by paramKind: '{kind['apiVersion']}, {kind['kind']}'"
            _refuse(one, request, Failure(why, broken=True))
            return []
        namespace = ""
        if resource.namespaced:
            namespace = reference.get("namespace") or request.namespace
            if not namespace:
                why = "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
                _refuse(one, request, Failure(why, broken=True))
                return []
        store = self._context.store
        found: list[Document | None]
        if reference.get("name"):
            kv = await store.get(resource.key(namespace, reference["name"]))
            found = [] if kv is None else [registry.decode_stored(kv.value)]
        else:
            selector = parsed(reference.get("selector") or {})
            documents = [
                registry.decode_stored(kv.value) for kv in (await store.range(resource.namespace_prefix(namespace))).kvs
            ]
            found = [one for one in documents if selector.matches(one["metadata"].get("labels") or {})]
        if not found and reference.get("parameterNotFoundAction") != "Allow":
            why = "no params found for policy binding with `Deny` parameterNotFoundAction"
            _refuse(one, request, Failure(f"failed to configure binding: {why}", broken=True))
        return found


def _patched(request: Request, patch_type: str, patch: Any) -> Document:
    """The object with a mutation made, as the next one sees it. Raises ValueError: it does not fit the object."""
    resource = registry.SCALES if request.subresource == "scale" else request.resource
    try:
        if patch_type == "JSONPatch":
            document = json_patch(registry.copy(request.subject), patch)
        else:
            document = managedfields.merged(resource.shape, request.subject, patch)
        if not isinstance(document, dict) or not isinstance(document.get("metadata"), dict):
            raise ValueError("the result of the patch is not a JSON object")
        document = registry.copy(document)
        resource.normalize_and_default(document, registry.IGNORE)
    except ApiError as error:
        raise ValueError(error.message) from None
    request.document = document
    return document


def _narrows(match: Mapping[str, Any], request: Request, view: View, others: Iterable[Resource]) -> bool:
    """Whether a binding's matchResources let a request through; without rules they match everything that the policy does."""
    if not match.get("resourceRules"):
        everything = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*", "*/*"]}
        match = {**match, "resourceRules": [everything]}
    return resource_wanted(match, request, view, others, "resourceRules") is not None


def _refuse(one: _BoundPolicy, request: Request, failure: Failure) -> None:
    """Refuse a request that a policy can't be put to use for, whatever its binding's actions.

    Its failurePolicy may be Ignore; then nothing happens.
    """
    if one.spec.get("failurePolicy") != "Ignore":
        raise _refusal(one, request, failure)


def _refusal(one: _BoundPolicy, request: Request, failure: Failure) -> ApiError:
    message = f"{one.kind} '{one.name}' with binding '{one.binding}' denied request: {failure.message}"
    resource = request.resource
    reason = "Forbidden" if failure.broken else failure.reason
    return ApiError(
        reason if reason in REASONS else "Invalid",
        f'{resource.qualified} "{request.name}" is forbidden: {message}',
        group=resource.group,
        kind=resource.plural,
        name=request.name,
        causes=(Cause("", message, ""),),
    )
