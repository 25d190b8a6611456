r"""Go's text templates, as far as `-o go-template=…` needs them.

    {{range .items}}{{.metadata.name}}{{"\n"}}{{end}}
    {{if eq .status.phase "Running"}}up{{else}}down{{end}}
    {{index .data "user" | base64decode}}
    {{range $name, $value := .metadata.labels}}{{$name}}={{$value}} {{end}}

Double braces hold a pipeline, whose value is written, or `if`, `range`, `with`, `else`, `end`, which control what
follows. `{{-` and `-}}` take away the blanks beside them. What is not there is written as <no value>. Source of the
rules: pkg.go.dev/text/template.
"""

from __future__ import annotations

import base64
import operator
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

Scope = dict[str, Any]  # variables by their names; "" is the dot
Evaluate = Callable[[Scope], Any]
Token = tuple[str, str]  # what it is, and how it is written

NOTHING: Final = object()  # what is not there, which is not null
BLOCKS: Final = ("if", "with", "range")
_ACTION: Final = re.compile(r"\{\{(-(?=\s))?(.*?)((?<=\s)-)?\}\}", re.DOTALL)
_TOKEN: Final = re.compile(
    r"""(?P<text>"(?:\\.|[^"\\])*"|`[^`]*`)|(?P<number>[+-]?\d+(?:\.\d+)?)"""
    r"""|(?P<path>(?:\$\w*)?(?:\.\w+)+|\.|\$\w*)|(?P<word>\w+)|(?P<sign>:=|=|\||,|\(|\))"""
)
_ESCAPES: Final = {"n": "\n", "t": "\t", "r": "\r", "0": "\0"}


class GoTemplateError(ValueError):
    """The template is invalid, or cannot be applied to the document."""


@dataclass(frozen=True, slots=True)
class Action:
    """A pipeline whose value is written, or kept under a name."""

    value: Evaluate
    name: str = ""


@dataclass(frozen=True, slots=True)
class Block:
    """`if`, `with` or `range`: the parts up to `else`, and from there up to `end`."""

    word: str
    names: tuple[str, ...]
    value: Evaluate
    body: tuple[Part, ...]
    otherwise: tuple[Part, ...]


Part = str | Action | Block


class GoTemplate:
    """A parsed template.

    Raises:
        GoTemplateError: it cannot be read.
    """

    def __init__(self, text: str) -> None:
        self.parts, ending = _parts(_pieces(text))
        if ending:
            raise GoTemplateError(f"unexpected {{{{{ending[0][1]}}}}}")

    def render(self, document: Any) -> str:
        """The template with the document's values. Raises GoTemplateError."""
        return "".join(_rendered(self.parts, {"": document, "$": document}))


def text_of(value: Any) -> str:
    """A value as Go prints it."""
    match value:
        case bool():
            return str(value).lower()
        case int() | float():
            return str(value).removesuffix(".0")
        case dict():
            return f"map[{' '.join(f'{key}:{text_of(value[key])}' for key in sorted(value))}]"
        case list():
            return f"[{' '.join(map(text_of, value))}]"
        case str():
            return value
    return "<no value>"


# --- writing ---


def _rendered(parts: Sequence[Part], scope: Scope) -> Iterator[str]:
    for part in parts:
        match part:
            case str():
                yield part
            case Action(value, name):
                found = value(scope)
                if name:
                    scope[name] = found
                else:
                    yield text_of(found)
            case Block("range"):
                yield from _ranged(part, scope)
            case Block(word, names, value, body, otherwise):
                found = value(scope)
                if _true(found):
                    dot = {"": found} if word == "with" else {}
                    yield from _rendered(body, {**scope, **dict.fromkeys(names, found), **dot})
                else:
                    yield from _rendered(otherwise, {**scope})


def _ranged(block: Block, scope: Scope) -> Iterator[str]:
    found = block.value(scope)
    if isinstance(found, dict):
        items: list[tuple[Any, Any]] = sorted(found.items())
    elif isinstance(found, list):
        items = list(enumerate(found))
    elif found is NOTHING or found is None:
        items = []
    else:
        raise GoTemplateError(f"range can't iterate over {text_of(found)}")
    for item in items:
        values = item if len(block.names) == 2 else item[1:]  # one name is the value's
        yield from _rendered(block.body, {**scope, "": item[1], **dict(zip(block.names, values, strict=False))})
    if not items:
        yield from _rendered(block.otherwise, {**scope})


def _true(value: Any) -> bool:
    return value is not NOTHING and bool(value)


