"""Compiles the CEL expressions of admission policies, and the match conditions of webhooks.

A ValidatingAdmissionPolicy has validations, and a MutatingAdmissionPolicy has mutations. Both have `matchConditions`,
and `variables`, each of which may refer to earlier ones. Source: KEP-3488, KEP-3962.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Final

from steersman_control import cel
from steersman_control.cel import types
from steersman_control.registry.expressions import report_compile_error, report_refusal
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.policies import environment

# The field that holds each type of patch.
PATCHES: Final[Mapping[str, str]] = {"ApplyConfiguration": "applyConfiguration", "JSONPatch": "jsonPatch"}


@dataclass(frozen=True, slots=True)
class Validation:
    """One compiled entry of a policy's spec.validations."""

    program: cel.Program
    message: str
    message_program: cel.Program | None
    reason: str


@dataclass(frozen=True, slots=True)
class Mutation:
    """A compiled mutation. `patch_type` is "ApplyConfiguration" or "JSONPatch"."""

    patch_type: str
    program: cel.Program


@dataclass(eq=False)
class CompiledPolicy:
    """A policy's programs. The variables are by name, and the audit annotations come with their keys."""

    variables: dict[str, cel.Program] = field(default_factory=dict)
    conditions: list[cel.Program] = field(default_factory=list)
    validations: list[Validation] = field(default_factory=list)
    annotations: list[tuple[str, cel.Program]] = field(default_factory=list)
    mutations: list[Mutation] = field(default_factory=list)


@lru_cache(2048)
def condition(expression: str, *, has_params: bool = False) -> cel.Program:
    """Compile a matchCondition of a webhook or a policy. Raises CompileError."""
    variables = environment.new_variables(has_params=has_params)
    return cel.compile_expression(expression, variables, types.BOOL, stored_variables=environment.STORED_VARIABLES)


def validate_condition(expression: str, path: str, errors: ErrorList, *, has_params: bool) -> None:
    try:
        report_refusal(condition(expression, has_params=has_params), path, errors)
    except cel.CompileError as error:
        report_compile_error(expression, error, path, errors)


def compile_policy(spec: Mapping[str, Any], errors: ErrorList, object_type: types.Type = types.DYN) -> CompiledPolicy:
    """Compile a policy's expressions, and add compilation errors to `errors`. `object_type` enables type checking."""
    compiler = _PolicyCompiler(spec, errors, object_type)
    for index, variable in enumerate(spec.get("variables") or ()):
        compiler.add_variable(variable, at("spec.variables", index))
    for match_condition in spec.get("matchConditions") or ():
        compiler.add_condition(match_condition)
    for index, validation in enumerate(spec.get("validations") or ()):
        compiler.add_validation(validation, at("spec.validations", index))
    for index, annotation in enumerate(spec.get("auditAnnotations") or ()):
        compiler.add_annotation(annotation, at("spec.auditAnnotations", index))
    for index, mutation in enumerate(spec.get("mutations") or ()):
        compiler.add_mutation(mutation, at("spec.mutations", index))
    return compiler.policy


class _PolicyCompiler:
    """Adds the parts of a spec to `policy`, and leaves out those that do not compile."""

    def __init__(self, spec: Mapping[str, Any], errors: ErrorList, object_type: types.Type) -> None:
        self.policy = CompiledPolicy()
        self._errors = errors
        self._object_type = object_type
        self._has_params = spec.get("paramKind") is not None
        self._constructs = environment.CONSTRUCTIBLE_TYPES if "mutations" in spec else None
        self._variable_types: dict[str, types.Type] = {}

    def add_variable(self, variable: Mapping[str, Any], path: str) -> None:
        name = variable.get("name", "")
        if not name.isidentifier() or not name.isascii():
            self._errors.invalid(f"{path}.name", name, "must be a valid CEL identifier")
            return
        if cel.is_reserved(name):
            with self._errors.stricter():
                self._errors.invalid(f"{path}.name", name, "must be a valid CEL identifier, and this word is reserved")
        if name in self.policy.variables:
            self._errors.duplicate(f"{path}.name", name)
        if program := self._compile(variable.get("expression"), f"{path}.expression", types.DYN):
            self.policy.variables[name] = program
            self._variable_types[name] = environment.variable_type(program.type)

    def add_condition(self, match_condition: Mapping[str, Any]) -> None:
        try:
            program = condition(match_condition.get("expression", ""), has_params=self._has_params)
        except cel.CompileError:
            return  # `validate_condition` reports it
        self.policy.conditions.append(program)

    def add_validation(self, validation: Mapping[str, Any], path: str) -> None:
        program = self._compile(validation.get("expression"), f"{path}.expression", types.BOOL)
        message_program = None
        if source := validation.get("messageExpression"):
            message_program = self._compile(source, f"{path}.messageExpression", types.STRING, has_authorizer=False)
        if program is not None:
            message = validation.get("message", "").strip() or f"failed expression: {program.source.strip()}"
            reason = validation.get("reason") or "Invalid"
            self.policy.validations.append(Validation(program, message, message_program, reason))

    def add_annotation(self, annotation: Mapping[str, Any], path: str) -> None:
        result = (types.STRING, types.NULL)
        if program := self._compile(annotation.get("valueExpression"), f"{path}.valueExpression", result):
            self.policy.annotations.append((annotation.get("key", ""), program))

    def add_mutation(self, mutation: Mapping[str, Any], path: str) -> None:
        patch_type = mutation.get("patchType", "")
        if patch_type not in PATCHES:
            return
        name = PATCHES[patch_type]
        source = (mutation.get(name) or {}).get("expression")
        if program := self._compile(source, f"{path}.{name}.expression", environment.PATCH_TYPES[patch_type]):
            self.policy.mutations.append(Mutation(patch_type, program))

    def _compile(
        self, source: str | None, path: str, result: types.Type | tuple[types.Type, ...], *, has_authorizer: bool = True
    ) -> cel.Program | None:
        if source is None or not source.strip():
            self._errors.required(path, "expression is not specified")
            return None
        own_variables = {
            "object": self._object_type,
            "oldObject": self._object_type,
            "variables": types.Type("object", name="variables", fields=dict(self._variable_types)),
        }
        new_variables = environment.new_variables(has_params=self._has_params, has_authorizer=has_authorizer)
        stored_variables = {**environment.STORED_VARIABLES, **own_variables}
        if not self._has_params:
            del stored_variables["params"]
        try:
            program = cel.compile_expression(
                source,
                new_variables | own_variables,
                result,
                constructs=self._constructs,
                stored_variables=stored_variables,
            )
        except cel.CompileError as error:
            report_compile_error(source, error, path, self._errors)
            return None
        report_refusal(program, path, self._errors)
        return program
