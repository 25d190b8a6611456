"""Compiled admission policies: CEL programs over a request's object, old object, parameters, namespace and authorizer.

A ValidatingAdmissionPolicy has validations, a MutatingAdmissionPolicy mutations; `variables` and `matchConditions` are the same.

Objects are of no declared type here (a policy is for many kinds), so fields are looked up when it runs. `variables` are
evaluated when first used, in the order in which they may use each other. Source: KEP-3488, KEP-3962.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Final

from control import cel
from control.cel import authorizer, types
from control.registry.fielderrors import ErrorList, at

REQUEST_BUDGET: Final = 2_000_000  # steps of all of a policy's expressions on one request: a second at the very worst

_VERSIONED = types.Type(
    "object", name="kubernetes.GroupVersionKind", fields=dict.fromkeys(("group", "version", "kind"), types.STRING)
)
_RESOURCE = types.Type(
    "object",
    name="kubernetes.GroupVersionResource",
    fields=dict.fromkeys(("group", "version", "resource"), types.STRING),
)
_USER = types.Type(
    "object",
    name="kubernetes.UserInfo",
    fields={
        "username": types.STRING,
        "uid": types.STRING,
        "groups": types.list_of(types.STRING),
        "extra": types.map_of(types.STRING, types.list_of(types.STRING)),
    },
)
REQUEST: Final = types.Type(
    "object",
    name="kubernetes.AdmissionRequest",
    fields={
        "kind": _VERSIONED,
        "resource": _RESOURCE,
        "subResource": types.STRING,
        "requestKind": _VERSIONED,
        "requestResource": _RESOURCE,
        "requestSubResource": types.STRING,
        "name": types.STRING,
        "namespace": types.STRING,
        "operation": types.STRING,
        "userInfo": _USER,
        "dryRun": types.BOOL,
        "options": types.DYN,
    },
)
POLICY_TYPES: Final[Mapping[str, types.Type]] = {
    "object": types.DYN,
    "oldObject": types.DYN,
    "request": REQUEST,
    "authorizer": authorizer.TYPE,
    "params": types.DYN,
    "namespaceObject": types.DYN,
}
# What mutations are made of, and their types by patchType.
_OBJECT: Final = types.Type("object", name="Object")
_OPERATION: Final = types.Type(
    "object",
    name="JSONPatch",
    fields={"op": types.STRING, "path": types.STRING, "from": types.STRING, "value": types.DYN},
)
_CONSTRUCTS: Final = {"Object": _OBJECT, "JSONPatch": _OPERATION}
_CHANGES: Final = {"ApplyConfiguration": _OBJECT, "JSONPatch": types.list_of(_OPERATION)}
# The field that holds each type of patch.
PATCHES: Final[Mapping[str, str]] = {"ApplyConfiguration": "applyConfiguration", "JSONPatch": "jsonPatch"}


@lru_cache(2048)
def condition(expression: str) -> cel.Program:
    """A compiled matchCondition of a webhook or a policy. Raises CompileError."""
    return cel.compile_expression(expression, POLICY_TYPES, types.BOOL)


def condition_problem(expression: str) -> str | None:
    """Why an expression can't be a matchCondition; None: it can."""
    try:
        condition(expression)
    except cel.ResultTypeError as error:
        return str(error)
    except cel.CompileError as error:
        return f"compilation failed: {error}"
    return None


@dataclass(frozen=True, slots=True)
class Check:
    """One validation."""

    text: str
    program: cel.Program
    message: str
    message_program: cel.Program | None
    reason: str


@dataclass(frozen=True, slots=True)
class Mutation:
    """One change: a part of the object that is merged into it ("ApplyConfiguration"), or operations on it ("JSONPatch")."""

    patch_type: str
    program: cel.Program


@dataclass(eq=False)
class CompiledPolicy:
    """A compiled policy."""

    variables: list[tuple[str, cel.Program]] = field(default_factory=list)
    conditions: list[tuple[str, cel.Program]] = field(default_factory=list)
    checks: list[Check] = field(default_factory=list)
    annotations: list[tuple[str, cel.Program]] = field(default_factory=list)
    mutations: list[Mutation] = field(default_factory=list)


