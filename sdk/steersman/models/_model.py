"""The base class of all models: a JSON object with typed attributes.

A model keeps the JSON that it was read from in `_source`, which is replaced but never changed in place. Its values
can be `msgspec.Raw`, which are parsed on first access. Writing starts from that source,
so unknown fields and the spelling of untouched values survive.
"""

from __future__ import annotations

import inspect
from datetime import datetime
from typing import TYPE_CHECKING, Any, ClassVar, Final, Self, dataclass_transform, get_origin

import msgspec

from steersman.models._fields import ABSENT, Field, dump, field, load, parse_shallow, split


@dataclass_transform(kw_only_default=True)
class Model:
    """A part of an API object. Subclasses declare their fields as annotations, as dataclasses do.

    An unset object, list or map reads as an empty value, which is written only after you change it. A model is false
    only if it stands for an unset field. `del` unsets a field, and `model["key"]` reaches any field by its JSON name.

    While a field is unset, it reads as:

    - `""` for a string or a quantity. `storage_class_name` reads as None, because `""` means no class.
    - `0` or False for a number or a boolean that is required or in a status, and None for any other.
    - None for a time, which is otherwise a `datetime` with a time zone.
    - `b""` for base64 data, which is otherwise decoded.

    A field that is a Python keyword ends with an underscore, as in `rule.from_`. To set an empty object, assign one. A
    model does not validate its values. `copy` an object from a `Cache` before you change it, because other readers
    share it.
    """

    __slots__ = ("__dict__", "_source")
    _fields: ClassVar[dict[str, Field]] = {}

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls._fields = {
            name: spec for base in reversed(cls.__mro__) for name, spec in vars(base).get("_fields", {}).items()
        }
        local_types = _local_types(cls)
        for name, annotation in inspect.get_annotations(cls).items():
            if name.startswith("_") or "ClassVar" in str(annotation):
                continue
            if name not in cls._fields and hasattr(cls.__base__, name):
                raise TypeError(f"{cls.__name__}.{name} hides an inherited attribute: name the field {name}_")
            spec = vars(cls).get(name)
            if not isinstance(spec, Field):
                spec = field(default=spec, required=name not in vars(cls))
                setattr(cls, name, spec)
            spec.bind(cls, name, annotation, local_types)
            cls._fields[name] = spec

    def __init__(self, /, **values: Any) -> None:
        self._source: dict[str, Any] = {}
        for name, value in values.items():
            if name not in self._fields:
                raise TypeError(self._unknown_field(name))
            setattr(self, name, value)
        if missing := [name for name, spec in self._fields.items() if spec.required and name not in values]:
            raise TypeError(f"{type(self).__name__} requires {', '.join(missing)}")

    @classmethod
    def _wrap(cls, source: dict[str, Any] = ABSENT) -> Self:
        """Create a model that is backed by `source`, without copying or validating it."""
        model = _new(cls)
        _set_source(model, source)
        return model

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        """Decode a JSON object."""
        return cls._wrap(parse_shallow(data))

    @classmethod
    def decode_all(cls, data: bytes | str) -> tuple[Self, ...]:
        """Decode a JSON array of objects."""
        # Each item is copied, so that keeping one model does not keep the whole response in memory.
        return tuple(cls.decode(bytes(item)) for item in msgspec.json.decode(data, type=list[msgspec.Raw]))

    @classmethod
    def from_dict(cls, document: dict[str, Any]) -> Self:
        """Create a model from a copy of a parsed JSON or YAML document."""
        return cls.decode(encode_json(document))

    def to_dict(self) -> dict[str, Any]:
        """Return a new document that consists of JSON values only."""
        return msgspec.json.decode(self.encode())

    def encode(self) -> bytes:
        """Return the document as JSON."""
        changes = {}
        for name, value in tuple(self.__dict__.items()):
            if (spec := self._fields.get(name)) is None:
                continue
            source, current = spec.source(self), spec.dump(value)
            still_unset = source is None and current == spec.unset
            same_times = datetime in split(spec.hint)[1] and value == load(spec.hint, source)  # keep their spelling
            if not still_unset and not same_times:
                changes[spec.key] = current
        return msgspec.json.encode(self._source | changes)

    def copy(self) -> Self:
        """Return a deep copy."""
        return self._wrap(self.to_dict() if self else ABSENT)

    def _store(self, key: str, source: Any) -> None:
        if source is not None:
            self._source = self._source | {key: source}
        elif key in self._source:
            self._source = {other: value for other, value in self._source.items() if other != key}

    def _unknown_field(self, name: str) -> str:
        from difflib import get_close_matches  # noqa: PLC0415 - only needed for this error

        hint = "".join(f"; did you mean {match}?" for match in get_close_matches(name, self._fields, 1))
        return f"{type(self).__name__} has no field {name}{hint}"

    def _assign(self, name: str, value: Any = None) -> None:
        """Set a field, or unset it if `value` is None."""
        if (spec := self._fields.get(name)) is None:
            if not name.startswith("_") and not hasattr(type(self), name):
                raise AttributeError(self._unknown_field(name))
            object.__setattr__(self, name, value)
            return
        source = spec.dump(value)
        self._store(spec.key, None if isinstance(value, Model) and not value else source)
        self.__dict__.pop(name, None)
        # Keep the caller's object, unless it needs conversion, as a dict in place of a model does.
        if isinstance(value, Model) or (isinstance(value, (list, dict)) and value == load(spec.hint, source)):
            self.__dict__[name] = value

    if not TYPE_CHECKING:  # a type checker that sees these methods accepts misspelled fields
        __setattr__ = __delattr__ = _assign
        __iter__ = None

    def _attribute(self, key: str) -> str:
        """Return the attribute that holds a JSON field. An undeclared field is added to this instance, without a type."""
        for name, spec in self._fields.items():
            if spec.key == key:
                return name
        spec = field(name=key)
        spec.bind(type(self), f"[{key}]", Any)
        self.__dict__["_fields"] = self._fields | {spec.name: spec}
        return spec.name

    def __getitem__(self, key: str) -> Any:
        if key not in self:
            raise KeyError(key)
        name = self._attribute(key)
        return self.__dict__[name] if name in self.__dict__ else self._fields[name].__get__(self, type(self))

    def __setitem__(self, key: str, value: Any) -> None:
        self._assign(self._attribute(key), value)

    def __delitem__(self, key: str) -> None:
        self[key] = None

    def __contains__(self, key: str) -> bool:
        return key in self._source or key in self.to_dict()

    def __bool__(self) -> bool:
        return self._source is not ABSENT or bool(self.to_dict())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Model) and type(other) is type(self) and self.to_dict() == other.to_dict()

    def __reduce__(self) -> tuple[Any, ...]:
        return self._wrap, (self.to_dict(),) if self else ()

    def __replace__(self, /, **values: Any) -> Self:
        model = self.copy()
        for name, value in values.items():
            setattr(model, name, value)
        return model

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.to_dict() or ''})"


# Reading a field of a nested object creates a model, so these skip `__init__` and `__setattr__` in the fastest way.
_new: Final = object.__new__
_set_source: Final = vars(Model)["_source"].__set__


def _local_types(cls: type) -> dict[str, Any] | None:
    """Return the types in the body of a class that is being defined, and in the classes and functions around it."""
    if cls.__module__.startswith("steersman.models."):
        return None
    names = {cls.__name__: cls, **vars(cls)}
    frame = inspect.currentframe()
    while frame is not None:
        if cls.__qualname__.startswith(f"{frame.f_code.co_qualname}."):
            names = {**frame.f_locals, **names}
        frame = frame.f_back
    return {name: value for name, value in names.items() if isinstance(value, type) or get_origin(value)}


def encode_json(value: Any) -> bytes:
    """Encode a value that may contain models."""
    return msgspec.json.encode(value, enc_hook=lambda model: dump(Any, model))
