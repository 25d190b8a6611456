"""JSONPath as far as printer columns, scale paths and selectable fields use it (k8s.io/client-go/util/jsonpath).

`.spec.replicas`, `['a.b']`, `[0]`, `[-1]`, `[1:3]`, `[*]`, `..name`, `[?(@.type=="Ready")].status`. A path finds any number of
values; a missing field is not an error.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, Final

Step = Callable[[Iterable[Any]], list[Any]]

_TOKEN: Final = re.compile(
    r"""(?P<deep>\.\.(?P<deep_name>[^.\[\]\s]+))
    |\.(?P<name>(?:\\.|[^.\[\]\\\s*])+)
    |(?P<all>\.\*|\[\*\])
    |\[(?P<quote>['"])(?P<quoted>(?:\\.|[^\\])*?)(?P=quote)\]
    |\[(?P<slice>-?\d*(?::-?\d*){1,2})\]
    |\[(?P<index>-?\d+)\]
    |\[\?\((?P<filter>[^()]*(?:\([^()]*\)[^()]*)*)\)\]""",
    re.VERBOSE,
)
_FILTER: Final = re.compile(r"^\s*@(?P<path>[^=!<>\s]*)\s*(?:(?P<op>==|!=|<=|>=|<|>)\s*(?P<value>.+?))?\s*$")


@lru_cache(1024)
def parse(path: str) -> tuple[Step, ...]:
    """Parse a path. Raises ValueError."""
    text = path.strip()
    if text.startswith("{") and text.endswith("}"):
        text = text[1:-1]
    text = text.removeprefix("$")
    if text and text[0] not in ".[":
        raise ValueError(f"must be a JSON path, as .spec.replicas, not {path!r}")
    steps: list[Step] = []
    position = 0
    if text == ".":
        return ()
    while position < len(text):
        match = _TOKEN.match(text, position)
        if match is None:
            raise ValueError(f"is not a JSON path: {path!r}: can't read {text[position:]!r}")
        steps.append(_step(match))
        position = match.end()
    return tuple(steps)


def find(document: Any, path: str) -> list[Any]:
    """The values at a path. Raises ValueError for a malformed one."""
    found: list[Any] = [document]
    for step in parse(path):
        found = step(found)
    return found


def simple_path(path: str) -> list[str] | None:
    """The names of a path that only names fields; None for any other."""
    parts = re.findall(r"\.([A-Za-z0-9_\-$]+)", path)
    return parts if parts and "".join(f".{part}" for part in parts) == path else None


def _step(match: re.Match[str]) -> Step:
    if match["deep"]:
        deep: str = match["deep_name"]
        return lambda values: [found for value in values for found in _deep(value, deep)]
    if match["name"] is not None or match["quoted"] is not None:
        name = re.sub(r"\\(.)", r"\1", match["name"] if match["name"] is not None else match["quoted"])
        return lambda values: [value[name] for value in values if isinstance(value, dict) and name in value]
    if match["all"]:
        return lambda values: [
            member
            for value in values
            for member in (value.values() if isinstance(value, dict) else value if isinstance(value, list) else ())
        ]
    if match["slice"]:
        bounds = slice(*(int(part) if part else None for part in match["slice"].split(":")))
        if bounds.step == 0:
            raise ValueError("a slice's step must not be 0")
        return lambda values: [member for value in values if isinstance(value, list) for member in value[bounds]]
    if match["index"]:
        index = int(match["index"])
        return lambda values: [
            value[index] for value in values if isinstance(value, list) and -len(value) <= index < len(value)
        ]
    keep = _condition(match["filter"])
    return lambda values: [member for value in values if isinstance(value, list) for member in value if keep(member)]


def _deep(value: Any, name: str) -> Iterable[Any]:
    if isinstance(value, dict):
        if name in value:
            yield value[name]
        for inner in value.values():
            yield from _deep(inner, name)
    elif isinstance(value, list):
        for inner in value:
            yield from _deep(inner, name)


def _condition(text: str) -> Callable[[Any], bool]:
    match = _FILTER.match(text)
    if match is None:
        raise ValueError(f"is not a filter of a JSON path: {text!r}")
    path = match["path"] or "."
    parse(path)
    if match["op"] is None:
        return lambda member: bool(find(member, path))
    wanted = _literal(match["value"])
    operator = match["op"]

    def keep(member: Any) -> bool:
        found = find(member, path)
        return bool(found) and _compare(found[0], operator, wanted)

    return keep


def _literal(text: str) -> Any:
    if text[:1] in "'\"" and text[-1:] == text[:1]:
        return text[1:-1]
    if text in ("true", "false"):
        return text == "true"
    try:
        return float(text)
    except ValueError:
        raise ValueError(f"{text!r} is no string, number or boolean") from None


def _compare(found: Any, operator: str, wanted: Any) -> bool:
    if isinstance(found, bool) is not isinstance(wanted, bool) or isinstance(found, str) is not isinstance(wanted, str):
        return operator == "!="
    match operator:
        case "==":
            return bool(found == wanted)
        case "!=":
            return bool(found != wanted)
    if not isinstance(found, int | float | str):
        return False
    match operator:
        case "<":
            return bool(found < wanted)
        case "<=":
            return bool(found <= wanted)
        case ">":
            return bool(found > wanted)
    return bool(found >= wanted)
