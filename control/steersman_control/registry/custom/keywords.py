"""Checks a value against one schema node, keyword by keyword, with kube-openapi's messages.

Failures of `allOf`, `anyOf`, `oneOf` and `not` are reported as in Kubernetes: a summary without a field path, followed
by the errors of the closest alternative.

In this module, `raw` is the schema node as JSON, and `body` is the "PATH in body" prefix of kube-openapi's messages.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from contextlib import nullcontext
from typing import Any, Final

from steersman_control import cel
from steersman_control.cel.values import equal
from steersman_control.registry.custom.formats import matches_format
from steersman_control.registry.custom.schema import Json
from steersman_control.registry.fielderrors import CAUSE_LIMIT, ErrorList, at

NO_FIELD: Final = "<nil>"  # Kubernetes' field path for an error about the whole object
INTEGER_BITS: Final = {"int32": 31, "int64": 63}  # by format; without one it is int64
FLOAT_MAX: Final = 3.4028234663852886e38  # the largest value of the format "float"


def check(raw: Json, value: Any, path: str, errors: ErrorList) -> bool:
    """Check a value against a node's own keywords; return whether its children are worth checking."""
    body = f"{path} in body" if path else "in body"
    types = _types(raw)
    type_matches = value is not None and (not types or any(_has_type(expected, value) for expected in types))
    if not type_matches and not (value is None and (raw.get("nullable") is True or not types)):
        actual = type_of(value)
        errors.mistyped(path, actual, f'{body} must be of type {",".join(types)}: "{actual}"')
    if value is None:
        return False
    enum = raw.get("enum")
    if type_matches and enum is not None and not _in_enum(value, enum):
        errors.unsupported(path, value, [allowed if isinstance(allowed, str) else str(allowed) for allowed in enum])
    _check_junctors(raw, value, path, errors)
    if isinstance(value, str):
        _check_string(raw, value, path, body, errors)
    elif isinstance(value, dict):
        return _check_object(raw, value, path, body, errors) and type_matches
    elif isinstance(value, list):
        _check_array(raw, value, path, body, errors)
    elif not isinstance(value, bool):
        _check_number(raw, value, path, body, errors)
    return type_matches


def _in_enum(value: Any, enum: list[Any]) -> bool:
    return value in enum if type(value) is str else any(equal(value, member) for member in enum)


def type_of(value: Any) -> str:
    """Return JSON Schema's name for a value's type."""
    match value:
        case None:
            return "null"
        case bool():
            return "boolean"
        case int():
            return "integer"
        case float():
            return "integer" if value.is_integer() else "number"
        case str():
            return "string"
        case list():
            return "array"
    return "object"


def _types(raw: Json) -> Sequence[str]:
    if raw.get("x-kubernetes-int-or-string") is True:
        return ("integer", "string")
    return (raw["type"],) if raw.get("type") else ()


def _has_type(expected: str, value: Any) -> bool:
    actual = type_of(value)
    return actual == expected or (expected == "number" and actual == "integer")


def _check_string(raw: Json, value: str, path: str, body: str, errors: ErrorList) -> None:
    if (max_length := raw.get("maxLength")) is not None and len(value) > max_length:
        errors.too_long(path, max_length)
    if (min_length := raw.get("minLength")) is not None and len(value) < min_length:
        errors.invalid(path, value, f"{body} should be at least {min_length} chars long")
    if (pattern := raw.get("pattern")) and not _matches(pattern, value):
        errors.invalid(path, value, f"{body} should match '{pattern}'")
    format_name = raw.get("format")
    if format_name and not matches_format(str(format_name), value):
        errors.mistyped(path, value, f'{body} must be of type {format_name}: "{value}"')


def _matches(pattern: str, value: str) -> bool:
    try:
        return cel.regex(pattern).search(value) is not None
    except cel.EvaluationError:
        return True  # an invalid pattern is rejected when the CRD is written


def _check_object(raw: Json, value: dict[str, Any], path: str, body: str, errors: ErrorList) -> bool:
    """Check an object's size and required fields. Return False if the size is wrong, so that its fields are skipped."""
    if (minimum := raw.get("minProperties")) is not None and len(value) < minimum:
        errors.invalid(path, value, f"{body} should have at least {minimum} properties")
        return False
    if (maximum := raw.get("maxProperties")) is not None and len(value) > maximum:
        errors.too_many(path, len(value), maximum)
        return False
    for name in raw.get("required") or ():
        if name not in value:
            errors.required(at(path, name))
    return True


def _check_array(raw: Json, value: list[Any], path: str, body: str, errors: ErrorList) -> None:
    if (maximum := raw.get("maxItems")) is not None and len(value) > maximum:
        errors.too_many(path, len(value), maximum)
    if (minimum := raw.get("minItems")) is not None and len(value) < minimum:
        errors.invalid(path, value, f"{body} should have at least {minimum} items")


# --- numbers ---


def _check_number(raw: Json, value: float, path: str, body: str, errors: ErrorList) -> None:
    low, high, step = raw.get("minimum"), raw.get("maximum"), raw.get("multipleOf")
    # A schema's own bounds must fit the format too: `maximum: 4294967295` on an int32 refuses every value.
    for label, number in (
        ("Checked", value),
        ("MultipleOf", step),
        ("Maximum boundary", high),
        ("Minimum boundary", low),
    ):
        if number is not None and not _in_range(raw, number):
            detail = f"with format {raw['format']}" if raw.get("format") else "(default format)"
            _invalid(errors, f"{label} value must be of type {raw['type']} {detail} in {path}")
    if not isinstance(value, int) or all(number is None or number == int(number) for number in (low, high, step)):
        _check_bounds(raw, value, path, body, errors)
        return
    # Kubernetes compares an integer with the whole part of each bound.
    whole_bounds = {name: int(raw[name]) for name in ("minimum", "maximum", "multipleOf") if raw.get(name) is not None}
    exact_errors = ErrorList()
    _check_bounds(raw, value, path, body, exact_errors)
    with nullcontext() if exact_errors else errors.stricter():
        if step and not int(step):
            errors.invalid(path, 0, f"factor MultipleOf declared for {path} must be positive: 0")
        _check_bounds({**raw, **whole_bounds}, value, path, body, errors)


