"""Evaluates admission policies through their bindings: matching, parameters and validation actions.

A ValidatingAdmissionPolicy does not change the object. Its binding's actions decide the effect of a failed validation:
Deny refuses, Warn sends the client a warning, Audit is noted in the audit log. An expression that can't be evaluated is
a failed validation, too, unless the policy's failurePolicy is Ignore. A MutatingAdmissionPolicy changes the object
before it is validated, as mutating webhooks do, and before them. All expressions of a policy share a budget of steps
for each request (`steersman_control.registry.policies.evaluation`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from steersman.document import Document
from steersman.errors import REASONS, ApiError, Cause
from steersman_control import registry
from steersman_control.admission import CONNECT, Request, View
from steersman_control.api import audit, conversion
from steersman_control.api.context import ApiContext
from steersman_control.api.webhooks import versions
from steersman_control.api.webhooks.cel_variables import values_of
from steersman_control.api.webhooks.matching import Mutator, matching_resource
from steersman_control.registry import Resource, managedfields
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds import core
from steersman_control.registry.kinds.admissionpolicies import BINDINGS, MUTATING_BINDINGS, MUTATING_POLICIES, POLICIES
from steersman_control.registry.patches import json_patch
from steersman_control.registry.policies.compiled import CompiledPolicy, compile_policy
from steersman_control.registry.policies.evaluation import Failure, evaluate, mutate
from steersman_control.registry.selectors import parsed

# The audit annotation that lists the failures with the action Audit, as a JSON array.
FAILURES: Final = "validation.policy.admission.k8s.io/validation_failure"


@dataclass(frozen=True, slots=True)
class _BoundPolicy:
    """A policy together with one of its bindings."""

    kind: str
    name: str
    spec: Document
    compiled: CompiledPolicy
    binding: str
    binding_spec: Document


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
            cached = self._compiled.get(key)
            if cached is None or cached[0] != text:
                cached = text, compile_policy(document["spec"], ErrorList())
            compiled[key] = cached
        self._compiled = compiled
        self._validating = self._bound(stored, POLICIES, BINDINGS)
        self._mutating = self._bound(stored, MUTATING_POLICIES, MUTATING_BINDINGS)

    def _bound(self, stored: Mapping[str, Document], policies: Resource, bindings: Resource) -> list[_BoundPolicy]:
        bound_policies = []
        for key, binding in sorted(stored.items()):
            if key.startswith(bindings.prefix):
                name = binding["spec"]["policyName"]
                policy = stored.get(policies.key("", name))
                if policy is not None:
                    compiled = self._compiled[policies.key("", name)][1]
                    binding_fields = binding["metadata"]["name"], binding["spec"]
                    bound_policies.append(_BoundPolicy(policies.kind, name, policy["spec"], compiled, *binding_fields))
        return bound_policies

    def mutators(self) -> list[Mutator]:
        """Return the policies that change objects, in the order of their bindings' names."""
        return [
            Mutator(partial(self._mutate, policy), policy.spec.get("reinvocationPolicy") == "IfNeeded")
            for policy in self._mutating
        ]

    async def _mutate(self, policy: _BoundPolicy, request: Request, view: View) -> bool:
        """Let a policy change the object; return whether it applies to the request. Raises ApiError."""
        if request.document is None or request.operation == CONNECT:
            return False
        versioned = await self._matching_request(policy, request, view)
        if versioned is None:
            return False
        for params in await self._parameters(policy, request):
            values = values_of(self._context, versioned, view, request.resource, params)
            failure = mutate(policy.compiled, values, partial(_patched, versioned))
            if failure is not None:
                _refuse(policy, request, failure)
        await versions.change(request, versioned, versioned.subject)
        return True

    async def validate(self, request: Request, view: View) -> None:
        """Evaluate the policies that apply to a request. Raises ApiError, the first refusal."""
        audited: list[Document] = []
        try:
            for policy in self._validating:
                versioned = await self._matching_request(policy, request, view)
                if versioned is None:
                    continue
                for params in await self._parameters(policy, request):
                    values = values_of(self._context, versioned, view, request.resource, params)
                    self._evaluate(policy, request, values, audited)
        finally:
            if audited:
                audit.annotate(FAILURES, registry.text(audited))

    def _evaluate(self, policy: _BoundPolicy, request: Request, values: Document, audited: list[Document]) -> None:
        evaluation = evaluate(policy.compiled, values)
        for key, value in evaluation.annotations.items():
            audit.append(f"{policy.name}/{key}", value)
        for failure in evaluation.failures:
            self._apply_actions(policy, request, failure, audited)
        for failure in evaluation.annotation_errors:
            _refuse(policy, request, failure)

    def _apply_actions(self, policy: _BoundPolicy, request: Request, failure: Failure, audited: list[Document]) -> None:
        """Apply the binding's validation actions to a failure.

        `audited` collects failures for the audit log. Raises ApiError.
        """
        if failure.broken and policy.spec.get("failurePolicy") == "Ignore":
            return
        actions = policy.binding_spec.get("validationActions", ())
        if "Deny" in actions:
            raise _refusal(policy, request, failure)
        if "Warn" in actions:
            request.warnings.append(
                f"Validation failed for {policy.kind} '{policy.name}' with binding '{policy.binding}': {failure.message}"
            )
        if "Audit" in actions:
            audited.append(
                {
                    "message": failure.message,
                    "policy": policy.name,
                    "binding": policy.binding,
                    "expressionIndex": failure.index,
                    "validationActions": actions,
                }
            )

    async def _matching_request(self, policy: _BoundPolicy, request: Request, view: View) -> Request | None:
        """Return the request in the version that a policy's rules name, or None if the policy does not apply to it.
        Raises ApiError.
        """
        equivalents = versions.equivalents(self._context.registry, request.resource)
        matched_resource = matching_resource(
            policy.spec["matchConstraints"], request, view, equivalents, "resourceRules"
        )
        match_resources = policy.binding_spec.get("matchResources")
        if matched_resource is None or (
            match_resources is not None and not _binding_matches(match_resources, request, view, equivalents)
        ):
            return None
        return await versions.seen_as(request, matched_resource)

    async def _parameters(self, policy: _BoundPolicy, request: Request) -> list[Document | None]:
        """Return the parameters to evaluate a policy with, one after the other. Raises ApiError."""
        kind, reference = policy.spec.get("paramKind"), policy.binding_spec.get("paramRef")
        if kind is None or reference is None:
            return [None]
        try:
            resource = self._context.registry.find(api_version=kind["apiVersion"], kind=kind["kind"])
        except ApiError:
            problem = f"failed to find resource referenced by paramKind: '{kind['apiVersion']}, {kind['kind']}'"
            _refuse(policy, request, Failure(problem, broken=True))
            return []
        namespace = ""
        if resource.namespaced:
            namespace = reference.get("namespace") or request.namespace
            if not namespace:
                problem = "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources"
                _refuse(policy, request, Failure(problem, broken=True))
                return []
        elif reference.get("namespace"):
            request.warnings.append(
                f"binding '{policy.binding}' fails in Kubernetes, because {resource.kind} has no namespace: remove "
                "spec.paramRef.namespace"
            )
        store = self._context.store
        parameters: list[Document | None]
        if reference.get("name"):
            kv = await store.get(resource.key(namespace, reference["name"]))
            parameters = [] if kv is None else [await conversion.document_of(resource, kv)]
        else:
            selector = parsed(reference.get("selector") or {})
            kvs = (await store.range(resource.namespace_prefix(namespace))).kvs
            documents = [registry.decode_stored(kv.value) for kv in await conversion.states(resource, kvs)]
            parameters = [
                document for document in documents if selector.matches(document["metadata"].get("labels") or {})
            ]
        if not parameters and reference.get("parameterNotFoundAction") != "Allow":
            problem = "no params found for policy binding with `Deny` parameterNotFoundAction"
            _refuse(policy, request, Failure(f"failed to configure binding: {problem}", broken=True))
        return parameters


