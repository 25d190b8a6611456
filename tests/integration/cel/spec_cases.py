"""Runs the cases of github.com/google/cel-spec, in tests/simple/testdata."""

from __future__ import annotations

import math
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from steersman_control import cel
from steersman_control.cel import types
from steersman_control.cel.values import UInt
from tests.integration.cel import textproto
from tests.integration.cel.outcomes import Outcome
from tests.integration.cel.textproto import Message

# The files that test what Kubernetes does not have.
LEFT_OUT = {
    "bindings_ext": "extension",
    "block_ext": "extension",
    "encoders_ext": "extension",
    "math_ext": "extension",
    "proto2_ext": "protobuf",
    "dynamic": "protobuf",
    "enums": "protobuf",
    "proto2": "protobuf",
    "proto3": "protobuf",
    "wrappers": "protobuf",
}


def outcomes(repository: Path) -> Iterator[Outcome]:
    for path in sorted((repository / "tests/simple/testdata").glob("*.textproto")):
        for section in textproto.parse(path.read_text()).get("section", ()):
            for case in section.get("test", ()):
                name = f"{path.stem}/{_text(section, 'name')}/{_text(case, 'name')}"
                if reason := LEFT_OUT.get(path.stem) or _unsupported(case):
                    yield Outcome(name, left_out=reason)
                else:
                    yield Outcome(name, problem=_problem(case))


def _text(message: Message, field: str) -> str:
    return message.get(field, [b""])[0].decode()


def _unsupported(case: Message) -> str:
    source = _text(case, "expr")
    if "TestAllTypes" in repr(case) or "object_value" in repr(case) or ("google.protobuf" in source and "{" in source):
        return "protobuf"
    if "container" in case or any("." in _text(binding, "key") for binding in case.get("bindings", ())):
        return "namespaces"
    if "check_only" in case:
        return "custom declarations"
    return ""


def _problem(case: Message) -> str:
    source = _text(case, "expr")
    values = {_text(binding, "key"): _value(binding["value"][0]["value"][0]) for binding in case.get("bindings", ())}
    try:
        result = cel.compile_expression(source, dict.fromkeys(values, types.DYN)).run(values)
    except (cel.CompileError, cel.EvaluationError) as error:
        return "" if "eval_error" in case else f"{source}: {str(error).splitlines()[0]}"
    if "eval_error" in case:
        return f"{source}: returned {result!r} instead of an error"
    expectation = case.get("typed_result", [{}])[0].get("result") or case.get("value")
    expected = _value(expectation[0]) if expectation else True
    return "" if _is_same(result, expected) else f"{source}: returned {result!r} instead of {expected!r}"


class _TypeName(NamedTuple):
    name: str


def _value(message: Message) -> Any:
    ((kind, (content,)),) = message.items()
    match kind:
        case "list_value":
            return [_value(item) for item in content.get("values", ())]
        case "map_value":
            return {_value(entry["key"][0]): _value(entry["value"][0]) for entry in content.get("entries", ())}
    return _SCALARS[kind](content)


_SCALARS = {
    "null_value": lambda _: None,
    "bool_value": lambda text: text == "true",
    "int64_value": int,
    "uint64_value": UInt,
    "double_value": float,
    "string_value": bytes.decode,
    "bytes_value": bytes,
    "type_value": lambda name: _TypeName(name.decode()),
}


def _is_same(result: Any, expected: Any) -> bool:
    """Compare values and their types, which Python's equality does not do for numbers."""
    if isinstance(expected, _TypeName):
        return isinstance(result, types.Type) and result.run_time_name == expected.name
    if type(result) is not type(expected):
        return False
    if isinstance(expected, list):
        return len(result) == len(expected) and all(map(_is_same, result, expected))
    if isinstance(expected, dict):
        return result.keys() == expected.keys() and all(_is_same(result[key], expected[key]) for key in expected)
    return result == expected or (isinstance(expected, float) and math.isnan(expected) and math.isnan(result))
