r"""JSONPath in Kubernetes' dialect, for `-o jsonpath`, custom columns and the printer columns of custom resources.

A template consists of text and of paths in braces:

    {.metadata.name} on {.spec.nodeName}                literal text between paths
    {range .items[*]}{.metadata.name}{"\n"}{end}        a loop
    {.items[?(@.metadata.name=="web")].status.phase}    a filter: a comparison, or the presence of a field
    {.metadata.annotations.example\.com/size}           a dot in a name; also ['example.com/size']
    {..image} {.items[0,-1]} {.items[1:3]}              recursive descent, a union, a slice

A path selects any number of values, which are printed with spaces between them. Strings are printed unquoted, and
objects and lists as JSON. A missing field prints nothing, but an index out of range is an error. See
kubernetes.io/docs/reference/kubectl/jsonpath.
"""

from __future__ import annotations

import math
import operator
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

FILTER_LIMIT: Final = 32  # filters in one pair of brackets; nested ones are parsed by recursion

_FIELD: Final = re.compile(r"(?:\\.|[^\s.,\[\]$@{}\\])*")
_QUOTED: Final = re.compile(r""""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'""", re.DOTALL)
_NUMBER: Final = re.compile(r"[+-]?\d+(?:\.\d+)?")
_WORD: Final = re.compile(r"[A-Za-z]\w*")
_SLICE: Final = re.compile(r"(-?\d*)(?::(-?\d*))?(?::(-?\d*))?")
_COMPARISON: Final = re.compile(r"([^!<>=]+)([!<>=]+)(.+)", re.DOTALL)
_ESCAPES: Final = {"n": "\n", "t": "\t", "r": "\r", "0": "\0"}
_OPERATORS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


class JsonPathError(ValueError):
    """The template is invalid, or cannot be applied to the document."""


class BudgetError(JsonPathError):
    """A path visited more values than its `Budget` allows."""


class Budget:
    """Limits how many values paths may visit. Each `..` and each union multiplies that number."""

    def __init__(self, limit: float = math.inf) -> None:
        self._limit = limit
        self._spent = 0

    def spend(self, values: int) -> None:
        """Count visited values. Raises BudgetError when the budget is used up."""
        self._spent += values
        if self._spent > self._limit:
            raise BudgetError(f"the JSONPath visits more than {self._limit} values")


Step = Callable[[Any, Budget], Sequence[Any]]  # maps a value to the values that the step selects


@dataclass(frozen=True, slots=True)
class Text:
    """Literal text outside braces."""

    value: str


@dataclass(frozen=True, slots=True)
class Path:
    """An expression in braces: steps from the document to the selected values."""

    steps: tuple[Step, ...]

    def find(self, document: Any, budget: Budget | None = None, *, strict: bool = False) -> list[Any]:
        """The values that the path selects. Raises JsonPathError, with `strict` also for a missing key."""
        budget = budget or Budget()
        values = [document]
        for step in self.steps:
            selected: list[Any] = []
            for value in values:
                reached = step(value, budget)
                budget.spend(1 + len(reached))
                selected += reached
            if strict and values and not selected and isinstance(step, _Field):
                raise JsonPathError(f"{step.name} is not found")
            values = selected
        return values


@dataclass(frozen=True, slots=True)
class Loop:
    """A block from `{range …}` to `{end}`."""

    over: Path
    body: tuple[Part, ...]


Part = Text | Path | Loop


class Template:
    """A parsed template. The constructor raises JsonPathError for invalid syntax."""

    def __init__(self, text: str) -> None:
        pieces = iter(list(_pieces(text)))
        self.parts = _block(pieces, inside=False)

    def render(self, document: Any, *, strict: bool = False) -> str:
        """Apply the template to a document. Raises JsonPathError."""
        return "".join(" ".join(map(text_of, values)) for values in _results(self.parts, document, strict=strict))

    def values(self, document: Any, *, strict: bool = False) -> list[Any]:
        """Return all values that the template selects, in order. Raises JsonPathError."""
        return [value for values in _results(self.parts, document, strict=strict) for value in values]


