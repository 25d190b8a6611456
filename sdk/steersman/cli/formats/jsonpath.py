r"""JSONPath as kubectl has it: a template of text and of paths between braces.

    {.metadata.name} on {.spec.nodeName}                    text stands for itself
    {range .items[*]}{.metadata.name}{"\n"}{end}             once for each
    {.items[?(@.metadata.name=="web")].status.phase}        those that a comparison, or the mere presence of a field, chooses
    {.metadata.annotations.example\.com/size}                a dot in a name; also ['example.com/size']
    {..image} {.items[0,-1]} {.items[1:3]}                  at any depth; several; a slice

A path leads from one value to any number of them, which are written with blanks between: strings as they are, objects
and lists as JSON. A missing field writes nothing and is not an error; an index beyond a list's end is an error. (The
dialect: kubernetes.io/docs/reference/kubectl/jsonpath.)
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

Step = Callable[[list[Any]], list[Any]]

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


@dataclass(frozen=True, slots=True)
class Text:
    """Literal text outside braces."""

    value: str


@dataclass(frozen=True, slots=True)
class Path:
    """An expression in braces: steps from the document to the selected values."""

    steps: tuple[Step, ...]

    def find(self, document: Any) -> list[Any]:
        """The values that it leads to. Raises JsonPathError."""
        found = [document]
        for step in self.steps:
            found = step(found)
        return found


@dataclass(frozen=True, slots=True)
class Loop:
    """From `{range …}` to `{end}`."""

    over: Path
    body: tuple[Part, ...]


Part = Text | Path | Loop


class Template:
    """A parsed template.

    Raises:
        JsonPathError: it cannot be read.
    """

    def __init__(self, text: str) -> None:
        pieces = iter(list(_pieces(text)))
        self.parts = _block(pieces, inside=False)

    def render(self, document: Any) -> str:
        """The template with the document's values. Raises JsonPathError."""
        return "".join(" ".join(map(text_of, values)) for values in _results(self.parts, document))

    def values(self, document: Any) -> list[Any]:
        """All values that it leads to, in order. Raises JsonPathError."""
        return [value for values in _results(self.parts, document) for value in values]


