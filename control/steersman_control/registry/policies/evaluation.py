"""Runs a compiled policy on one request. All of its expressions share a budget of steps."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from steersman_control import cel
from steersman_control.registry.expressions import message_of
from steersman_control.registry.policies.compiled import CompiledPolicy, Validation

REQUEST_BUDGET: Final = 2_000_000  # the steps for one policy on one request, which take at most a second
ANNOTATION_LIMIT: Final = 10 << 10  # characters of an audit annotation's value; the rest is dropped


@dataclass(frozen=True, slots=True)
class Failure:
    """A failed validation. `broken` means that it could not be evaluated, so the failurePolicy decides."""

    message: str
    reason: str = "Invalid"
    broken: bool = False
    index: int = 0  # the validation's position in the policy


@dataclass(frozen=True, slots=True)
class Match:
    """Whether a policy's matchConditions hold. `error` is set if one cannot be evaluated and no other is false."""

    holds: bool
    error: Failure | None = None


@dataclass(frozen=True, slots=True)
class Evaluation:
    """The result of a validating policy.

    Attributes:
        failures: the binding's validation actions apply to these.
        annotations: the audit annotations, by key.
        annotation_errors: these deny the request whatever the actions are, unless the failurePolicy is Ignore.
    """

    failures: list[Failure] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    annotation_errors: list[Failure] = field(default_factory=list)


class _Variables(dict[str, Any]):
    """A policy's `variables` for one request. Each is evaluated at its first use."""

    def __init__(self, policy: CompiledPolicy, values: Mapping[str, Any], budget: cel.Budget) -> None:
        super().__init__()
        self._programs = dict(policy.variables)
        self._values = values
        self._budget = budget

    def __contains__(self, name: object) -> bool:
        return name in self._programs

    def __missing__(self, name: str) -> Any:
        program = self._programs.pop(name)  # so that a variable cannot recurse through `dyn(variables)`
        try:
            value = self[name] = program.run({**self._values, "variables": self}, self._budget)
        finally:
            self._programs[name] = program
        return value


def _with_variables(policy: CompiledPolicy, values: Mapping[str, Any], budget: cel.Budget) -> dict[str, Any]:
    return {**values, "variables": _Variables(policy, values, budget)}


def _broken(program: cel.Program, error: Exception, index: int = 0) -> Failure:
    return Failure(f"expression '{program.source.strip()}' resulted in error: {error}", broken=True, index=index)


def match_conditions(policy: CompiledPolicy, values: Mapping[str, Any], budget: cel.Budget) -> Match:
    first_error: Failure | None = None
    for program in policy.conditions:
        try:
            if program.run(values, budget) is not True:
                return Match(holds=False)
        except cel.EvaluationError as error:
            first_error = first_error or _broken(program, error)
    return Match(holds=first_error is None, error=first_error)


def evaluate(policy: CompiledPolicy, values: Mapping[str, Any]) -> Evaluation:
    """Run a policy's validations and audit annotations, if its matchConditions hold."""
    budget = cel.Budget(REQUEST_BUDGET)
    match = match_conditions(policy, values, budget)
    if match.error:
        return Evaluation(failures=[match.error])
    evaluation = Evaluation()
    if not match.holds:
        return evaluation
    values = _with_variables(policy, values, budget)
    for index, validation in enumerate(policy.validations):
        if failure := _validate(validation, index, values, budget):
            evaluation.failures.append(failure)
    for key, program in policy.annotations:
        try:
            value = program.run(values, budget)
        except cel.EvaluationError as error:
            evaluation.annotation_errors.append(_broken(program, error))
            continue
        if isinstance(value, str) and value.strip():
            evaluation.annotations[key] = value.strip()[:ANNOTATION_LIMIT]
    return evaluation


def _validate(validation: Validation, index: int, values: Mapping[str, Any], budget: cel.Budget) -> Failure | None:
    try:
        if validation.program.run(values, budget) is True:
            return None
    except cel.EvaluationError as error:
        return _broken(validation.program, error, index)
    message = message_of(validation.message_program, values, budget) or validation.message
    return Failure(message, validation.reason, index=index)


def mutate(policy: CompiledPolicy, values: Mapping[str, Any], apply_patch: Callable[[str, Any], Any]) -> Failure | None:
    """Run a policy's mutations in order, if its matchConditions hold. Return the first failure, or None.

    `apply_patch` receives the patch type and the patch. It returns the mutated object, which the next mutation sees.
    """
    budget = cel.Budget(REQUEST_BUDGET)
    match = match_conditions(policy, values, budget)
    if not match.holds:
        return match.error
    for mutation in policy.mutations:
        try:
            patch = mutation.program.run(_with_variables(policy, values, budget), budget)
            values = {**values, "object": apply_patch(mutation.patch_type, cel.to_json(patch))}
        except (cel.EvaluationError, ValueError) as error:
            return _broken(mutation.program, error)
    return None