def relaxed(text: str) -> Template:
    """Parse a path of custom columns or --sort-by, such as `.metadata.name`. The first dot and braces are optional.

    Raises:
        JsonPathError: it is not a valid path.
    """
    bare = text[1:-1] if text.startswith("{") and text.endswith("}") else text
    if not bare or "{" in bare or "}" in bare:
        raise JsonPathError(
            f"unexpected path string, expected a 'name1.name2' or '.name1.name2' or '{{name1.name2}}' or "
            f"'{{.name1.name2}}'; got {text!r}"
        )
    return Template("{" + ("" if bare[0] in ".[@$" else ".") + bare + "}")


def text_of(value: Any) -> str:
    """Format a value as JSON, or a string without quotes."""
    return value if isinstance(value, str) else msgspec.json.encode(value, order="sorted").decode()


def _results(parts: Sequence[Part], document: Any, *, strict: bool) -> Iterator[list[Any]]:
    for part in parts:
        match part:
            case Text(value):
                yield [value]
            case Path():
                yield part.find(document, strict=strict)
            case Loop(over, body):
                for item in over.find(document, strict=strict):
                    yield from _results(body, item, strict=strict)


def _block(pieces: Iterator[Text | tuple[str, Path]], *, inside: bool) -> tuple[Part, ...]:
    """Parse up to a loop's `{end}`, or to the end of the template. A missing `{end}` is allowed."""
    parts: list[Part] = []
    for piece in pieces:
        match piece:
            case Text():
                parts.append(piece)
            case ("range", path):
                parts.append(Loop(path, _block(pieces, inside=True)))
            case ("end", _):
                if not inside:
                    raise JsonPathError("not in range, nothing to end")
                return tuple(parts)
            case (_, path):
                parts.append(path)
    return tuple(parts)


def _pieces(text: str) -> Iterator[Text | tuple[str, Path]]:
    """Split a template into literal text and (keyword, path) pairs. The keyword is range, end or empty."""
    position = 0
    while position < len(text):
        begin = text.find("{", position)
        if begin < 0:
            yield Text(text[position:])
            return
        if begin > position:
            yield Text(text[position:begin])
        keyword, steps, position = "", [], begin + 1
        while (character := text[position : position + 1]) != "}":
            if not character:
                raise JsonPathError("unclosed action")
            if match := _WORD.match(text, position):
                if match[0] in ("true", "false"):
                    steps.append(_constant(match[0] == "true"))
                elif match[0] in ("range", "end") and not keyword and not steps:
                    keyword = match[0]
                else:
                    raise JsonPathError(f"unrecognized identifier {match[0]}")
                position = match.end()
            elif character.isspace() or character in "@$":
                position += 1
            else:
                if text.startswith("..", position):
                    steps.append(_descendants)
                    position += 1
                step, position = _step(text, position)
                steps.append(step)
        position += 1
        yield keyword, Path(tuple(steps))


def parse_path(text: str) -> Path:
    """Parse one path without braces, such as `.spec.replicas`. Raises JsonPathError."""
    match list(_pieces("{" + text.strip() + "}")):
        case [("", Path() as path)]:
            return path
    raise JsonPathError(f"{text.strip()!r} is not a single path")


def _step(text: str, position: int) -> tuple[Step, int]:
    """Parse the step at `position`, and return it with its end position."""
    if match := _QUOTED.match(text, position):
        return _constant(_unquoted(match[0])), match.end()
    if match := _NUMBER.match(text, position):
        return _constant(msgspec.json.decode(match[0].lstrip("+"))), match.end()
    if text[position] == "[":
        end = _closing(text, position)
        return _bracket(text[position + 1 : end].strip()), end + 1
    if text[position] != ".":
        raise JsonPathError(f"unrecognized character in action: {text[position]!r}")
    match = _FIELD.match(text, position + 1)
    assert match is not None  # the pattern also matches an empty name
    name = re.sub(r"\\(.)", r"\1", match[0])
    return _children if name == "*" else _Field(name) if name else _itself, match.end()


def _closing(text: str, position: int) -> int:
    """Find the bracket that closes the bracket at `position`. Quoted brackets are skipped."""
    depth = 0
    while position < len(text):
        if match := _QUOTED.match(text, position):
            position = match.end()
            continue
        depth += {"[": 1, "]": -1}.get(text[position], 0)
        if depth == 0:
            return position
        position += 1
    raise JsonPathError("unterminated array")


