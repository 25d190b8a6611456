r"""Go's text templates, as far as `-o go-template=…` needs them.

    {{range .items}}{{.metadata.name}}{{"\n"}}{{end}}
    {{if eq .status.phase "Running"}}up{{else}}down{{end}}
    {{index .data "user" | base64decode}}
    {{range $name, $value := .metadata.labels}}{{$name}}={{$value}} {{end}}

Double braces contain a pipeline, whose value is printed, or one of the keywords `if`, `range`, `with`, `else` and `end`.
`{{-` and `-}}` trim adjacent whitespace. A missing value prints as <no value>. The rules are those of
pkg.go.dev/text/template.
"""

from __future__ import annotations

import base64
import operator
import re
from collections import ChainMap
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

Scope = ChainMap[str, Any]  # variables by their names, with a map for each block; "" is the dot
Evaluate = Callable[[Scope], Any]
Token = tuple[str, str]  # kind and source text

MISSING: Final = object()  # an absent value, as opposed to null
BLOCKS: Final = ("if", "with", "range")
_ACTION: Final = re.compile(r"\{\{(-(?=\s))?(.*?)((?<=\s)-)?\}\}", re.DOTALL)
_TOKEN: Final = re.compile(
    r"""(?P<text>"(?:\\.|[^"\\])*"|`[^`]*`)|(?P<number>[+-]?\d+(?:\.\d+)?)"""
    r"""|(?P<path>(?:\$\w*)?(?:\.\w+)+|\.|\$\w*)|(?P<word>\w+)|(?P<sign>:=|=|\||,|\(|\))"""
)
_ESCAPES: Final = {"n": "\n", "t": "\t", "r": "\r", "0": "\0"}


_STRICT: Final = "missingkey"  # an entry of the scope; the names of variables start with $


class GoTemplateError(ValueError):
    """The template is invalid, or cannot be applied to the document."""


@dataclass(frozen=True, slots=True)
class Variables:
    """The variables that an action declares with `:=`, or assigns with `=`."""

    names: tuple[str, ...] = ()
    declares: bool = True

    def set(self, scope: Scope, *values: Any) -> None:
        for name, value in zip(self.names, values, strict=False):
            owner = scope if self.declares else next((block for block in scope.maps if name in block), scope)
            owner[name] = value


@dataclass(frozen=True, slots=True)
class Action:
    """A pipeline whose value is printed, or assigned to a variable."""

    value: Evaluate
    variables: Variables


@dataclass(frozen=True, slots=True)
class Block:
    """`if`, `with` or `range`: the parts up to `else`, and from there up to `end`."""

    word: str
    variables: Variables
    value: Evaluate
    body: tuple[Part, ...]
    otherwise: tuple[Part, ...]


Part = str | Action | Block


class GoTemplate:
    """A parsed template. The constructor raises GoTemplateError for invalid syntax."""

    def __init__(self, text: str) -> None:
        self.parts, ending = _parts(_pieces(text))
        if ending:
            raise GoTemplateError(f"unexpected {{{{{ending[0][1]}}}}}")

    def render(self, document: Any, *, strict: bool = False) -> str:
        """Apply the template to a document. Raises GoTemplateError, with `strict` also for a missing key."""
        return "".join(_render(self.parts, ChainMap({"": document, "$": document, _STRICT: strict})))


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


# --- rendering ---


def _render(parts: Sequence[Part], scope: Scope) -> Iterator[str]:
    for part in parts:
        match part:
            case str():
                yield part
            case Action(value, variables):
                result = value(scope)
                if variables.names:
                    variables.set(scope, result)
                else:
                    yield text_of(result)
            case Block("range"):
                yield from _render_range(part, scope)
            case Block(word, variables, value, body, otherwise):
                result, inner = value(scope), scope.new_child()
                variables.set(inner, result)
                if _is_truthy(result):
                    dot = {"": result} if word == "with" else {}
                    yield from _render(body, inner.new_child(dot))
                else:
                    yield from _render(otherwise, inner)


