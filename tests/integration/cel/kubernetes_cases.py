"""Runs the cases in the Go tests of k8s.io/apiserver and k8s.io/apiextensions-apiserver."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from steersman_control import cel
from steersman_control.cel import authorizer
from steersman_control.cel.values import NONE, Optional
from steersman_control.registry.custom.rules import Rules, compile_rules
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.fielderrors import ErrorList
from tests.integration.cel.gotables import is_known, read_table
from tests.integration.cel.outcomes import Outcome

LIBRARIES = {
    "cidr": "TestCIDR",
    "format": "TestFormat",
    "ip": "TestIP",
    "quantity": "TestQuantity",
    "semver": "TestSemver",
}
LIBRARY_COSTS = (
    "TestStringLibrary",
    "TestAuthzLibrary",
    "TestQuantityCost",
    "TestNameFormatCost",
    "TestSetsCost",
    "TestSemverCost",
    "TestTwoVariableComprehensionCost",
)
NEEDS_GO = "needs Go"
UNBOUNDED = 10**18  # larger costs differ only by the rounding of doubles

_KEYWORDS = {
    "Type": "type",
    "Format": "format",
    "Items": "items",
    "Nullable": "nullable",
    "Required": "required",
    "MaxLength": "maxLength",
    "XEmbeddedResource": "x-kubernetes-embedded-resource",
    "XPreserveUnknownFields": "x-kubernetes-preserve-unknown-fields",
    "XIntOrString": "x-kubernetes-int-or-string",
}


def _structural(fields: dict[str, Any]) -> dict[str, Any]:
    """Convert Go's struct for a schema to OpenAPI."""
    schema: dict[str, Any] = {}
    for name, value in fields.items():
        if name in ("Generic", "Extensions", "ValueValidation"):
            schema |= _structural(value or {})
        elif name == "Enum":
            schema["enum"] = [item["Object"] for item in value]
        elif name == "Properties":
            schema |= _object(value)
        else:
            schema[_KEYWORDS.get(name, name)] = value
    return schema


def _numbered(*values: Any) -> dict[str, Any]:
    return {f"val{number}": value for number, value in enumerate(values, 1)}


def _object(properties: dict[str, Any]) -> dict[str, Any]:
    return {"type": "object", "properties": {name: _structural(child) for name, child in properties.items()}}


def _list(list_type: str, items: Any) -> dict[str, Any]:
    return {"type": "array", "x-kubernetes-list-type": list_type, "items": items}


def _with(keyword: str, value: Any, schema: dict[str, Any]) -> dict[str, Any]:
    return {**schema, keyword: value}


_SCHEMA_HELPERS = {
    "objectType": _object,
    "listType": partial(_list, "atomic"),
    "listSetType": partial(_list, "set"),
    "listMapType": lambda keys, items: {**_list("map", items), "x-kubernetes-list-map-keys": keys},
    "mapType": lambda values: {"type": "object", "additionalProperties": values},
    "withNullable": partial(_with, "nullable"),
}
_NAMES: dict[str, Any] = {
    **_SCHEMA_HELPERS,
    **{f"{name}Ptr": helper for name, helper in _SCHEMA_HELPERS.items()},
    "schema.Structural": _structural,
    "schemas": lambda *schemas: _object(_numbered(*schemas)),
    "objs": _numbered,
    "intOrStringType": lambda: {"x-kubernetes-int-or-string": True},
    "withDefault": partial(_with, "default"),
    "withMaxLength": lambda schema, limit: _with("maxLength", limit, schema),
    "withMaxItems": lambda schema, limit: _with("maxItems", limit, schema),
    "withMaxProperties": lambda schema, limit: _with("maxProperties", limit, schema),
    "ValsEqualThemselvesAndDataLiteral": lambda a, b, data: f"{a} == {data} && {data} == {a} && {a} == {b}",
    "fmt.Sprintf": lambda text, *values: text % values,
    "integerType": {"type": "integer"},
    "int32Type": {"type": "integer", "format": "int32"},
    "int64Type": {"type": "integer", "format": "int64"},
    "numberType": {"type": "number"},
    "floatType": {"type": "number", "format": "float"},
    "doubleType": {"type": "number", "format": "double"},
    "stringType": {"type": "string"},
    "booleanType": {"type": "boolean"},
    "byteType": {"type": "string", "format": "byte"},
    "durationFormat": {"type": "string", "format": "duration"},
    "dateFormat": {"type": "string", "format": "date"},
    "dateTimeFormat": {"type": "string", "format": "date-time"},
    **dict.fromkeys(("int32", "int64", "uint64", "types.Int", "ptr.To"), int),
    **dict.fromkeys(("float32", "float64", "types.Double"), float),
    **dict.fromkeys(("true", "trueVal", "types.True"), True),
    **dict.fromkeys(("false", "falseVal", "types.False"), False),
    "nil": None,
    "int4": 4,
    "int6": 6,
    "math.MaxInt32": 2**31 - 1,
    "math.MaxInt64": 2**63 - 1,
    "math.MaxFloat32": 3.4028234663852886e38,
    "math.MaxFloat64": sys.float_info.max,
    "types.String": str,
    "types.DefaultTypeAdapter": None,
    "types.NewStringList": lambda _, items: items,
    "types.OptionalNone": NONE,
    "types.OptionalOf": partial(Optional, True),
}