def _bracket(text: str) -> Step:
    """The content of brackets: `*`, a filter, a quoted name, a number, a slice, or several of these with commas."""
    if text == "*":
        return _children
    if text.startswith("?(") and text.endswith(")"):
        return _filter(text[2:-1])
    if match := _QUOTED.fullmatch(text):
        return _Field(_unquoted(match[0]).replace("\\.", "."))
    choices = [choice.strip() for choice in re.findall(rf"(?:{_QUOTED.pattern}|[^,])+", text)]
    if len(choices) > 1:
        paths = [Path((_bracket(choice),)) for choice in choices]
        return lambda value, budget: [selected for path in paths for selected in path.find(value, budget)]
    match = _SLICE.fullmatch(text)
    if match is None:
        raise JsonPathError(f"invalid array index {text}")
    first, last, stride = match.groups()
    if last is None:
        return _index(int(first or 0))
    if stride and int(stride) <= 0:
        raise JsonPathError("step must be > 0")
    return _slice(slice(*(int(number) if number else None for number in (first, last, stride))))


def _filter(text: str) -> Step:
    """Parse a filter. It selects the list items for which a comparison is true, or a path exists."""
    if text.count("?(") >= FILTER_LIMIT:
        raise JsonPathError(f"more than {FILTER_LIMIT} nested filters")
    comparison = _COMPARISON.fullmatch(text)
    if comparison is None:
        path = parse_path(text)
        return lambda value, budget: [item for item in _items(value, budget) if path.find(item, budget)]
    left, sign, right = parse_path(comparison[1]), comparison[2], parse_path(comparison[3])
    if sign not in _OPERATORS:
        raise JsonPathError(f"unrecognized filter operator {sign}")
    return lambda value, budget: [
        item for item in _items(value, budget) if _holds(left.find(item, budget), sign, right.find(item, budget))
    ]


def _holds(left: list[Any], sign: str, right: list[Any]) -> bool:
    if not left or not right:
        return False
    if len(left) > 1 or len(right) > 1:
        raise JsonPathError("can only compare one element at a time")
    try:
        return _OPERATORS[sign](left[0], right[0])
    except TypeError:
        raise JsonPathError("incompatible types for comparison") from None


def _constant(value: Any) -> Step:
    return lambda _value, _budget: (value,)


def _unquoted(text: str) -> str:
    return re.sub(r"\\(.)", lambda match: _ESCAPES.get(match[1], match[0] if match[1] == "." else match[1]), text[1:-1])


def _itself(value: Any, _budget: Budget) -> Sequence[Any]:
    return (value,)


class _Field:
    """The step to one field of a mapping."""

    def __init__(self, name: str) -> None:
        self.name = name

    def __call__(self, value: Any, _budget: Budget) -> Sequence[Any]:
        return (value[self.name],) if isinstance(value, dict) and self.name in value else ()


def _items(value: Any, budget: Budget) -> list[Any]:
    items = value if isinstance(value, list) else []
    budget.spend(len(items))
    return items


def _children(value: Any, _budget: Budget) -> Sequence[Any]:
    """The items of a list, or the fields of an object in the order of their names."""
    if isinstance(value, dict):
        return [value[key] for key in sorted(value)]
    return value if isinstance(value, list) else ()


def _descendants(root: Any, budget: Budget) -> list[Any]:
    """All lists and objects that are not empty, from the outside in."""
    containers, waiting = [], [root]
    while waiting:
        value = waiting.pop()
        if children := _children(value, budget):
            budget.spend(len(children))
            containers.append(value)
            waiting += reversed(children)
    return containers


def _index(number: int) -> Step:
    def step(value: Any, _budget: Budget) -> Sequence[Any]:
        if not _is_list(value):
            return ()
        if not -len(value) <= number < len(value):
            raise JsonPathError(f"array index out of bounds: index {number}, length {len(value)}")
        return (value[number],)

    return step


def _slice(part: slice) -> Step:
    def step(value: Any, _budget: Budget) -> Sequence[Any]:
        if not _is_list(value):
            return ()
        first, last, _ = part.indices(len(value))
        if first > last:
            raise JsonPathError(f"starting index {first} is greater than ending index {last}")
        return value[part]

    return step


def _is_list(value: Any) -> bool:
    """True for a list and False for null. Raises JsonPathError for any other value."""
    if value is not None and not isinstance(value, list):
        kind = {str: "string", bool: "bool", int: "int64", float: "float64"}.get(type(value), "map")
        raise JsonPathError(f"{kind} is not array or slice")
    return value is not None
