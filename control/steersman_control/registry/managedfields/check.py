"""Validates an apply configuration: fields must be known and correctly typed, and list keys must be unique.

As in Kubernetes, these are errors regardless of fieldValidation. An unknown field cannot have an owner, and a duplicate
key is ambiguous.
"""

from __future__ import annotations

from typing import Any, Final

from steersman_control.registry.fielderrors import format_value
from steersman_control.registry.managedfields.fieldset import format_element
from steersman_control.registry.managedfields.schemas import LIST, SET, KeyMissingError, Shape

PROBLEMS_MAX: Final = 20  # the problems listed in one error; more would not help

# By schema type: its name in messages, and the Python types of its values.
_TYPES: Final[dict[str, tuple[str, tuple[type, ...]]]] = {
    "object": ("map", (dict,)),
    "map": ("map", (dict,)),
    "array": ("list", (list,)),
    "string": ("string", (str,)),
    "bytes": ("string", (str,)),
    "time": ("string", (str,)),
    "microtime": ("string", (str,)),
    "integer": ("numeric (int or float)", (int, float)),
    "number": ("numeric (int or float)", (int, float)),
    "boolean": ("boolean", (bool,)),
}


class Review:
    """What is wrong with a configuration.

    Attributes:
        errors: reasons to refuse it, such as `.spec.foo: field not declared in schema`.
        warnings: mistakes that are tolerated here, but do harm on Kubernetes.
    """

    def __init__(self) -> None:
        self.errors: list[str] = []
        self.warnings: list[str] = []

    def check(self, shape: Shape, value: Any, path: str) -> None:
        """Check a value recursively."""
        schema_type = shape.schema.type
        if value is None or schema_type not in _TYPES:
            return
        type_name, types = _TYPES[schema_type]
        if type(value) not in types:
            self._error(f"{path}: expected {type_name}, got {format_value(value)}")
        elif schema_type == "object":
            self._check_struct(shape, value, path)
        elif schema_type == "map":
            for name, child in value.items():
                self.check(shape.item, child, f"{path}.{name}")
        elif schema_type == "array":
            self._check_list(shape, value, path)

    def _check_struct(self, shape: Shape, value: dict[str, Any], path: str) -> None:
        for name, child in value.items():
            child_shape = shape.declared(name)
            if child_shape is None:
                if not shape.is_open:
                    self._error(f"{path}.{name}: field not declared in schema")
            elif type(child) is not str or child_shape.schema.type != "string":  # most values are valid strings
                self.check(child_shape, child, f"{path}.{name}")

    def _check_list(self, shape: Shape, items: list[Any], path: str) -> None:
        if shape.kind not in (LIST, SET):
            for index, item in enumerate(items):
                self.check(shape.item, item, f"{path}[{index}]")
            return
        seen: set[str] = set()
        for index, item in enumerate(items):
            try:
                element = shape.element(item)
            except KeyMissingError as error:
                self._error(f"{path}: element {index}: {error}")
                continue
            if element in seen:
                self._error(f"{path}: duplicate entries for key {format_element(element)}")
            seen.add(element)
            # Formatting a key is slow, so the item's messages get their prefix afterwards.
            first_error, first_warning = len(self.errors), len(self.warnings)
            self.check(shape.item, item, "")
            self._check_keys(shape, item)
            for messages, first in (self.errors, first_error), (self.warnings, first_warning):
                for position in range(first, len(messages)):
                    messages[position] = path + format_element(element) + messages[position]

    def _check_keys(self, shape: Shape, item: Any) -> None:
        for name, default in shape.key_defaults.items():
            if default and shape.is_unset_key(item.get(name, default)) and len(self.warnings) < PROBLEMS_MAX:
                self.warnings.append(
                    f".{name} is empty, and is read as {format_value(default)}. On Kubernetes, the next apply would add "
                    "this item a second time. Set the field or omit it"
                )

    def _error(self, message: str) -> None:
        if len(self.errors) < PROBLEMS_MAX:
            self.errors.append(message)


def review(shape: Shape, config: dict[str, Any]) -> Review:
    """Check a whole configuration."""
    result = Review()
    result.check(shape, config, "")
    return result


def message_of(problems: list[str]) -> str:
    """Join the problems into one message."""
    return problems[0] if len(problems) == 1 else "\n".join(["errors:", *(f"  {problem}" for problem in problems)])