# --- reading ---


def _pieces(text: str) -> Iterator[str | list[Token]]:
    """Text, and the tokens of each action."""
    at, trim = 0, False
    while match := _ACTION.search(text, at):
        before = text[at : match.start()]
        before = before.lstrip() if trim else before
        yield before.rstrip() if match[1] else before
        trim, at = bool(match[3]), match.end()
        if not match[2].strip().startswith("/*"):
            yield _tokens(match[2].strip())
    if "{{" in text[at:]:
        raise GoTemplateError("unclosed action")
    yield text[at:].lstrip() if trim else text[at:]


def _tokens(text: str) -> list[Token]:
    found, at = [], 0
    while at < len(text):
        match = _TOKEN.match(text, at)
        if match is None:
            raise GoTemplateError(f"unexpected {text[at]!r} in {{{{{text}}}}}")
        found.append((str(match.lastgroup), match[0]))
        at = match.end()
        at += len(text[at:]) - len(text[at:].lstrip())
    if not found:
        raise GoTemplateError("missing value for command")
    return found


def _parts(pieces: Iterator[str | list[Token]]) -> tuple[tuple[Part, ...], list[Token]]:
    """The parts up to `else`, `end` or the end of the text, and the action that ended them."""
    parts: list[Part] = []
    for piece in pieces:
        if isinstance(piece, str):
            parts.append(piece)
        elif piece[0][1] in BLOCKS:
            parts.append(_block(piece, pieces))
        elif piece[0] in (("word", "else"), ("word", "end")):
            return tuple(parts), piece
        else:
            names, tokens = _assigned(piece)
            parts.append(Action(_pipeline(tokens), *names))
    return tuple(parts), []


def _block(action: list[Token], pieces: Iterator[str | list[Token]]) -> Block:
    names, tokens = _assigned(action[1:])
    body, ending = _parts(pieces)
    otherwise: tuple[Part, ...] = ()
    if len(ending) > 1:  # {{else if …}} has its {{end}} in common with this block
        otherwise = (_block(ending[1:], pieces),)
    elif ending and ending[0][1] == "else":
        otherwise, ending = _parts(pieces)
    if not ending:
        raise GoTemplateError(f"unexpected EOF: {{{{{action[0][1]}}}}} has no {{{{end}}}}")
    return Block(action[0][1], names, _pipeline(tokens), body, otherwise)


def _assigned(tokens: list[Token]) -> tuple[tuple[str, ...], list[Token]]:
    """`$a := …` or `$key, $value := …`: the names, and what they stand for."""
    signs = [text for _, text in tokens[:4]]
    for length in (1, 3):
        if len(signs) > length and signs[length] in (":=", "=") and signs[0].startswith("$"):
            return tuple(signs[0:length:2]), tokens[length + 1 :]
    return (), tokens


def _pipeline(tokens: list[Token]) -> Evaluate:
    """Commands with | between: each gets the value of the one before as its last argument."""
    rest = list(tokens)
    value = _command(rest, None)
    while rest and rest[0] == ("sign", "|"):
        rest.pop(0)
        value = _command(rest, value)
    if rest:
        raise GoTemplateError(f"unexpected {rest[0][1]!r} in command")
    return value


def _command(rest: list[Token], before: Evaluate | None) -> Evaluate:
    """One operand, or a function and its arguments; takes their tokens away."""
    if not rest:
        raise GoTemplateError("missing value for command")
    name = rest[0][1] if rest[0][0] == "word" and rest[0][1] not in _CONSTANTS else ""
    if name:
        rest.pop(0)
    arguments: list[Evaluate] = []
    while rest and rest[0] not in (("sign", "|"), ("sign", ")")):
        arguments.append(_operand(rest))
    if before is not None:
        arguments.append(before)
    if name:
        function = FUNCTIONS.get(name)
        if function is None:
            raise GoTemplateError(f'function "{name}" not defined')
        return lambda scope: function(*(argument(scope) for argument in arguments))
    if len(arguments) != 1:
        raise GoTemplateError("can't give argument to non-function")
    return arguments[0]


