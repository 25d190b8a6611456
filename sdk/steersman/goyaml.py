"""Parses YAML exactly as Kubernetes does (sigs.k8s.io/yaml).

It is neither YAML 1.1 nor 1.2: `yes`, `on` and `y` are true, `0400` and `0o400` are octal, `1_000` is a number, and
`12:30`, dates, `=` and MAC addresses are strings. A number without a fraction is an integer, however it is written.
"""

from __future__ import annotations

import base64
import math
import re
from collections.abc import Iterator
from typing import Any, Final

import yaml

from steersman.yamlfaults import BLANKS, CURLY_QUOTES, YamlTextError, explained

DEPTH_LIMIT: Final = 100  # levels of nesting, as many as the server accepts
_ALIAS_LIMIT: Final = 3 << 20  # characters that aliases may add to a document: the size limit of a request
_TAG: Final = "tag:yaml.org,2002:"
_PLAIN: Final = ""  # the tag of unquoted scalars, whose type depends on their text
MERGE: Final = f"{_TAG}merge"
_STRING: Final = f"{_TAG}str"

_WORDS: Final[dict[str, Any]] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
    **dict.fromkeys((f"{sign}{word}" for sign in ("", "+") for word in (".inf", ".Inf", ".INF")), math.inf),
    **dict.fromkeys(("-.inf", "-.Inf", "-.INF"), -math.inf),
}
_INTEGER: Final = re.compile(r"([-+]?)(?:0[xX]([0-9a-fA-F]+)|0[bB]([01]+)|0[oO]?([0-7]+)|(0|[1-9][0-9]*))")
_BASES: Final = (16, 2, 8, 10)
_FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_MAX_INTEGER_LENGTH: Final = 70  # characters in a 64-bit integer, in any base


class Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]
    """A YAML loader that limits nesting, and leaves the type of unquoted scalars open.

    Nesting is counted while nodes are made, because the C library recurses without a limit and would crash the process.
    """

    def __init__(self, stream: Any, node_limit: float = math.inf) -> None:
        super().__init__(stream)
        self._depth = 0
        self._node_limit = node_limit
        self._nodes = 0

    def descend_resolver(self, parent: Any, _index: Any) -> None:
        self._depth += 1
        self._nodes += 1
        if self._depth > DEPTH_LIMIT + 1:  # scalars are one level below the deepest collection
            raise _error_at(parent, f"nested too deeply: the limit is {DEPTH_LIMIT} levels")
        if self._nodes > self._node_limit:
            raise _error_at(parent, f"more than {self._node_limit} keys and values: split it into several objects")

    def ascend_resolver(self) -> None:
        self._depth -= 1

    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:
        if kind is yaml.ScalarNode:
            return (MERGE if value == "<<" else _PLAIN) if implicit[0] else _STRING
        return f"{_TAG}{'seq' if kind is yaml.SequenceNode else 'map'}"


def documents(text: str, repeated: list[str] | None = None) -> Iterator[Any]:
    """Parse each non-empty document of a YAML text.

    Args:
        text: one document or several.
        repeated: receives a warning for each duplicate key, and the last value wins, as in kubectl. Without this list,
            a duplicate key is an error.

    Raises:
        ValueError: the text is not YAML, or JSON cannot represent it. The message gives the line, column and fix.
    """
    loader = Loader(text)
    try:
        while loader.check_node():
            value = _Values(_ALIAS_LIMIT + 5 * len(text), repeated).of(loader.get_node())[0]
            if value is not None:
                yield value
    except yaml.YAMLError as error:
        raise YamlTextError(explained(text, error)) from None
    finally:
        loader.dispose()


def load(text: str) -> Any:
    """Parse a YAML text with one document. An empty text gives None. Raises ValueError, as `documents` does."""
    values = list(documents(text))
    if len(values) > 1:
        raise YamlTextError(f"expected one YAML document, found {len(values)} separated by ---")
    return values[0] if values else None


def number(text: str) -> int | float:
    """Parse a JSON number as Kubernetes does: as an integer if it has no fraction and fits in 64 bits."""
    value: int | float = int(text) if len(text) <= _MAX_INTEGER_LENGTH and text.lstrip("-").isdecimal() else float(text)
    if not math.isfinite(value):
        raise YamlTextError(f"the number {text[:_MAX_INTEGER_LENGTH]} is too large: quote it if it is a string")
    return _integer_if_whole(value)


def _integer_if_whole(value: float) -> int | float:
    if -(2**63) <= value < 2**63 and value == int(value):
        return int(value)
    return float(value)


def plain(text: str) -> Any:
    """The value of an unquoted scalar."""
    value = _resolved(text)
    return _integer_if_whole(value) if isinstance(value, float) and math.isfinite(value) else value


def _resolved(text: str) -> Any:
    """Resolve an unquoted scalar as Go's YAML library does, before whole floats become integers."""
    if text in _WORDS:
        return _WORDS[text]
    first = text[0]
    if first == ".":
        digits = text.replace("_", "")
    elif first in "+-0123456789":
        digits = text.replace("_", "")
        if len(digits) <= _MAX_INTEGER_LENGTH and (match := _INTEGER.fullmatch(digits)):
            sign, *groups = match.groups()
            value = next(int(group, base) for group, base in zip(groups, _BASES, strict=True) if group)
            value = -value if sign == "-" else value
            if -(2**63) <= value < 2**64:
                return value if value < 2**63 else float(value)
    else:
        return text
    if _FLOAT.fullmatch(digits) and math.isfinite(fraction := float(digits)):
        return fraction
    return text