def compile_policy(spec: Mapping[str, Any], errors: ErrorList, of_object: types.Type = types.DYN) -> CompiledPolicy:
    """Compile a policy's expressions; those that do not compile are reported. `of_object`: the type of the objects, if
    it is known.
    """
    policy = CompiledPolicy()
    known: dict[str, types.Type] = {}
    if spec.get("paramKind") is None:
        given = {name: kind for name, kind in POLICY_TYPES.items() if name != "params"}
    else:
        given = dict(POLICY_TYPES)

    given |= {"object": of_object, "oldObject": of_object}

    def compiled(text: Any, path: str, result: types.Type | tuple[types.Type, ...]) -> cel.Program | None:
        if not isinstance(text, str) or not text.strip():
            errors.required(path, "expression is not specified")
            return None
        environment = {**given, "variables": types.Type("object", name="variables", fields=dict(known))}
        try:
            return cel.compile_expression(text, environment, result, _CONSTRUCTS if "mutations" in spec else None)
        except cel.ResultTypeError as error:
            errors.invalid(path, text, str(error))
        except cel.CompileError as error:
            errors.invalid(path, text, f"compilation failed: {error}")
        return None

    for index, one in enumerate(spec.get("variables") or ()):
        path = at("spec.variables", index)
        name = one.get("name", "")
        if not name.isidentifier() or not name.isascii():
            errors.invalid(f"{path}.name", name, "name is not a valid CEL identifier")
            continue
        if name in known:
            errors.duplicate(f"{path}.name", name)
        program = compiled(one.get("expression"), f"{path}.expression", types.DYN)
        if program is not None:
            policy.variables.append((name, program))
            known[name] = program.type
    for index, one in enumerate(spec.get("matchConditions") or ()):
        if one.get("expression") and condition_problem(one["expression"]) is None:
            policy.conditions.append((str(one.get("name", index)), condition(one["expression"])))
    for index, one in enumerate(spec.get("validations") or ()):
        path = at("spec.validations", index)
        program = compiled(one.get("expression"), f"{path}.expression", types.BOOL)
        message = None
        if one.get("messageExpression"):
            message = compiled(one["messageExpression"], f"{path}.messageExpression", types.STRING)
        if program is not None:
            text = str(one["expression"]).strip()
            policy.checks.append(
                Check(
                    text, program, str(one.get("message") or "").strip(), message, str(one.get("reason") or "Invalid")
                )
            )
    for index, one in enumerate(spec.get("auditAnnotations") or ()):
        path = at("spec.auditAnnotations", index)
        if not one.get("key"):
            errors.required(f"{path}.key")
        program = compiled(one.get("valueExpression"), f"{path}.valueExpression", (types.STRING, types.NULL))
        if program is not None:
            policy.annotations.append((str(one.get("key")), program))
    for index, one in enumerate(spec.get("mutations") or ()):
        if name := PATCHES.get(one.get("patchType", "")):
            path = f"{at('spec.mutations', index)}.{name}"
            program = compiled(
                (one.get(name) or {}).get("expression"), f"{path}.expression", _CHANGES[one["patchType"]]
            )
            if program is not None:
                policy.mutations.append(Mutation(one["patchType"], program))
    return policy


class Variables(dict[str, Any]):
    """A policy's variables of one request, evaluated when first used."""

    def __init__(self, policy: CompiledPolicy, values: Mapping[str, Any], budget: list[int]) -> None:
        super().__init__()
        self._programs = dict(policy.variables)
        self._values = values
        self._budget = budget

    def __missing__(self, name: str) -> Any:
        program = self._programs.get(name)
        if program is None:
            raise KeyError(name)
        value = self[name] = program.run({**self._values, "variables": self}, self._budget)
        return value


@dataclass(frozen=True, slots=True)
class Failure:
    """A validation that a request fails; `broken`: it could not be evaluated, so the failurePolicy decides."""

    message: str
    reason: str = "Invalid"
    broken: bool = False
    index: int = 0  # of the validation in the policy


def applies(policy: CompiledPolicy, values: Mapping[str, Any], budget: list[int]) -> bool | Failure:
    """Whether a policy's matchConditions hold; a Failure if one raises an error and none of the others is false."""
    failure: Failure | None = None
    for name, program in policy.conditions:
        try:
            if program.run(values, budget) is not True:
                return False
        except cel.EvaluationError as error:
            failure = failure or Failure(f"failed to evaluate match condition {name!r}: {error}", broken=True)
    return failure or True


def evaluate(policy: CompiledPolicy, values: Mapping[str, Any]) -> tuple[bool, list[Failure], dict[str, str]]:
    """Whether a policy applies to a request, the validations that fail, and its audit annotations."""
    budget = [REQUEST_BUDGET]
    values = {**values, "variables": Variables(policy, values, budget)}
    applying = applies(policy, values, budget)
    if applying is not True:
        return (True, [applying], {}) if applying else (False, [], {})
    failures: list[Failure] = []
    for index, check in enumerate(policy.checks):
        try:
            if check.program.run(values, budget) is True:
                continue
        except cel.EvaluationError as error:
            failures.append(Failure(f"expression '{check.text}' resulted in error: {error}", broken=True, index=index))
            continue
        message = check.message or f"failed expression: {check.text}"
        if check.message_program is not None:
            try:
                result = check.message_program.run(values, budget)
                message = (
                    result.strip() if isinstance(result, str) and result.strip() and "\n" not in result else message
                )
            except cel.EvaluationError:
                pass  # fall back to the validation's own message
        failures.append(Failure(message, check.reason, index=index))
    annotations: dict[str, str] = {}
    for key, program in policy.annotations:
        try:
            value = program.run(values, budget)
        except cel.EvaluationError as error:
            failures.append(Failure(f"audit annotation {key!r}: {error}", broken=True))
            continue
        if isinstance(value, str) and value:
            annotations[key] = value
    return True, failures, annotations


def changes(policy: CompiledPolicy, values: dict[str, Any], change: Callable[[str, Any], Any]) -> Failure | None:
    """Have `change` make each of a policy's mutations, given the patch type and the patch; it returns the resulting
    object, which the next mutation sees. Returns the error, if any.
    """
    budget = [REQUEST_BUDGET]
    applying = applies(policy, {**values, "variables": Variables(policy, values, budget)}, budget)
    if applying is not True:
        return applying or None
    for mutation in policy.mutations:
        try:
            patch = mutation.program.run({**values, "variables": Variables(policy, values, budget)}, budget)
            values["object"] = change(mutation.patch_type, cel.to_json(patch))
        except (cel.EvaluationError, ValueError) as error:
            return Failure(f"expression '{mutation.program.source.strip()}' resulted in error: {error}", broken=True)
    return None