def relaxed(text: str) -> Template:
    """One path as columns and orders are written: `.metadata.name`, also without the dot or with braces around it.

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
    """A value as it is written: JSON, but strings without quotes."""
    return value if isinstance(value, str) else msgspec.json.encode(value, order="sorted").decode()


def _results(parts: Sequence[Part], document: Any) -> Iterator[list[Any]]:
    for part in parts:
        match part:
            case Text(value):
                yield [value]
            case Path():
                yield part.find(document)
            case Loop(over, body):
                for each in over.find(document):
                    yield from _results(body, each)


def _block(pieces: Iterator[Text | tuple[str, Path]], *, inside: bool) -> tuple[Part, ...]:
    """The parts up to the end of a loop, or of the template: a loop may be left open."""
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
    """Text, and expressions in braces: their keyword (range, end or none) and path."""
    at = 0
    while at < len(text):
        begin = text.find("{", at)
        if begin < 0:
            yield Text(text[at:])
            return
        if begin > at:
            yield Text(text[at:begin])
        word, steps, at = "", [], begin + 1
        while (sign := text[at : at + 1]) != "}":
            if not sign:
                raise JsonPathError("unclosed action")
            if match := _WORD.match(text, at):
                if match[0] in ("true", "false"):
                    steps.append(_constant(match[0] == "true"))
                elif match[0] in ("range", "end") and not word and not steps:
                    word = match[0]
                else:
                    raise JsonPathError(f"unrecognized identifier {match[0]}")
                at = match.end()
            elif sign.isspace() or sign in "@$":
                at += 1
            else:
                step, at = _step(text, at)
                steps.append(step)
        at += 1
        yield word, Path(tuple(steps))


def _path(text: str) -> Path:
    """A path inside a filter."""
    ((word, path),) = _pieces("{" + text.strip() + "}")  # type: ignore[misc]  # no text stands outside of braces
    if word:
        raise JsonPathError(f"unrecognized identifier {word}")
    return path


def _step(text: str, at: int) -> tuple[Step, int]:
    """The step that begins at a place, and where it ends."""
    if match := _QUOTED.match(text, at):
        return _constant(_unquoted(match[0])), match.end()
    if match := _NUMBER.match(text, at):
        return _constant(msgspec.json.decode(match[0].lstrip("+"))), match.end()
    if text[at] == "[":
        end = _closing(text, at)
        return _bracket(text[at + 1 : end].strip()), end + 1
    if text[at] != ".":
        raise JsonPathError(f"unrecognized character in action: {text[at]!r}")
    deep = text.startswith("..", at)
    match = _FIELD.match(text, at + 1 + deep)
    assert match is not None  # it may be empty
    name = re.sub(r"\\(.)", r"\1", match[0])
    field = _everything if name == "*" else _field(name) if name else list
    return (lambda found: field(_descendants(found))) if deep else field, match.end()


def _closing(text: str, at: int) -> int:
    """Where the bracket that opens at a place is closed; quoted ones do not count."""
    depth = 0
    while at < len(text):
        if match := _QUOTED.match(text, at):
            at = match.end()
            continue
        depth += {"[": 1, "]": -1}.get(text[at], 0)
        if depth == 0:
            return at
        at += 1
    raise JsonPathError("unterminated array")


def _bracket(text: str) -> Step:
    """The content of brackets: `*`, a filter, a quoted name, a number, a slice, or several of these with commas."""
    if text == "*":
        return _everything
    if text.startswith("?(") and text.endswith(")"):
        return _filter(text[2:-1])
    if match := _QUOTED.fullmatch(text):
        return _field(_unquoted(match[0]).replace("\\.", "."))
    choices = [choice.strip() for choice in re.findall(rf"(?:{_QUOTED.pattern}|[^,])+", text)]
    if len(choices) > 1:
        steps = [_bracket(choice) for choice in choices]
        return lambda found: [value for step in steps for value in step(found)]
    match = _SLICE.fullmatch(text)
    if match is None:
        raise JsonPathError(f"invalid array index {text}")
    first, last, pace = match.groups()
    if last is None:
        return _index(int(first or 0))
    return _slice(slice(*(int(number) if number else None for number in (first, last, pace))))


def _filter(text: str) -> Step:
    """Those items of lists for which a comparison holds, or a path leads somewhere."""
    comparison = _COMPARISON.fullmatch(text)
    if comparison is None:
        chosen = _path(text)
        return lambda found: [value for value in _items(found) if chosen.find(value)]
    left, sign, right = _path(comparison[1]), comparison[2], _path(comparison[3])
    if sign not in _OPERATORS:
        raise JsonPathError(f"unrecognized filter operator {sign}")
    return lambda found: [value for value in _items(found) if _holds(left.find(value), sign, right.find(value))]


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
    return lambda _: [value]


def _unquoted(text: str) -> str:
    return re.sub(r"\\(.)", lambda match: _ESCAPES.get(match[1], match[0] if match[1] == "." else match[1]), text[1:-1])


def _field(name: str) -> Step:
    return lambda found: [value[name] for value in found if isinstance(value, dict) and name in value]


def _items(found: list[Any]) -> list[Any]:
    return [item for value in found if isinstance(value, list) for item in value]


def _everything(found: list[Any]) -> list[Any]:
    """The items of lists and the fields of objects, these in the order of their names."""
    return [item for value in found for item in _children(value)]


def _children(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return [value[key] for key in sorted(value)]
    return value if isinstance(value, list) else []


def _descendants(found: list[Any]) -> list[Any]:
    """Whatever has something in it, from the outside in."""
    return [inner for value in found if (below := _children(value)) for inner in (value, *_descendants(below))]


def _index(number: int) -> Step:
    def step(found: list[Any]) -> list[Any]:
        chosen = []
        for value in _lists(found):
            if not -len(value) <= number < len(value):
                raise JsonPathError(f"array index out of bounds: index {number}, length {len(value)}")
            chosen.append(value[number])
        return chosen

    return step


def _slice(part: slice) -> Step:
    def step(found: list[Any]) -> list[Any]:
        chosen = []
        for value in _lists(found):
            first, last, _ = part.indices(len(value))
            if first > last:
                raise JsonPathError(f"starting index {first} is greater than ending index {last}")
            chosen += value[part]
        return chosen

    return step


def _lists(found: list[Any]) -> Iterator[list[Any]]:
    for value in found:
        if isinstance(value, list):
            yield value
        elif value is not None:
            kind = {str: "string", bool: "bool", int: "int64", float: "float64"}.get(type(value), "map")
            raise JsonPathError(f"{kind} is not array or slice")