def library_outcomes(repository: Path) -> Iterator[Outcome]:
    """Check the values and errors of functions, and their estimated costs."""
    directory = repository / "pkg/cel/library"
    for library, function in LIBRARIES.items():
        for case in read_table((directory / f"{library}_test.go").read_text(), function, _NAMES):
            name = f"{library}/{case['name']}"
            yield Outcome(name, _library_problem(case)) if is_known(case) else Outcome(name, left_out=NEEDS_GO)
    source = (directory / "cost_test.go").read_text()
    for function in LIBRARY_COSTS:
        for case in read_table(source, function, _NAMES):
            name = f"{function}/{case['expr']}"
            yield Outcome(name, _library_cost_problem(case)) if is_known(case) else Outcome(name, left_out=NEEDS_GO)


def _field(case: dict[str, Any], pattern: str) -> Any:
    """Return a field whose name differs between the test files."""
    return next((value for name, value in case.items() if re.fullmatch(pattern, name)), None)


def _library_problem(case: dict[str, Any]) -> str:
    source = case["expr"]
    try:
        result = cel.compile_expression(source, {}).run({})
    except cel.CompileError as error:
        return "" if _field(case, r"\w+CompileErrs?") else f"{source}: {error.why}"
    except cel.EvaluationError as error:
        return "" if _field(case, r"\w+RuntimeErr") else f"{source}: {error}"
    expected = _field(case, "expect(Value|Result)")
    return "" if result == expected else f"{source}: returned {result!r} instead of {expected!r}"


def _library_cost_problem(case: dict[str, Any]) -> str:
    source = case["expr"]
    try:
        program = cel.compile_expression(source, {"authorizer": authorizer.TYPE}, size_of=lambda _: None)
    except cel.CompileError as error:
        return f"{source}: {error.why}"
    return _cost_problem(source, program.cost, _field(case, r"expectEst?imatedCost")["Max"])


def _cost_problem(source: str, cost: int, expected: int) -> str:
    return "" if min(cost, UNBOUNDED) == min(expected, UNBOUNDED) else f"{source}: costs {cost} instead of {expected}"


def rule_outcomes(repository: Path) -> Iterator[Outcome]:
    """Check the verdicts of validation rules, and their estimated costs."""
    directory = repository / "pkg/apiserver/schema/cel"
    for case in read_table((directory / "validation_test.go").read_text(), "TestValidationExpressions", _NAMES):
        for rule in (*case.get("valid", ()), *case.get("errors", ())):
            name = f"{case['name']}/{rule}"
            if not is_known([rule, case["schema"], case.get("obj"), case.get("oldObj")]):
                yield Outcome(name, left_out=NEEDS_GO)
            else:
                yield Outcome(name, _rule_problem(case, rule))
    source = (directory / "celcoststability_test.go").read_text()
    for case in read_table(source, "TestCelEstimatedCostStability", _NAMES):
        for rule, expected in case["expectCost"].items():
            name = f"cost/{case['name']}/{rule}"
            errors = ErrorList()
            if not is_known([rule, case["schema"], expected]):
                yield Outcome(name, left_out=NEEDS_GO)
            elif (rules := _compile(case["schema"], rule, errors, root=False)).own:
                yield Outcome(name, _cost_problem(rule, rules.own[0].program.cost, expected))
            else:
                yield Outcome(name, errors.causes[0].message)


def _compile(schema: dict[str, Any], rule: str, errors: ErrorList, *, root: bool) -> Rules:
    tree = StructuralSchema.of({**schema, "x-kubernetes-validations": [{"rule": rule, "message": "failed"}]})
    rules = compile_rules(tree, "", errors, root=root, estimate_cost=True)
    assert rules is not None
    return rules


def _rule_problem(case: dict[str, Any], rule: str) -> str:
    errors = ErrorList()
    must_fail = rule in case.get("errors", ())
    rules = _compile(case["schema"], rule, errors, root=must_fail or case.get("isRoot", False))
    old = () if case.get("oldObj") is None else (case["oldObj"],)
    rules.check(case.get("obj"), errors, *old)
    if must_fail:
        return "" if errors else f"accepted instead of: {case['errors'][rule]}"
    return errors.causes[0].message if errors else ""