def _check_bounds(raw: Json, value: float, path: str, body: str, errors: ErrorList) -> None:
    low, high, step = raw.get("minimum"), raw.get("maximum"), raw.get("multipleOf")
    if low is not None:
        if raw.get("exclusiveMinimum") and value <= low:
            errors.invalid(path, value, f"{body} should be greater than {low}")
        elif value < low:
            errors.invalid(path, value, f"{body} should be greater than or equal to {low}")
    if high is not None:
        if raw.get("exclusiveMaximum") and value >= high:
            errors.invalid(path, value, f"{body} should be less than {high}")
        elif value > high:
            errors.invalid(path, value, f"{body} should be less than or equal to {high}")
    if step and not _is_multiple(value, step):
        errors.invalid(path, value, f"{body} should be a multiple of {step}")
    elif step and isinstance(value, int) and step == int(step) and value % int(step):  # too large for a float
        with errors.stricter():
            errors.invalid(path, value, f"{body} should be a multiple of {step}")


def _is_multiple(value: float, step: float) -> bool:
    quotient = value / step
    return math.isfinite(quotient) and abs(quotient - round(quotient)) <= 1e-9


def _in_range(raw: Json, number: float) -> bool:
    """Whether a number fits the node's type and format."""
    if raw.get("type") == "integer":
        bits = INTEGER_BITS.get(str(raw.get("format")), 63)
        return number == int(number) and -(1 << bits) <= number < 1 << bits
    return raw.get("type") != "number" or raw.get("format") != "float" or abs(number) <= FLOAT_MAX


# --- allOf, anyOf, oneOf and not ---


def _invalid(errors: ErrorList, text: str) -> None:
    errors.invalid(NO_FIELD, "", text)


def _check_junctors(raw: Json, value: Any, path: str, errors: ErrorList) -> None:
    """Check a value against the node's anyOf, oneOf, allOf and not, which Kubernetes calls junctors."""
    if any_of := raw.get("anyOf"):
        results = []
        for alternative in any_of:
            results.append(_subschema_errors(alternative, value, path))
            if not results[-1]:
                break
        else:
            _invalid(errors, f'"{path}" must validate at least one schema (anyOf)')
            _merge_errors(errors, _closest_errors(any_of, results, value))
    if one_of := raw.get("oneOf"):
        results = _errors_per_alternative(one_of, value, path)
        valid = sum(not result for result in results)
        if valid != 1:
            count = f"{valid} valid alternatives" if valid else "none valid"
            _invalid(errors, f'"{path}" must validate one and only one schema (oneOf). Found {count}')
        if not valid:
            _merge_errors(errors, _closest_errors(one_of, results, value))
    if all_of := raw.get("allOf"):
        results = _errors_per_alternative(all_of, value, path)
        if any(results):
            suffix = ". None validated" if all(results) else ""
            _invalid(errors, f'"{path}" must validate all the schemas (allOf){suffix}')
        for result in results:
            _merge_errors(errors, result)
    if raw.get("not") is not None and not _subschema_errors(raw["not"], value, path):
        _invalid(errors, f'"{path}" must not validate the schema (not)')


def _errors_per_alternative(alternatives: Sequence[Any], value: Any, path: str) -> list[ErrorList]:
    return [_subschema_errors(alternative, value, path) for alternative in alternatives]


def _subschema_errors(raw: Any, value: Any, path: str) -> ErrorList:
    """Return the errors of a value against a schema inside allOf, anyOf, oneOf or not."""
    errors = ErrorList()
    _check_recursively(raw, value, path, errors)
    return errors


def _check_recursively(raw: Any, value: Any, path: str, errors: ErrorList) -> None:
    if not isinstance(raw, dict) or not check(raw, value, path, errors):
        return
    if isinstance(value, dict):
        for name, child in (raw.get("properties") or {}).items():
            if name in value:
                _check_recursively(child, value[name], at(path, name), errors)
    elif isinstance(value, list) and raw.get("items"):
        for index, member in enumerate(value):
            _check_recursively(raw["items"], member, at(path, index), errors)


def _merge_errors(errors: ErrorList, new_errors: ErrorList) -> None:
    if len(errors.causes) <= CAUSE_LIMIT:  # further errors would not be shown
        errors.causes += [cause for cause in new_errors.causes[: CAUSE_LIMIT + 1] if cause not in errors.causes]


def _closest_errors(alternatives: Sequence[Any], results: Sequence[ErrorList], value: Any) -> ErrorList:
    """Return the errors of the first alternative with the highest match score."""
    scores = [_match_score(alternative, value) for alternative in alternatives]
    return results[scores.index(max(scores))]


def _match_score(raw: Any, value: Any) -> int:
    """Score how closely a schema matches a value: 2 for each node that applies, plus 1 if its type matches."""
    if not isinstance(raw, dict) or value is None:
        return 0
    types = _types(raw)
    count = 2 + any(_has_type(expected, value) for expected in types)
    if isinstance(value, dict):
        count += sum(_match_score(child, value.get(name)) for name, child in (raw.get("properties") or {}).items())
    elif isinstance(value, list):
        count += sum(_match_score(raw.get("items"), member) for member in value)
    return count
