"""Parses CEL source into a syntax tree (github.com/google/cel-spec, doc/langdef.md).

A recursive-descent parser, one function for each level of precedence. Macros (`has`, `all`, `map`, …) are parsed as
ordinary calls, and the compiler gives them their meaning. Optional syntax (`a.?b`, `a[?b]`, `[?a]`, `{?k: v}`) is
always on, as in Kubernetes.

Bounds: a source has at most `SOURCE_LIMIT` characters and nests at most `DEPTH_LIMIT` deep, so that neither this parser nor the
compiler's recursion can be exhausted.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any, Final

SOURCE_LIMIT: Final = 16 << 10  # characters; a long rule in Kubernetes itself has 1,000
DEPTH_LIMIT: Final = 50  # levels; each takes some ten frames of Python's stack
DIGIT_LIMIT: Final = 20  # the digits of the largest uint64; checked first, because `int` refuses very long strings

KEYWORDS: Final = frozenset(("true", "false", "null", "in"))
RESERVED: Final = frozenset(
    "as break const continue else for function if import let loop package namespace return var void while".split()  # noqa: SIM905
)
_TOKEN: Final = re.compile(
    r"""(?P<space>[ \t\r\n\f]+|//[^\n]*)
    |(?P<float>(?:[0-9]+\.[0-9]+(?:[eE][+-]?[0-9]+)?|[0-9]+[eE][+-]?[0-9]+|\.[0-9]+(?:[eE][+-]?[0-9]+)?))
    |(?P<int>0[xX][0-9a-fA-F]+[uU]?|[0-9]+[uU]?)
    |(?P<string>(?:[bB][rR]?|[rR][bB]?)?(?:\"\"\"|'''|"|'))
    |(?P<name>[A-Za-z_][A-Za-z0-9_]*)
    |(?P<quoted>`[A-Za-z0-9_.\-/ ]+`)
    |(?P<op>\|\||&&|==|!=|<=|>=|[-+*/%!<>?:.,()\[\]{}])""",
    re.VERBOSE,
)
_ESCAPES: Final = {
    "a": "\a",
    "b": "\b",
    "f": "\f",
    "n": "\n",
    "r": "\r",
    "t": "\t",
    "v": "\v",
    "\\": "\\",
    "'": "'",
    '"': '"',
    "`": "`",
    "?": "?",
}


class CompileError(ValueError):
    """An expression cannot be compiled. The message points at the error's position."""

    def __init__(self, source: str, position: int, why: str) -> None:
        before = source[:position]
        line = before.count("\n")
        column = position - (before.rfind("\n") + 1)
        text = source.split("\n")[line] if source else ""
        self.why = why
        super().__init__(f"ERROR: <input>:{line + 1}:{column + 1}: {why}\n | {text}\n | {'.' * column}^")


@dataclass(frozen=True, slots=True)
class Literal:
    position: int
    value: Any
    type: str  # "int", "uint", "double", "string", "bytes", "bool", "null_type"


@dataclass(frozen=True, slots=True)
class Name:
    position: int
    name: str


@dataclass(frozen=True, slots=True)
class Select:
    position: int
    operand: Tree
    field: str
    optional: bool = False


@dataclass(frozen=True, slots=True)
class Call:
    """A function call, or an operator such as "_+_", "_[_]" or "_?_:_". `target` is a method's receiver."""

    position: int
    function: str
    target: Tree | None
    args: tuple[Tree, ...]


@dataclass(frozen=True, slots=True)
class ListExpression:
    position: int
    items: tuple[tuple[Tree, bool], ...]  # the value, and whether it is an optional, included only if present


@dataclass(frozen=True, slots=True)
class MapExpression:
    position: int
    entries: tuple[tuple[Tree, Tree, bool], ...]


@dataclass(frozen=True, slots=True)
class StructExpression:
    """An object of a named type, `Object.spec{replicas: 1}`."""

    position: int
    name: str
    # the field, its value, and whether that is an optional, included only if present
    fields: tuple[tuple[str, Tree, bool], ...]


Tree = Literal | Name | Select | Call | ListExpression | MapExpression | StructExpression


def qualified(tree: Tree) -> str:
    """Return the dotted name of a chain of field selections, such as "a.b.c", or "" for any other tree."""
    if isinstance(tree, Name):
        return tree.name
    if isinstance(tree, Select) and not tree.optional:
        prefix = qualified(tree.operand)
        return f"{prefix}.{tree.field}" if prefix else ""
    return ""


@dataclass(frozen=True, slots=True)
class _Token:
    kind: str
    text: str
    position: int
    value: Any = None


def parse(source: str, *, strict: bool = False) -> Tree:
    """Parse an expression. `strict` refuses syntax that only stored expressions may have. Raises CompileError."""
    if len(source) > SOURCE_LIMIT:
        raise CompileError("", 0, f"the expression has {len(source)} characters: at most {SOURCE_LIMIT} are accepted")
    parser = _Parser(source, strict)
    try:
        tree = parser.expression()
    except RecursionError:
        raise CompileError(source, parser.token.position, "expression recursion limit exceeded") from None
    parser.expect("", "the end")
    return tree


def _tokens(source: str) -> list[_Token]:
    tokens: list[_Token] = []
    position = 0
    while position < len(source):
        match = _TOKEN.match(source, position)
        if match is None:
            raise CompileError(source, position, f"Syntax error: token recognition error at: '{source[position]}'")
        kind, text = match.lastgroup or "", match.group()
        if kind == "string":
            value, end = _string(source, position, text)
            tokens.append(_Token(kind, text, position, value))
            position = end
            continue
        if kind == "quoted":
            tokens.append(_Token(kind, text[1:-1], position))
        elif kind != "space":
            tokens.append(_Token(kind, text, position))
        position = match.end()
    tokens.append(_Token("end", "", len(source)))
    return tokens


def _string(source: str, start: int, opening: str) -> tuple[str | bytes, int]:
    """Read a string or bytes literal. Return its value and the position after its closing quote."""
    prefix = opening.rstrip("'\"").lower()
    quote = opening[len(prefix) :]
    raw, is_bytes = "r" in prefix, "b" in prefix
    characters: list[str] = []
    octets = bytearray()
    position = start + len(opening)

    def add(text: str, *, octet: int | None = None) -> None:
        if not is_bytes:
            characters.append(text)
        elif octet is not None:
            octets.append(octet)
        else:
            octets.extend(text.encode())

    while not source.startswith(quote, position):
        if position >= len(source) or (len(quote) == 1 and source[position] == "\n"):
            raise CompileError(source, start, "Syntax error: unterminated string")
        if source[position] != "\\" or raw:
            add(source[position])
            position += 1
            continue
        escape = source[position + 1 : position + 2]
        if escape in _ESCAPES and escape:
            add(_ESCAPES[escape])
            position += 2
            continue
        match = re.compile(r"[xX]([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-3][0-7]{2})").match(
            source, position + 1
        )
        if match is None:
            raise CompileError(source, position, "Syntax error: unknown escape sequence")
        code = int(match.group(4), 8) if match.group(4) else int(match.group(match.lastindex or 1), 16)
        if code > 0x10FFFF or 0xD800 <= code <= 0xDFFF:
            raise CompileError(source, position, "Syntax error: the escape sequence is not a valid character")
        add(chr(code), octet=code if match.group(1) or match.group(4) else None)
        position = match.end()
    return (bytes(octets) if is_bytes else "".join(characters)), position + len(quote)


def _balanced(function: str, terms: list[tuple[int, Tree]]) -> Tree:
    """Join terms with an associative operator. Each term comes with the position of the operator before it."""
    if len(terms) == 1:
        return terms[0][1]
    middle = (len(terms) + 1) // 2
    halves = _balanced(function, terms[:middle]), _balanced(function, terms[middle:])
    return Call(terms[middle][0], function, None, halves)


class _Parser:
    def __init__(self, source: str, strict: bool) -> None:
        self.source = source
        self.strict = strict
        self.tokens = _tokens(source)
        self.cursor = 0
        self.depth = 0

    @property
    def token(self) -> _Token:
        return self.tokens[self.cursor]

    def next(self) -> _Token:
        token = self.tokens[self.cursor]
        self.cursor += 1
        return token

    def is_op(self, *ops: str) -> bool:
        return self.token.kind == "op" and self.token.text in ops

    def take(self, op: str) -> bool:
        """Consume the next token if it is the operator `op`, and return whether it was."""
        if self.is_op(op):
            self.cursor += 1
            return True
        return False

    def expect(self, op: str, expected: str = "") -> None:
        """Consume the operator `op`, or raise CompileError. An empty `op` expects the end of the source."""
        token = self.token
        if (token.kind != "end") if not op else not self.is_op(op):
            actual = f"'{token.text}'" if token.kind != "end" else "<EOF>"
            raise CompileError(
                self.source, token.position, f"Syntax error: mismatched input {actual} expecting {expected or repr(op)}"
            )
        self.cursor += 1

    def expression(self) -> Tree:
        self.depth += 1
        if self.depth > DEPTH_LIMIT:
            raise CompileError(self.source, self.token.position, f"expression recursion limit exceeded: {DEPTH_LIMIT}")
        condition = self.binary(0)
        if self.is_op("?"):
            position = self.next().position
            then = self.binary(0)
            self.expect(":")
            otherwise = self.expression()
            condition = Call(position, "_?_:_", None, (condition, then, otherwise))
        self.depth -= 1
        return condition

    LEVELS: Final = (("||",), ("&&",), ("<", "<=", ">", ">=", "==", "!=", "in"), ("+", "-"), ("*", "/", "%"))

    def binary(self, level: int) -> Tree:
        """Parse left-associative operators of one precedence level. `LEVELS` starts with the lowest precedence."""
        if level == len(self.LEVELS):
            return self.unary()
        if self.LEVELS[level] in (("||",), ("&&",)):
            return self.logical(level)
        left = self.binary(level + 1)
        chained = 0
        while self.is_op(*self.LEVELS[level]) or (level == 2 and self.token.kind == "name" and self.token.text == "in"):
            operator = self.next()
            right = self.binary(level + 1)
            name = "@in" if operator.text == "in" else f"_{operator.text}_"
            left = Call(operator.position, name, None, (left, right))
            chained += 1
            if chained > DEPTH_LIMIT:
                raise CompileError(
                    self.source, operator.position, f"expression recursion limit exceeded: {DEPTH_LIMIT}"
                )
        return left

    def logical(self, level: int) -> Tree:
        """Parse a chain of `&&` or of `||` into a balanced tree, so that a long chain does not nest deeply."""
        operator = self.LEVELS[level][0]
        terms = [(self.token.position, self.binary(level + 1))]
        while self.is_op(operator):
            terms.append((self.next().position, self.binary(level + 1)))
        return _balanced(f"_{operator}_", terms)

    def unary(self) -> Tree:
        operators = []
        while self.is_op("!", "-"):
            operators.append(self.next())
            if len(operators) > DEPTH_LIMIT:
                raise CompileError(self.source, operators[-1].position, f"recursion limit exceeded: {DEPTH_LIMIT}")
        if operators and operators[-1].text == "-" and self.token.kind in ("int", "float"):
            sign = operators.pop()
            tree = self.member(negative=sign)
        else:
            tree = self.member()
        for operator in reversed(operators):
            tree = Call(operator.position, "!_" if operator.text == "!" else "-_", None, (tree,))
        return tree

    def member(self, negative: _Token | None = None) -> Tree:
        """Parse a primary expression with its selections, indexes and calls. `negative` is a number's minus sign."""
        tree = self.primary(negative)
        links = 0
        while self.is_op(".", "[") or (self.is_op("{") and qualified(tree)):
            links += 1
            if links > DEPTH_LIMIT:
                raise CompileError(
                    self.source, self.token.position, f"expression recursion limit exceeded: {DEPTH_LIMIT}"
                )
            position = self.token.position
            opening = self.next().text
            if opening == "{":
                tree = self.struct(position, qualified(tree))
                continue
            if opening == "[":
                optional = self.take("?")
                index = self.expression()
                self.expect("]")
                tree = Call(position, "_[?_]" if optional else "_[_]", None, (tree, index))
                continue
            optional = self.take("?")
            token = self.next()
            if token.kind not in ("name", "quoted"):
                raise CompileError(self.source, token.position, "Syntax error: expected a field name")
            if self.strict and token.kind == "name" and token.text in KEYWORDS:
                raise CompileError(
                    self.source, token.position, f"Syntax error: '{token.text}' is a keyword, not a field name"
                )
            if self.is_op("(") and not optional and token.kind == "name":
                position = self.next().position
                tree = Call(position, token.text, tree, self.arguments(")"))
            else:
                tree = Select(position, tree, token.text, optional)
        return tree

    def arguments(self, end: str) -> tuple[Tree, ...]:
        args: list[Tree] = []
        while not self.is_op(end):
            args.append(self.expression())
            if not self.take(","):
                break
            if self.strict and self.is_op(end):
                raise CompileError(self.source, self.token.position, "Syntax error: expected an argument after ','")
        self.expect(end)
        return tuple(args)

    def primary(self, negative: _Token | None = None) -> Tree:
        token = self.next()
        match token.kind:
            case "int":
                return self.integer(token, negative)
            case "float":
                position = negative.position if negative else token.position
                return Literal(position, float(("-" if negative else "") + token.text), "double")
            case "string":
                return Literal(token.position, token.value, "string" if isinstance(token.value, str) else "bytes")
            case "name":
                return self.identifier(token)
        if token.kind == "op":
            match token.text:
                case "(":
                    tree = self.expression()
                    self.expect(")")
                    return tree
                case "[":
                    return self.list(token)
                case "{":
                    return self.map(token)
                case ".":
                    return self.primary()
        actual = f"'{token.text}'" if token.kind != "end" else "<EOF>"
        raise CompileError(
            self.source, token.position, f"Syntax error: mismatched input {actual} expecting an expression"
        )

    def integer(self, token: _Token, negative: _Token | None) -> Tree:
        text = token.text
        unsigned = text[-1] in "uU"
        digits = text[:-1] if unsigned else text
        is_hex = digits[:2].lower() == "0x"
        digits = (digits[2:] if is_hex else digits).lstrip("0") or "0"
        if len(digits) > DIGIT_LIMIT:
            raise CompileError(self.source, token.position, "Syntax error: invalid int literal")
        value = int(digits, 16 if is_hex else 10)
        value = -value if negative else value
        position = negative.position if negative else token.position
        low, high = (0, (1 << 64) - 1) if unsigned else (-(1 << 63), (1 << 63) - 1)
        if not low <= value <= high:
            raise CompileError(self.source, position, f"Syntax error: invalid {'u' * unsigned}int literal")
        return Literal(position, value, "uint" if unsigned else "int")

    def identifier(self, token: _Token) -> Tree:
        match token.text:
            case "true" | "false":
                return Literal(token.position, token.text == "true", "bool")
            case "null":
                return Literal(token.position, None, "null_type")
        if token.text in RESERVED or token.text == "in":
            raise CompileError(self.source, token.position, f"Syntax error: reserved identifier: {token.text}")
        if self.is_op("("):
            position = self.next().position
            return Call(position, token.text, None, self.arguments(")"))
        return Name(token.position, token.text)

    def is_end(self, bracket: str, *, has_items: bool) -> bool:
        """Whether a literal has no further items. An empty literal may have a trailing comma too, as in `[,]`."""
        return self.is_op(bracket) or (not has_items and self.take(","))

    def list(self, opening: _Token) -> Tree:
        items: list[tuple[Tree, bool]] = []
        while not self.is_end("]", has_items=bool(items)):
            optional = self.take("?")
            items.append((self.expression(), optional))
            if not self.take(","):
                break
        self.expect("]")
        return ListExpression(opening.position, tuple(items))

    def struct(self, position: int, name: str) -> Tree:
        fields: list[tuple[str, Tree, bool]] = []
        while not self.is_end("}", has_items=bool(fields)):
            optional = self.take("?")
            token = self.next()
            if token.kind not in ("name", "quoted"):
                raise CompileError(self.source, token.position, "Syntax error: expected a field name")
            self.expect(":")
            fields.append((token.text, self.expression(), optional))
            if not self.take(","):
                break
        self.expect("}")
        return StructExpression(position, name, tuple(fields))

    def map(self, opening: _Token) -> Tree:
        entries: list[tuple[Tree, Tree, bool]] = []
        while not self.is_end("}", has_items=bool(entries)):
            optional = self.take("?")
            key = self.expression()
            self.expect(":")
            entries.append((key, self.expression(), optional))
            if not self.take(","):
                break
        self.expect("}")
        return MapExpression(opening.position, tuple(entries))