def scalar(node: Any) -> Any:
    """The value of a scalar node. Raises YamlTextError."""
    text, tag = str(node.value), node.tag
    if tag == _STRING:
        return text
    if tag == _PLAIN:
        value = plain(text)
    elif tag in _TYPES_BY_TAG:
        value = plain(text)
        if not isinstance(value, _TYPES_BY_TAG[tag]):
            raise _error_at(node, f"{text!r} is not a valid !!{tag.removeprefix(_TAG)}")
    elif tag == f"{_TAG}binary":
        try:
            return base64.b64decode("".join(text.split()), validate=True).decode(errors="replace")
        except ValueError:
            raise _error_at(node, "a !!binary value must be base64") from None
    else:
        return text
    if isinstance(value, float) and not math.isfinite(value):
        raise _error_at(node, f"the number {text} cannot be represented in JSON: quote it if it is a string")
    return value


_TYPES_BY_TAG: Final[dict[str, Any]] = {
    f"{_TAG}int": int,
    f"{_TAG}float": int | float,
    f"{_TAG}bool": bool,
    f"{_TAG}null": type(None),
}


def key(node: Any) -> str:
    """Convert a mapping's key to a string, as JSON requires. Raises YamlTextError."""
    if not isinstance(node, yaml.ScalarNode):
        raise _error_at(
            node,
            "a key must be a string. If this is a template with {{ }}, render it first, for example with `helm "
            "template`",
        )
    if node.tag != _PLAIN:
        return str(node.value)
    if node.value[:1] in BLANKS and node.value:
        raise _error_at(node, BLANKS[node.value[0]])
    if node.value[:1] in CURLY_QUOTES and node.value:
        raise _error_at(node, f'typographic quotes are not valid YAML quotes: replace {node.value[0]} with "')
    value = _resolved(node.value)
    if isinstance(value, str):
        return value
    if value is None:
        raise _error_at(node, f"a key cannot be {node.value or 'empty'}: quote it")
    if isinstance(value, bool):
        return str(value).lower()
    return str(value) if isinstance(value, int) else _float_key(value)


def _float_key(value: float) -> str:
    """Format a float key as Go does: 1.1 for 1.10, and 1e+09 for 1e9."""
    if value == 0 or 1e-4 <= abs(value) < 1e6:
        return repr(value).removesuffix(".0")
    return next((text for n in range(17) if float(text := f"{value:.{n}e}") == value), str(value))


def _error_at(node: Any, why: str) -> YamlTextError:
    """Build an error with a node's line and column."""
    return YamlTextError(f"line {node.start_mark.line + 1}, column {node.start_mark.column + 1}: {why}")


class _Values:
    """Converts the nodes of one document to Python values.

    An aliased value is converted once and shared. Its size and depth still count at every use, because the document is
    sent with its aliases expanded.
    """

    def __init__(self, size_limit: int, repeated: list[str] | None) -> None:
        self._size_limit = size_limit
        self._repeated = repeated
        self._converted: dict[int, tuple[Any, int, int]] = {}  # value, size and nesting levels of each collection
        self._in_progress: set[int] = set()

    def of(self, node: Any, depth: int = 0) -> tuple[Any, int, int]:
        """The value of a node, with its size in characters and its levels of nesting. Raises YamlTextError."""
        if isinstance(node, yaml.ScalarNode):
            return scalar(node), len(node.value) + 3, 0
        if id(node) in self._in_progress:
            raise _error_at(node, "recursive alias: this value contains itself")
        converted = self._converted.get(id(node))
        if depth + (converted[2] if converted else 1) > DEPTH_LIMIT:
            raise _error_at(node, f"nested too deeply: the limit is {DEPTH_LIMIT} levels")
        if converted is None:
            self._in_progress.add(id(node))
            convert = self._sequence if isinstance(node, yaml.SequenceNode) else self._mapping
            converted = self._converted[id(node)] = convert(node, depth + 1)
            self._in_progress.discard(id(node))
        return converted

    def _sequence(self, node: Any, depth: int) -> tuple[Any, int, int]:
        result, total, levels = [], 2, 0
        for item in node.value:
            value, size, child_levels = self.of(item, depth)
            result.append(value)
            total, levels = self._checked_size(node, total + size), max(levels, child_levels)
        return result, total, levels + 1

    def _mapping(self, node: Any, depth: int) -> tuple[Any, int, int]:
        result: dict[str, Any] = {}
        explicit_keys: set[str] = set()
        total, levels = 2, 0
        for name_node, value_node in node.value:
            value, size, child_levels = self.of(value_node, depth)
            total, levels = self._checked_size(node, total + size + len(name_node.value) + 3), max(levels, child_levels)
            if name_node.tag == MERGE:
                for merged in reversed(value if isinstance(value, list) else [value]):
                    if not isinstance(merged, dict):
                        raise _error_at(
                            value_node, "the value of a merge key (<<) must be a mapping or a list of mappings"
                        )
                    result |= merged
                continue
            name = key(name_node)
            if name in explicit_keys:
                self._report_duplicate(name_node, name)
            explicit_keys.add(name)
            result[name] = value
        return result, total, levels + 1

    def _checked_size(self, node: Any, total: int) -> int:
        if total > self._size_limit:
            raise _error_at(node, f"its aliases expand to more than {_ALIAS_LIMIT >> 20} MiB")
        return total

    def _report_duplicate(self, node: Any, name: str) -> None:
        if self._repeated is None:
            raise _error_at(node, f"duplicate key {name!r}")
        self._repeated.append(f"line {node.start_mark.line + 1}: duplicate key {name!r}; the last value is used")
