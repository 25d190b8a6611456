"""Checks a value against one schema node, keyword by keyword, with kube-openapi's messages.

Failures of `allOf`, `anyOf`, `oneOf` and `not` are reported as in Kubernetes: one message for the whole, without a field,
and the errors of the alternative that comes nearest.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from control import cel
from control.cel.values import equal
from control.registry.custom.formats import matches_format
from control.registry.custom.schema import Json
from control.registry.fielderrors import CAUSE_LIMIT, ErrorList, at

NO_FIELD: Final = "<nil>"  # what Kubernetes writes where a problem belongs to the object as a whole
INTEGER_BITS: Final = {"int32": 31, "int64": 63}  # by format; without one it is int64
FLOAT_MAX: Final = 3.4028234663852886e38  # of the format float


def check(raw: Json, value: Any, path: str, errors: ErrorList) -> bool:
    """Check a value against a node's own keywords; return whether its children are worth checking."""
    body = f"{path} in body" if path else "in body"
    types = _types(raw)
    right = value is not None and (not types or any(_is_of(one, value) for one in types))
    if not right and not (value is None and (raw.get("nullable") is True or not types)):
        found = type_of(value)
        errors.mistyped(path, found, f'{body} must be of type {",".join(types)}: "{found}"')
    if value is None:
        return False
    enum = raw.get("enum")
    if right and enum is not None and not _is_among(value, enum):
        errors.unsupported(path, value, [one if isinstance(one, str) else str(one) for one in enum])
    _junctors(raw, value, path, errors)
    if isinstance(value, str):
        _text(raw, value, path, body, errors)
    elif isinstance(value, dict):
        return _object(raw, value, path, body, errors) and right
    elif isinstance(value, list):
        _array(raw, value, path, body, errors)
    elif not isinstance(value, bool):
        _number(raw, value, path, body, errors)
    return right


def _is_among(value: Any, enum: list[Any]) -> bool:
    return value in enum if type(value) is str else any(equal(value, member) for member in enum)


def type_of(value: Any) -> str:
    """JSON Schema's name for a value's type."""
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


def _is_of(wanted: str, value: Any) -> bool:
    found = type_of(value)
    return found == wanted or (wanted == "number" and found == "integer")


def _text(raw: Json, value: str, path: str, body: str, errors: ErrorList) -> None:
    if (longest := raw.get("maxLength")) is not None and len(value) > longest:
        errors.too_long(path, longest)
    if (shortest := raw.get("minLength")) is not None and len(value) < shortest:
        errors.invalid(path, value, f"{body} should be at least {shortest} chars long")
    if (pattern := raw.get("pattern")) and not _matches(pattern, value):
        errors.invalid(path, value, f"{body} should match '{pattern}'")
    format_name = raw.get("format")
    if format_name and not matches_format(str(format_name), value):
        errors.mistyped(path, value, f'{body} must be of type {format_name}: "{value}"')


def _matches(pattern: str, value: str) -> bool:
    try:
        return cel.regex(pattern).search(value) is not None
    except cel.EvaluationError:
        return True  # refused when the CRD was made


def _object(raw: Json, value: dict[str, Any], path: str, body: str, errors: ErrorList) -> bool:
    """Whether a map has an allowed number of members; only then are its fields checked."""
    if (least := raw.get("minProperties")) is not None and len(value) < least:
        errors.invalid(path, value, f"{body} should have at least {least} properties")
        return False
    if (most := raw.get("maxProperties")) is not None and len(value) > most:
        errors.too_many(path, len(value), most)
        return False
    for name in raw.get("required") or ():
        if name not in value:
            errors.required(at(path, name))
    return True


def _array(raw: Json, value: list[Any], path: str, body: str, errors: ErrorList) -> None:
    if (most := raw.get("maxItems")) is not None and len(value) > most:
        errors.too_many(path, len(value), most)
    if (least := raw.get("minItems")) is not None and len(value) < least:
        errors.invalid(path, value, f"{body} should have at least {least} items")


# --- numbers ---