def _render_range(block: Block, scope: Scope) -> Iterator[str]:
    collection = block.value(scope)
    if isinstance(collection, dict):
        items: list[tuple[Any, Any]] = sorted(collection.items())
    elif isinstance(collection, list):
        items = list(enumerate(collection))
    elif collection is MISSING or collection is None:
        items = []
    else:
        raise GoTemplateError(f"range can't iterate over {text_of(collection)}")
    for item in items:
        values = item if len(block.variables.names) == 2 else item[1:]  # a single variable gets the value
        inner = scope.new_child({"": item[1]})
        block.variables.set(inner, *values)
        yield from _render(block.body, inner)
    if not items:
        yield from _render(block.otherwise, scope.new_child())


def _is_truthy(value: Any) -> bool:
    return value is not MISSING and bool(value)


# --- parsing ---


def _pieces(text: str) -> Iterator[str | list[Token]]:
    """Split a template into literal text and the tokens of each action."""
    position, trim = 0, False
    while match := _ACTION.search(text, position):
        before = text[position : match.start()]
        before = before.lstrip() if trim else before
        yield before.rstrip() if match[1] else before
        trim, position = bool(match[3]), match.end()
        if not match[2].strip().startswith("/*"):
            yield _tokens(match[2].strip())
    if "{{" in text[position:]:
        raise GoTemplateError("unclosed action")
    yield text[position:].lstrip() if trim else text[position:]


def _tokens(text: str) -> list[Token]:
    tokens, position = [], 0
    while position < len(text):
        match = _TOKEN.match(text, position)
        if match is None:
            raise GoTemplateError(f"unexpected {text[position]!r} in {{{{{text}}}}}")
        tokens.append((str(match.lastgroup), match[0]))
        position = match.end()
        position += len(text[position:]) - len(text[position:].lstrip())
    if not tokens:
        raise GoTemplateError("missing value for command")
    return tokens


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
            variables, tokens = _split_assignment(piece)
            parts.append(Action(_pipeline(tokens), variables))
    return tuple(parts), []


def _block(action: list[Token], pieces: Iterator[str | list[Token]]) -> Block:
    variables, tokens = _split_assignment(action[1:])
    body, ending = _parts(pieces)
    otherwise: tuple[Part, ...] = ()
    if len(ending) > 1:  # {{else if …}} has its {{end}} in common with this block
        otherwise = (_block(ending[1:], pieces),)
    elif ending and ending[0][1] == "else":
        otherwise, ending = _parts(pieces)
    if not ending:
        raise GoTemplateError(f"unexpected EOF: {{{{{action[0][1]}}}}} has no {{{{end}}}}")
    return Block(action[0][1], variables, _pipeline(tokens), body, otherwise)


def _split_assignment(tokens: list[Token]) -> tuple[Variables, list[Token]]:
    """Split `$a := …` or `$key, $value := …` into the variables and the pipeline's tokens."""
    signs = [text for _, text in tokens[:4]]
    for length in (1, 3):
        if len(signs) > length and signs[length] in (":=", "=") and signs[0].startswith("$"):
            return Variables(tuple(signs[0:length:2]), declares=signs[length] == ":="), tokens[length + 1 :]
    return Variables(), tokens


def _pipeline(tokens: list[Token]) -> Evaluate:
    """Parse commands joined by `|`. Each gets the previous command's value as its last argument."""
    rest = list(tokens)
    value = _command(rest, None)
    while rest and rest[0] == ("sign", "|"):
        rest.pop(0)
        value = _command(rest, value)
    if rest:
        raise GoTemplateError(f"unexpected {rest[0][1]!r} in command")
    return value


def _command(rest: list[Token], piped: Evaluate | None) -> Evaluate:
    """Parse an operand or a function call, and remove its tokens from `rest`."""
    if not rest:
        raise GoTemplateError("missing value for command")
    name = rest[0][1] if rest[0][0] == "word" and rest[0][1] not in _CONSTANTS else ""
    if name:
        rest.pop(0)
    arguments: list[Evaluate] = []
    while rest and rest[0] not in (("sign", "|"), ("sign", ")")):
        arguments.append(_operand(rest))
    if piped is not None:
        arguments.append(piped)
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
            return _field_access(inner, rest.pop(0)[1])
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
    return _field_access(lambda scope: _variable(scope, name), text[len(name) :])


