"""What admission policies and the rules of definitions share: limits, compilation errors and message expressions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman_control import cel
from steersman_control.registry.fielderrors import ErrorList

# Every member compiles the expressions, at about 8 µs a character.
TEXT_LIMIT: Final = 256 << 10  # characters of all expressions of an object; the largest public CRDs have 20,000
MESSAGE_LIMIT: Final = 5 << 10  # bytes of the result of a messageExpression
_FIELDS: Final = frozenset(("rule", "expression", "messageExpression", "valueExpression"))


def within_limit(value: Any, path: str, errors: ErrorList) -> bool:
    """Return whether the expressions in `value` total at most TEXT_LIMIT characters. If not, also add an error."""
    length, waiting = 0, [value]
    while waiting:
        node = waiting.pop()
        if isinstance(node, list):
            waiting += node
        elif isinstance(node, dict):
            waiting += node.values()
            length += sum(len(node[name]) for name in _FIELDS.intersection(node) if isinstance(node[name], str))
    if length > TEXT_LIMIT:
        errors.forbidden(
            path, f"the object's CEL expressions total {length} characters: at most {TEXT_LIMIT} are accepted"
        )
    return length <= TEXT_LIMIT


def report_compile_error(source: str, error: cel.CompileError, path: str, errors: ErrorList) -> None:
    prefix = "cel expression" if isinstance(error, cel.ResultTypeError) else "compilation failed:"
    errors.invalid(path, source, f"{prefix} {error}")


def report_refusal(program: cel.Program, path: str, errors: ErrorList) -> None:
    """Add an error if a program is valid only as a stored expression."""
    if program.refusal is not None:
        with errors.stricter():
            report_compile_error(program.source, program.refusal, path, errors)


def message_of(program: cel.Program | None, values: Mapping[str, Any], budget: cel.Budget) -> str:
    """Run a messageExpression. Return "" if there is none, or if it does not produce one line of text."""
    if program is None:
        return ""
    try:
        result = program.run(values, budget)
    except cel.EvaluationError:
        return ""
    message = result.strip() if isinstance(result, str) else ""
    return "" if "\n" in message or len(message.encode()) > MESSAGE_LIMIT else message