def _number(raw: Json, value: float, path: str, body: str, errors: ErrorList) -> None:
    low, high, step = raw.get("minimum"), raw.get("maximum"), raw.get("multipleOf")
    # A schema's own bounds must fit the format too: `maximum: 4294967295` on an int32 refuses every value.
    for what, number in (
        ("Checked", value),
        ("MultipleOf", step),
        ("Maximum boundary", high),
        ("Minimum boundary", low),
    ):
        if number is not None and not _in_range(raw, number):
            detail = f"with format {raw['format']}" if raw.get("format") else "(default format)"
            _invalid(errors, f"{what} value must be of type {raw['type']} {detail} in {path}")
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
    if step and abs(value / step - round(value / step)) > 1e-9:
        errors.invalid(path, value, f"{body} should be a multiple of {step}")


def _in_range(raw: Json, number: float) -> bool:
    """Whether a number fits the node's type and format."""
    if raw.get("type") == "integer":
        bits = INTEGER_BITS.get(str(raw.get("format")), 63)
        return number == int(number) and -(1 << bits) <= number < 1 << bits
    return raw.get("type") != "number" or raw.get("format") != "float" or abs(number) <= FLOAT_MAX


# --- allOf, anyOf, oneOf and not ---


def _invalid(errors: ErrorList, text: str) -> None:
    errors.invalid(NO_FIELD, "", text)


def _junctors(raw: Json, value: Any, path: str, errors: ErrorList) -> None:
    if some := raw.get("anyOf"):
        found = []
        for one in some:
            found.append(_problems(one, value, path))
            if not found[-1]:
                break
        else:
            _invalid(errors, f'"{path}" must validate at least one schema (anyOf)')
            _add(errors, _nearest(some, found, value))
    if one_of := raw.get("oneOf"):
        found = _tried(one_of, value, path)
        valid = sum(not one for one in found)
        if valid != 1:
            count = f"{valid} valid alternatives" if valid else "none valid"
            _invalid(errors, f'"{path}" must validate one and only one schema (oneOf). Found {count}')
        if not valid:
            _add(errors, _nearest(one_of, found, value))
    if every := raw.get("allOf"):
        found = _tried(every, value, path)
        if any(found):
            none = ". None validated" if all(found) else ""
            _invalid(errors, f'"{path}" must validate all the schemas (allOf){none}')
        for one in found:
            _add(errors, one)
    if raw.get("not") is not None and not _problems(raw["not"], value, path):
        _invalid(errors, f'"{path}" must not validate the schema (not)')


def _tried(alternatives: Sequence[Any], value: Any, path: str) -> list[ErrorList]:
    return [_problems(one, value, path) for one in alternatives]


def _problems(raw: Any, value: Any, path: str) -> ErrorList:
    """What is wrong with a value and all below it by a narrowing schema."""
    errors = ErrorList()
    _narrow(raw, value, path, errors)
    return errors


def _narrow(raw: Any, value: Any, path: str, errors: ErrorList) -> None:
    if not isinstance(raw, dict) or not check(raw, value, path, errors):
        return
    if isinstance(value, dict):
        for name, inner in (raw.get("properties") or {}).items():
            if name in value:
                _narrow(inner, value[name], at(path, name), errors)
    elif isinstance(value, list) and raw.get("items"):
        for index, member in enumerate(value):
            _narrow(raw["items"], member, at(path, index), errors)


def _add(errors: ErrorList, found: ErrorList) -> None:
    if len(errors.causes) <= CAUSE_LIMIT:  # further ones would not be shown
        errors.causes += [cause for cause in found.causes[: CAUSE_LIMIT + 1] if cause not in errors.causes]


def _nearest(alternatives: Sequence[Any], found: Sequence[ErrorList], value: Any) -> ErrorList:
    """What is wrong with the alternative that says most about the value; the first of several."""
    extents = [_extent(one, value) for one in alternatives]
    return found[extents.index(max(extents))]


def _extent(raw: Any, value: Any) -> int:
    """How many nodes of a schema apply to a value; a matching type counts once more."""
    if not isinstance(raw, dict) or value is None:
        return 0
    types = _types(raw)
    count = 2 + any(_is_of(one, value) for one in types)
    if isinstance(value, dict):
        count += sum(_extent(inner, value.get(name)) for name, inner in (raw.get("properties") or {}).items())
    elif isinstance(value, list):
        count += sum(_extent(raw.get("items"), member) for member in value)
    return count