def _patched(request: Request, patch_type: str, patch: Any) -> Document:
    """Apply a mutation to the request's object, and return the result. Raises ValueError if it does not apply."""
    resource = {"scale": registry.SCALES, "binding": core.BINDINGS}.get(request.subresource, request.resource)
    try:
        if patch_type == "JSONPatch":
            document = json_patch(registry.copy(request.subject), patch)
        else:
            document = managedfields.merge(resource.shape, request.subject, patch)
        if not isinstance(document, dict) or not isinstance(document.get("metadata"), dict):
            raise ValueError("the result of the patch is not a JSON object")
        document = registry.copy(document)
        resource.normalize_and_default(document, registry.IGNORE)
    except ApiError as error:
        raise ValueError(error.message) from None
    request.document = document
    return document


def _binding_matches(match: Mapping[str, Any], request: Request, view: View, equivalents: Iterable[Resource]) -> bool:
    """Return whether a request satisfies a binding's matchResources.

    A binding without rules matches every resource that its policy matches.
    """
    if not match.get("resourceRules"):
        everything = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*", "*/*"]}
        match = {**match, "resourceRules": [everything]}
    return matching_resource(match, request, view, equivalents, "resourceRules") is not None


def _refuse(policy: _BoundPolicy, request: Request, failure: Failure) -> None:
    """Refuse a request because a policy cannot be evaluated, unless its failurePolicy is Ignore.

    The binding's validation actions do not matter here.
    """
    if policy.spec.get("failurePolicy") != "Ignore":
        raise _refusal(policy, request, failure)


def _refusal(policy: _BoundPolicy, request: Request, failure: Failure) -> ApiError:
    message = f"{policy.kind} '{policy.name}' with binding '{policy.binding}' denied request: {failure.message}"
    resource = request.resource
    reason = "Forbidden" if policy.kind == MUTATING_POLICIES.kind else failure.reason
    return ApiError(
        reason if reason in REASONS else "Invalid",
        f'{resource.qualified} "{request.name}" is forbidden: {message}',
        group=resource.group,
        kind=resource.plural,
        name=request.name,
        causes=(Cause("", message, ""),),
    )