def _variable(scope: Scope, name: str) -> Any:
    if name not in scope:
        raise GoTemplateError(f'undefined variable "{name}"')
    return scope[name]


def _field_access(value: Evaluate, path: str) -> Evaluate:
    """Return an evaluator that follows a path such as `.metadata.name` from `value`."""
    names = [name for name in path.split(".") if name]

    def evaluate(scope: Scope) -> Any:
        current = value(scope)
        for name in names:
            if current is MISSING or current is None:
                return MISSING
            if not isinstance(current, dict):
                raise GoTemplateError(f"can't evaluate field {name} in type interface {{}}")
            if name not in current and scope[_STRICT]:
                raise GoTemplateError(f'map has no entry for key "{name}"')
            current = current.get(name, MISSING)
        return current

    return evaluate


# --- functions ---


def _index(value: Any, *keys: Any) -> Any:
    for key in keys:
        if value is MISSING or value is None:
            raise GoTemplateError("error calling index: index of untyped nil")
        if isinstance(value, dict):
            value = value.get(key, MISSING)
        elif isinstance(value, list | str) and isinstance(key, int) and 0 <= key < len(value):
            value = value[key]
        else:
            raise GoTemplateError(f"error calling index: index out of range: {text_of(key)}")
    return value


def _exists(value: Any, *keys: Any) -> bool:
    try:
        return _index(value, *keys) is not MISSING
    except GoTemplateError:
        return False


def _length(value: Any) -> int:
    if not isinstance(value, str | list | dict):
        raise GoTemplateError(f"error calling len: len of {text_of(value)}")
    return len(value)


def _base64_decode(value: Any) -> str:
    try:
        return base64.b64decode(value, validate=True).decode(errors="replace")
    except (ValueError, TypeError):
        raise GoTemplateError(f"error calling base64decode: {text_of(value)} is not base64") from None


def _printf(template: str, *values: Any) -> str:
    rest = iter(values)

    def fill(match: re.Match[str]) -> str:
        if match[2] == "%":
            return "%"
        value = next(rest, MISSING)
        if match[2] in "dfx" and isinstance(value, int | float):
            return f"%{match[1]}{match[2]}" % value
        text = text_of(value)
        return f"%{match[1]}s" % (f'"{text}"' if match[2] == "q" else text)

    return re.sub(r"%([-+ 0]*\d*(?:\.\d+)?)([vsdqftx%])", fill, template)


def _first_or_last(*values: Any, truthy: bool) -> Any:
    """Return the first value whose truth equals `truthy`, or else the last value."""
    return next((value for value in values if _is_truthy(value) is truthy), values[-1])


def _comparison(test: Callable[[Any, Any], bool]) -> Callable[[Any, Any], bool]:
    def compare(left: Any, right: Any) -> bool:
        try:
            return test(left, right)
        except TypeError:
            raise GoTemplateError("incompatible types for comparison") from None

    return compare


_CONSTANTS: Final[Mapping[str, Any]] = {"true": True, "false": False, "nil": None}
FUNCTIONS: Final[Mapping[str, Callable[..., Any]]] = {
    "and": lambda *values: _first_or_last(*values, truthy=False),
    "or": lambda *values: _first_or_last(*values, truthy=True),
    "not": lambda value: not _is_truthy(value),
    "eq": lambda left, *others: left in others,
    "ne": operator.ne,
    "lt": _comparison(operator.lt),
    "le": _comparison(operator.le),
    "gt": _comparison(operator.gt),
    "ge": _comparison(operator.ge),
    "len": _length,
    "index": _index,
    "exists": _exists,
    "base64decode": _base64_decode,
    "print": lambda *values: "".join(map(text_of, values)),
    "println": lambda *values: " ".join(map(text_of, values)) + "\n",
    "printf": _printf,
}
