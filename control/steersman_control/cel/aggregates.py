"""Compiles the literals of lists, maps and objects."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from steersman_control.cel.budget import has_key
from steersman_control.cel.closures import Code, Frame
from steersman_control.cel.context import Context, undeclared
from steersman_control.cel.names import unescaped
from steersman_control.cel.syntax import ListExpression, MapExpression, StructExpression, Tree
from steersman_control.cel.types import DYN, Type, is_assignable, is_equivalent, joined, kind_of, list_of, map_of
from steersman_control.cel.values import EvaluationError


def _compile_item(context: Context, tree: Tree, *, optional: bool) -> tuple[Type, Code]:
    """Compile an item. The type of an optional item is the type of its value."""
    kind, code = context.compile(tree)
    if not optional:
        return kind, code
    if kind.kind not in ("optional", "dyn"):
        context.refuse_if_new(tree, f"expected type 'optional_type({kind})' but found '{kind}'")
    return kind.item if kind.kind == "optional" else DYN, code


def _common_type(context: Context, items: Sequence[tuple[Tree, Type]]) -> Type:
    """Return the type of a literal's items. Kubernetes requires all of them to have the same type."""
    common = items[0][1] if items else context.unbound
    for tree, kind in items[1:]:
        if not context.in_format_call and not is_equivalent(common, kind):
            context.refuse_if_new(
                tree, f"expected type '{common}' but found '{kind}': to mix types, wrap each item in dyn()"
            )
        common = joined(common, kind)
    return common


def compile_list(context: Context, tree: ListExpression) -> tuple[Type, Code]:
    item_types: list[tuple[Tree, Type]] = []
    parts: list[tuple[Code, bool]] = []
    for item, optional in tree.items:
        kind, code = _compile_item(context, item, optional=optional)
        item_types.append((item, kind))
        parts.append((code, optional))
    list_type = list_of(_common_type(context, item_types))
    if not any(optional for _, optional in parts):
        codes = [code for code, _ in parts]
        return list_type, lambda frame: [code(frame) for code in codes]

    def run(frame: Frame) -> list[Any]:
        result = []
        for code, optional in parts:
            value = code(frame)
            if not optional:
                result.append(value)
            elif value.present:
                result.append(value.value)
        return result

    return list_type, run


def compile_map(context: Context, tree: MapExpression) -> tuple[Type, Code]:
    key_types: list[tuple[Tree, Type]] = []
    value_types: list[tuple[Tree, Type]] = []
    parts: list[tuple[Code, Code, bool]] = []
    for key, value, optional in tree.entries:
        key_type, key_code = context.compile(key)
        value_type, value_code = _compile_item(context, value, optional=optional)
        key_types.append((key, key_type))
        value_types.append((value, value_type))
        parts.append((key_code, value_code, optional))

    def run(frame: Frame) -> dict[Any, Any]:
        result: dict[Any, Any] = {}
        for key_code, value_code, optional in parts:
            name, entry_value = key_code(frame), value_code(frame)
            if isinstance(name, list | dict):
                raise EvaluationError(f"unsupported key type: {kind_of(name)}")
            if name in result and not has_key(result, name):
                raise EvaluationError("a map cannot have both a bool and the number 0 or 1 as keys")
            if not optional:
                result[name] = entry_value
            elif entry_value.present:
                result[name] = entry_value.value
        return result

    return map_of(_common_type(context, key_types), _common_type(context, value_types)), run


def compile_struct(context: Context, tree: StructExpression) -> tuple[Type, Code]:
    """Compile an object construction. In an open type, a nested object's type must match its path: `Object.spec`."""
    root = context.constructs.get(tree.name.partition(".")[0])
    if root is None or (root.fields and root.name != tree.name):
        raise context.error(tree, undeclared(tree.name))
    parts: list[tuple[str, Code, bool]] = []
    for name, value, optional in tree.fields:
        if root.fields and name not in root.fields:
            raise context.error(value, f"undefined field '{name}'")
        kind, code = _compile_item(context, value, optional=optional)
        expected = root.fields.get(name, DYN)
        if not is_assignable(expected, kind, {}):
            raise context.error(value, f"expected type of field '{name}' is '{expected}' but provided type is '{kind}'")
        item_type = kind.item if kind.kind == "list" else kind
        if not root.fields and item_type.kind == "object" and item_type.name != f"{tree.name}.{name}":
            raise context.error(
                value,
                f"unexpected type name '{item_type}', expected '{tree.name}.{name}', which matches field name path",
            )
        parts.append((unescaped(name), code, optional))

    def run(frame: Frame) -> dict[str, Any]:
        result: dict[str, Any] = {}
        for name, code, optional in parts:
            value = code(frame)
            if not optional:
                result[name] = value
            elif value.present:
                result[name] = value.value
        return result

    return Type("object", name=tree.name), run
