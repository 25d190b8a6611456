"""Strings (cel-go's extension `strings`, Kubernetes' `find` and `findAll`)."""

from __future__ import annotations

from typing import Any, Final

from steersman_control.cel.budget import CHARACTERS_PER_STEP, PATTERNS, charge, charge_nested, spend
from steersman_control.cel.library.overloads import add, method
from steersman_control.cel.patterns import pattern_size, regex
from steersman_control.cel.types import BOOL, INT, STRING, list_of
from steersman_control.cel.values import EvaluationError

INSTRUCTIONS_PER_STEP: Final = 2  # for compiling a pattern
MATCH_WORK_PER_STEP: Final = 500  # work is the text's length times the pattern's instructions
STEPS_PER_MATCH: Final = 10  # for each result of findAll
# Unicode's white space. Python also counts four control characters.
_SPACES: Final = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))

# --- strings ---


def _charge_match(frame: list[Any], text: str, pattern: str, *_: Any) -> None:
    """Charge the budget for matching a pattern, in proportion to its size. Compiling is charged once per run."""
    charge(frame, text, pattern)
    size = pattern_size(pattern)
    if pattern not in frame[PATTERNS]:
        frame[PATTERNS].add(pattern)
        spend(frame, size // INSTRUCTIONS_PER_STEP)
    spend(frame, len(text) * size // MATCH_WORK_PER_STEP)


def _matches(text: str, pattern: str) -> bool:
    return regex(pattern).search(text) is not None


def _char_at(text: str, index: int) -> str:
    if not 0 <= index <= len(text):
        raise EvaluationError(f"index out of range: {index}")
    return text[index : index + 1]


def _index_of(text: str, part: str, start: int = 0) -> int:
    if not part:
        return start
    if start < 0:
        raise EvaluationError(f"index out of range: {start}")
    return text.find(part, start)


def _last_index_of(text: str, part: str, start: int | None = None) -> int:
    if start is None:
        return text.rfind(part)
    if not part:
        return start
    if start < 0:
        raise EvaluationError(f"index out of range: {start}")
    return text.rfind(part, 0, start + len(part)) if start < len(text) else -1


def _substring(text: str, start: int, end: int | None = None) -> str:
    end = len(text) if end is None else end
    if not 0 <= start <= end <= len(text):
        raise EvaluationError(f"invalid substring range. start: {start}, end: {end}")
    return text[start:end]


def _lower(text: str) -> str:
    return "".join(c.lower() if c.isascii() else c for c in text)


def _upper(text: str) -> str:
    return "".join(c.upper() if c.isascii() else c for c in text)


def _split(text: str, separator: str, limit: int = -1) -> list[str]:
    if limit == 0:
        return []
    if not separator:
        return list(text) if limit < 0 or limit >= len(text) else [*text[: limit - 1], text[limit - 1 :]]
    return text.split(separator, limit - 1 if limit > 0 else -1)


def _charge_replace(frame: list[Any], text: str, old: str, new: str, *_: Any) -> None:
    charge(frame, text)
    spend(frame, text.count(old) * len(new) // CHARACTERS_PER_STEP)


def _charge_join(frame: list[Any], parts: list[Any], separator: str = "") -> None:
    charge_nested(frame, parts)
    spend(frame, len(parts) * len(separator) // CHARACTERS_PER_STEP)


def _join(parts: list[Any], separator: str = "") -> str:
    if not all(isinstance(part, str) for part in parts):
        raise EvaluationError("no such overload: join")
    return separator.join(parts)


ESCAPES: Final = {
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
    "\\": "\\\\",
    '"': '\\"',
}


def _quote(text: str) -> str:
    return '"' + "".join(ESCAPES.get(c, c) for c in text) + '"'


method("contains", (STRING, STRING), BOOL, lambda a, b: b in a)
method("startsWith", (STRING, STRING), BOOL, str.startswith)
method("endsWith", (STRING, STRING), BOOL, str.endswith)
add("matches", (STRING, STRING), BOOL, _matches, sized=_charge_match)
add("matches", (STRING, STRING), BOOL, _matches, method=True, sized=_charge_match)
method("charAt", (STRING, INT), STRING, _char_at)
for _params in ((STRING, STRING), (STRING, STRING, INT)):
    method("indexOf", _params, INT, _index_of)
    method("lastIndexOf", _params, INT, _last_index_of)
    method("split", _params, list_of(STRING), _split)
method("lowerAscii", (STRING,), STRING, _lower)
method("upperAscii", (STRING,), STRING, _upper)
add("reverse", (STRING,), STRING, lambda a: a[::-1], method=True, stored_only=True)
method("trim", (STRING,), STRING, lambda text: text.strip(_SPACES))
method("substring", (STRING, INT), STRING, _substring)
method("substring", (STRING, INT, INT), STRING, _substring)
add("replace", (STRING, STRING, STRING), STRING, str.replace, method=True, sized=_charge_replace)
add("replace", (STRING, STRING, STRING, INT), STRING, str.replace, method=True, sized=_charge_replace)
add("join", (list_of(STRING),), STRING, _join, method=True, sized=_charge_join)
add("join", (list_of(STRING), STRING), STRING, _join, method=True, sized=_charge_join)
add("strings.quote", (STRING,), STRING, _quote)


# --- regular expressions ---


def _find(text: str, pattern: str) -> str:
    match = regex(pattern).search(text)
    return match.group() if match is not None else ""


def _find_all(frame: list[Any], text: str, pattern: str, limit: int = -1) -> list[str]:
    matches: list[str] = []
    previous_end = -1
    for match in regex(pattern).finditer(text):
        if len(matches) == limit:
            break
        spend(frame, STEPS_PER_MATCH)
        if match.end() > previous_end:  # Go skips an empty match that follows another match
            matches.append(match.group())
        previous_end = match.end()
    return matches


add("find", (STRING, STRING), STRING, _find, method=True, sized=_charge_match)
for _params in ((STRING, STRING), (STRING, STRING, INT)):
    add("findAll", _params, list_of(STRING), _find_all, method=True, sized=_charge_match, metered=True)
