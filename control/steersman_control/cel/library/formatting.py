"""The method `format` of strings, in version 2 of cel-go's extension, which Kubernetes uses.

This version formats doubles for the locale en-US, and prints the items of lists and maps as CEL literals.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from steersman_control.cel.budget import CHARACTERS_PER_STEP, charge_nested, spend
from steersman_control.cel.library.conversions import text_of_bytes, text_of_double
from steersman_control.cel.library.overloads import add
from steersman_control.cel.library.strings import ESCAPES
from steersman_control.cel.types import DYN, STRING, kind_of, list_of
from steersman_control.cel.values import EvaluationError

PRECISION_LIMIT: Final = 1000  # digits
DEFAULT_PRECISION: Final = 6

_CLAUSE: Final = re.compile(r"%%|%(?:\.([0-9]*))?(.?)", re.DOTALL)
_SUPERSCRIPTS: Final = str.maketrans("-0123456789", "⁻⁰¹²³⁴⁵⁶⁷⁸⁹", "+")
_INTEGERS: Final = ("int", "uint")
_NON_FINITE: Final = ("NaN", "Infinity", "-Infinity")  # the strings that count as doubles


class _Verb(NamedTuple):
    kinds: tuple[str, ...]  # of the values that it accepts
    requirement: str


_HEX: Final = _Verb((*_INTEGERS, "string", "bytes"), "only integers, byte buffers, and strings can be formatted as hex")
_VERBS: Final = {
    "s": _Verb(
        (*_INTEGERS, "double", "bool", "string", "bytes", "list", "map", "timestamp", "duration", "type", "null"),
        "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, and "
        "timestamps",
    ),
    "d": _Verb(_INTEGERS, "decimal clause can only be used on integers"),
    "f": _Verb(("double", "string"), "fixed-point clause can only be used on doubles"),
    "e": _Verb(("double", "string"), "scientific clause can only be used on doubles"),
    "b": _Verb((*_INTEGERS, "bool"), "only integers and bools can be formatted as binary"),
    "o": _Verb(_INTEGERS, "octal clause can only be used on integers"),
    "x": _HEX,
    "X": _HEX,
}


class Clause(NamedTuple):
    verb: str
    precision: int

    def check(self, kind: str) -> None:
        """Raise EvaluationError unless the clause accepts values of this kind."""
        if kind not in _VERBS[self.verb].kinds:
            raise EvaluationError(f"error during formatting: {_VERBS[self.verb].requirement}, was given {kind}")


def parse_template(template: str) -> Iterator[str | Clause]:
    """Split a template into text and clauses. Raises EvaluationError."""
    position = 0
    for match in _CLAUSE.finditer(template):
        yield template[position : match.start()]
        position = match.end()
        digits, verb = match.groups()
        if match[0] == "%%":
            yield "%"
        elif verb not in _VERBS:
            raise EvaluationError(f'could not parse formatting clause: unrecognized formatting clause "{verb}"')
        elif digits is None:
            yield Clause(verb, DEFAULT_PRECISION)
        elif not digits or len(digits) > len(str(PRECISION_LIMIT)) or int(digits) > PRECISION_LIMIT:
            raise EvaluationError(f"error while parsing precision: write a number up to {PRECISION_LIMIT}")
        else:
            yield Clause(verb, int(digits))
    yield template[position:]


def _format(template: str, args: list[Any], *, converts_numbers: bool = False) -> str:
    output, index = [], 0
    for part in parse_template(template):
        if isinstance(part, str):
            output.append(part)
            continue
        if index >= len(args):
            raise EvaluationError(f"index {index} out of range")
        value = args[index]
        index += 1
        if converts_numbers and part.verb == "d" and kind_of(value) == "double":
            output.append(str(int(value)) if value.is_integer() else text_of_double(value))
        elif converts_numbers and part.verb in "fe" and kind_of(value) in _INTEGERS:
            output.append(_formatted(part, float(value)))
        else:
            output.append(_formatted(part, value))
    return "".join(output)


def _formatted(clause: Clause, value: Any) -> str:
    clause.check(kind_of(value))
    if clause.verb == "s":
        return _text(value)
    if clause.verb in "fe":
        if isinstance(value, str) and value not in _NON_FINITE:
            raise EvaluationError(f"error during formatting: {_VERBS[clause.verb].requirement}, was given string")
        return _double(clause, float(value))
    if isinstance(value, str | bytes):
        digits = (value.encode() if isinstance(value, str) else value).hex()
        return digits.upper() if clause.verb == "X" else digits
    return f"{int(value):{clause.verb}}"


def _double(clause: Clause, value: float) -> str:
    value += 0.0  # a negative zero loses its sign
    if math.isnan(value):
        text = "NaN"
    elif math.isinf(value):
        text = "∞" if value > 0 else "-∞"
    elif clause.verb == "f":
        text = f"{value:,.{clause.precision}f}"
    else:
        mantissa, _, exponent = f"{value:e}".partition("e")
        text = f"{mantissa}\N{MULTIPLICATION SIGN}10{exponent.translate(_SUPERSCRIPTS)}"
    return text.rjust(clause.precision) if clause.verb == "e" else text  # cel-go takes that precision as a width


def _text(value: Any) -> str:
    """Format a value for the clause `%s`."""
    match kind_of(value):
        case "bool":
            return "true" if value else "false"
        case "null":
            return "null"
        case "double":
            return text_of_double(value)
        case "bytes":
            return text_of_bytes(value)
        case "type":
            return str(value.run_time_name)
        case "list":
            return "[" + ", ".join(map(_literal, value)) + "]"
        case "map":
            entries = sorted((_literal(key), _literal(item)) for key, item in value.items())
            return "{" + ", ".join(f"{key}:{item}" for key, item in entries) + "}"
        case "string" | "int" | "uint" | "timestamp" | "duration":
            return str(value)
    raise EvaluationError(f"error during formatting: no formatting function for {kind_of(value)}")


def _literal(value: Any) -> str:
    """Format an item of a list or a map."""
    match kind := kind_of(value):
        case "string":
            return _go_quoted(value)
        case "bytes":
            return "b" + _go_quoted(text_of_bytes(value))
        case "double":
            return f"{value:f}" if math.isfinite(value) else f'"{text_of_double(value)}"'
        case "timestamp" | "duration":
            return f'{kind}("{value}")'
    return _text(value)


def _go_quoted(text: str) -> str:
    characters = []
    for character in text:
        code = ord(character)
        if character in ESCAPES or character.isprintable():
            characters.append(ESCAPES.get(character, character))
        elif character.isascii():
            characters.append(f"\\x{code:02x}")
        else:
            characters.append(f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}")
    return '"' + "".join(characters) + '"'


def _charge(frame: list[Any], template: str, args: list[Any]) -> None:
    charge_nested(frame, template, args)
    spend(frame, template.count("%") + template.count("%.") * PRECISION_LIMIT // CHARACTERS_PER_STEP)


def _format_converting(template: str, args: list[Any]) -> str:
    return _format(template, args, converts_numbers=True)


add("format", (STRING, list_of(DYN)), STRING, _format_converting, method=True, sized=_charge, stored_only=True)
add("format", (STRING, list_of(DYN)), STRING, _format, method=True, sized=_charge)
