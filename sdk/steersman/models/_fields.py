"""The fields of models, and the conversion of their values to and from JSON values.

A model's source is the JSON that it was read from. Values in the source stay unparsed (`msgspec.Raw`) until first use.
"""

from __future__ import annotations

import binascii
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from enum import Enum
from functools import cached_property, lru_cache
from types import NoneType, SimpleNamespace, UnionType
from typing import Any, Final, Literal, Union, get_args, get_origin, get_type_hints

import msgspec

ABSENT: Final[dict[str, Any]] = {}  # the source of a model that stands for an unset field; compared by identity
SCALARS: Final = (str, int, float, bool)
_IMMUTABLE: Final = frozenset(SCALARS)
_Unparsed = dict[str, msgspec.Raw] | None
parse_shallow: Final[Callable[[Any], Any]] = msgspec.json.Decoder(_Unparsed | list[_Unparsed]).decode
_parse_object: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_parse_objects: Final = msgspec.json.Decoder(list[dict[str, msgspec.Raw]]).decode


def field(*, default: Any = None, name: str = "", required: bool = False, column: str = "", **schema: Any) -> Any:
    """Declare a field of a model. It is optional unless `required` is set.

    Its type can be `str`, `int`, `float`, `bool`, `bytes`, `datetime`, `int | str`, a `Literal`, an `Enum`, `Any` or a
    model, or a `list` or `dict` of these. Times keep their microseconds, but most fields of built-in kinds store whole
    seconds.

    Args:
        default: the value of the field while it is unset. Each object gets its own copy.
        name: the key in JSON, if it is not the attribute's name in camelCase.
        required: whether the constructor and the cluster reject an object without the field.
        column: the heading under which `steer get` and `kubectl get` print the field.
        schema: OpenAPI keywords in snake_case, such as `description`, `minimum` or `x_kubernetes_validations`.
    """
    return Field(default, name, required, column, schema)


def camel_case(name: str) -> str:
    first, *words = name.split("_")
    return first + "".join(word[:1].upper() + word[1:] for word in words)


class Field:
    """A descriptor that converts a value when it is read.

    Mutable values are then stored in the instance's `__dict__`, so that changes to them are kept.
    """

    def __init__(self, default: Any, key: str, required: bool, column: str, schema: dict[str, Any]) -> None:
        self.default, self.key, self.required, self.column, self.schema = default, key, required, column, schema
        self.__doc__ = schema.get("description")

    def bind(self, owner: type, name: str, annotation: Any, local_types: dict[str, Any] | None = None) -> None:
        self.owner, self.name, self._annotation, self._local_types = owner, name, annotation, local_types
        self.key = self.key or camel_case(name)

    def __str__(self) -> str:
        return f"{self.owner.__name__}.{self.name}"

    @cached_property
    def hint(self) -> Any:
        """The annotation, evaluated on first use."""
        holder = SimpleNamespace(__annotations__={self.name: self._annotation})
        module = getattr(sys.modules.get(self.owner.__module__), "__dict__", {})
        return get_type_hints(holder, module, self._local_types)[self.name]

    @cached_property
    def unset(self) -> Any:
        """The JSON value that the field reads as while it is unset."""
        if self.default is not None:
            return self.dump(self.default)
        base = get_origin(self.hint) or self.hint
        if base in (bytes, Literal):
            return ""
        return base() if base in (*SCALARS, list, dict) else ABSENT if is_model(base) else None

    @cached_property
    def _parse(self) -> Callable[[msgspec.Raw], Any]:
        """The parser for the field's JSON. It leaves the fields of nested models unparsed."""
        base, arguments = split(self.hint)
        return parse_shallow if is_model(arguments[0] if base is list else base) else msgspec.json.decode

    @cached_property
    def _read(self) -> Callable[[msgspec.Raw], Any] | None:
        """A faster `load` of unparsed JSON for the common types. It raises ValidationError for null and other types."""
        base, arguments = split(self.hint)
        if is_model(base):
            wrap = base._wrap
            return lambda raw: wrap(_parse_object(raw))
        if base is list and is_model(arguments[0]):
            return lambda raw: list(map(arguments[0]._wrap, _parse_objects(raw)))
        if self.hint in (str, int, bool, list[str], dict[str, str]):
            return msgspec.json.Decoder(self.hint).decode
        return None

    def source(self, model: Any) -> Any:
        """Return the JSON value that was last read or assigned, or None."""
        source = model._source.get(self.key)
        return self._parse(source) if type(source) is msgspec.Raw else source

    def __get__(self, model: Any, owner: type) -> Any:
        if model is None:
            return self
        raw = model._source.get(self.key)
        if type(raw) is msgspec.Raw and (read := self._read):
            try:
                value = read(raw)
                return value if type(value) in _IMMUTABLE else model.__dict__.setdefault(self.name, value)
            except msgspec.ValidationError:
                pass
        if (source := self.source(model)) is None:
            source = self.unset
        value = load(self.hint, source)
        return model.__dict__.setdefault(self.name, value) if isinstance(source, (dict, list)) else value

    def dump(self, value: Any) -> Any:
        try:
            return dump(self.hint, value, "microseconds" if self.schema.get("format") == "micro-time" else "auto")
        except TypeError as error:
            raise TypeError(f"{self}: {error}") from None


def is_model(hint: Any) -> bool:
    return hasattr(hint, "_wrap")


@lru_cache(maxsize=4096)
def split(hint: Any) -> tuple[Any, Any]:
    """Return a type without its parameters and without `| None`, and its parameters."""
    base, arguments = get_origin(hint) or hint, get_args(hint)
    if base in (Union, UnionType):
        arguments = tuple(argument for argument in arguments if argument is not NoneType)
        return split(arguments[0]) if len(arguments) == 1 else (Union, arguments)
    return base, arguments or (Any,)


def load(hint: Any, source: Any) -> Any:
    """Convert a JSON value to a type. The result can be changed without affecting `source`."""
    if type(source) is hint and hint in SCALARS:
        return source
    if isinstance(source, dict) and is_model(hint):
        return hint._wrap(source)
    base, arguments = split(hint)
    if isinstance(source, list):
        return [load(arguments[-1], item) for item in source]
    if isinstance(source, dict):
        return (
            base._wrap(source) if is_model(base) else {key: load(arguments[-1], item) for key, item in source.items()}
        )
    if isinstance(source, str) and base in (datetime, bytes):
        return datetime.fromisoformat(source.upper()) if base is datetime else binascii.a2b_base64(source)
    return base(source) if source is not None and isinstance(base, type) and issubclass(base, Enum) else source


def dump(hint: Any, value: Any, precision: str = "auto") -> Any:
    """Convert a value to a new JSON value. The cluster validates it, so only mistakes that it would miss raise TypeError."""
    base, arguments = split(hint)
    if base is bytes and isinstance(value, str):
        raise TypeError("expected bytes, not str: call encode() on the text, and do not base64-encode it")
    if is_model(value):
        if is_model(base) and not isinstance(value, base):
            raise TypeError(
                f"expected {base.__module__}.{base.__name__}, not {value.__module__}.{type(value).__name__}"
            )
        return value.to_dict()
    if isinstance(value, (list, tuple)):
        return [dump(arguments[-1], item) for item in value]
    if isinstance(value, dict):
        return {key: dump(arguments[-1], item) for key, item in value.items()}
    if isinstance(value, datetime):
        if value.tzinfo is None:
            raise TypeError("the time has no time zone: use datetime.now(UTC), or call astimezone()")
        return value.astimezone(UTC).isoformat(timespec=precision).replace("+00:00", "Z")
    return msgspec.to_builtins(value)