def _operand(rest: list[Token]) -> Evaluate:
    kind, text = rest.pop(0)
    if (kind, text) == ("sign", "("):
        inner = _command(rest, None)
        while rest and rest[0] == ("sign", "|"):
            rest.pop(0)
            inner = _command(rest, inner)
        if not rest or rest.pop(0) != ("sign", ")"):
            raise GoTemplateError("unclosed left paren")
        if rest and rest[0][0] == "path" and len(rest[0][1]) > 1 and rest[0][1].startswith("."):
            # As in `(index .items 0).metadata`.
            return _below(inner, rest.pop(0)[1])
        return inner
    if kind == "text":
        constant: Any = text[1:-1]
        if text[0] == '"':
            constant = re.sub(r"\\(.)", lambda match: _ESCAPES.get(match[1], match[1]), constant)
        return lambda _: constant
    if kind == "number":
        number = float(text) if "." in text else int(text)
        return lambda _: number
    if kind == "word" and text in _CONSTANTS:
        return lambda _: _CONSTANTS[text]
    if kind == "word" and text in FUNCTIONS:
        return lambda _: FUNCTIONS[text]()
    if kind != "path":
        raise GoTemplateError(f"unexpected {text!r} in operand")
    name = text.partition(".")[0]
    return _below(lambda scope: _variable(scope, name), text[len(name) :])


def _variable(scope: Scope, name: str) -> Any:
    if name not in scope:
        raise GoTemplateError(f'undefined variable "{name}"')
    return scope[name]


def _below(value: Evaluate, path: str) -> Evaluate:
    """The field that a path like `.metadata.name` leads to."""
    names = [name for name in path.split(".") if name]

    def evaluate(scope: Scope) -> Any:
        found = value(scope)
        for name in names:
            if found is NOTHING or found is None:
                return NOTHING
            if not isinstance(found, dict):
                raise GoTemplateError(f"can't evaluate field {name} in type interface {{}}")
            found = found.get(name, NOTHING)
        return found

    return evaluate


# --- functions ---


def _index(value: Any, *keys: Any) -> Any:
    for key in keys:
        if value is NOTHING or value is None:
            raise GoTemplateError("error calling index: index of untyped nil")
        if isinstance(value, dict):
            value = value.get(key, NOTHING)
        elif isinstance(value, list | str) and isinstance(key, int) and 0 <= key < len(value):
            value = value[key]
        else:
            raise GoTemplateError(f"error calling index: index out of range: {text_of(key)}")
    return value


def _exists(value: Any, *keys: Any) -> bool:
    try:
        return _index(value, *keys) is not NOTHING
    except GoTemplateError:
        return False


def _length(value: Any) -> int:
    if not isinstance(value, str | list | dict):
        raise GoTemplateError(f"error calling len: len of {text_of(value)}")
    return len(value)


def _decoded(value: Any) -> str:
    try:
        return base64.b64decode(value, validate=True).decode(errors="replace")
    except (ValueError, TypeError):
        raise GoTemplateError(f"error calling base64decode: {text_of(value)} is not base64") from None


def _formatted(template: str, *values: Any) -> str:
    rest = iter(values)

    def fill(match: re.Match[str]) -> str:
        if match[2] == "%":
            return "%"
        value = next(rest, NOTHING)
        if match[2] in "dfx" and isinstance(value, int | float):
            return f"%{match[1]}{match[2]}" % value
        text = text_of(value)
        return f"%{match[1]}s" % (f'"{text}"' if match[2] == "q" else text)

    return re.sub(r"%([-+ 0]*\d*(?:\.\d+)?)([vsdqftx%])", fill, template)


def _chosen(*values: Any, until: bool) -> Any:
    """The first value that is true (`until`) or not, else the last."""
    return next((value for value in values if _true(value) is until), values[-1])


def _compared(test: Callable[[Any, Any], bool]) -> Callable[[Any, Any], bool]:
    def compare(one: Any, other: Any) -> bool:
        try:
            return test(one, other)
        except TypeError:
            raise GoTemplateError("incompatible types for comparison") from None

    return compare


_CONSTANTS: Final[Mapping[str, Any]] = {"true": True, "false": False, "nil": None}
FUNCTIONS: Final[Mapping[str, Callable[..., Any]]] = {
    "and": lambda *values: _chosen(*values, until=False),
    "or": lambda *values: _chosen(*values, until=True),
    "not": lambda value: not _true(value),
    "eq": lambda one, *others: one in others,
    "ne": operator.ne,
    "lt": _compared(operator.lt),
    "le": _compared(operator.le),
    "gt": _compared(operator.gt),
    "ge": _compared(operator.ge),
    "len": _length,
    "index": _index,
    "exists": _exists,
    "base64decode": _decoded,
    "print": lambda *values: "".join(map(text_of, values)),
    "println": lambda *values: " ".join(map(text_of, values)) + "\n",
    "printf": _formatted,
}
