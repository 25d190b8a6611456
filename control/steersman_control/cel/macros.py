"""Compiles the macros that declare variables: comprehensions such as `all` and `map`, `optMap`, and `cel.bind`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from steersman_control.cel import closures
from steersman_control.cel.closures import Code, Frame
from steersman_control.cel.context import Context, undeclared
from steersman_control.cel.syntax import Call, Name, Tree
from steersman_control.cel.types import BOOL, DYN, INT, Type, list_of, map_of, optional_of
from steersman_control.cel.values import NONE, CostError, EvaluationError, Optional

_QUANTIFIERS: Final = ("all", "exists", "exists_one", "existsOne")
_TRANSFORMS: Final = ("transformList", "transformMap", "transformMapEntry")
COMPREHENSIONS: Final = frozenset((*_QUANTIFIERS, *_TRANSFORMS, "map", "filter", "sortBy"))
OPTIONAL_MACROS: Final = frozenset(("optMap", "optFlatMap"))
_FILTERING: Final = frozenset((*_TRANSFORMS, "map"))  # these also filter, if they are given a condition
_ORDERED: Final = frozenset(("int", "uint", "double", "bool", "duration", "timestamp", "string", "bytes", "dyn"))

# Sets a loop's variables for each iteration, and yields the value of the first variable.
Iterate = Callable[[Frame], Iterator[Any]]


def is_macro(tree: Call) -> bool:
    if tree.target is None or len(tree.args) < 2 or not isinstance(tree.args[0], Name):
        return False
    return tree.function in COMPREHENSIONS or (tree.function in OPTIONAL_MACROS and len(tree.args) == 2)


def is_bind(tree: Call) -> bool:
    return (
        tree.function == "bind" and isinstance(tree.target, Name) and tree.target.name == "cel" and len(tree.args) == 3
    )


def split_arguments(tree: Call) -> tuple[tuple[Tree, ...], tuple[Tree, ...]]:
    """Return a macro's variables, and its body: an optional condition and an expression."""
    has_two = tree.function in _TRANSFORMS or (tree.function in _QUANTIFIERS and len(tree.args) == 3)
    count = 2 if has_two else 1
    return tree.args[:count], tree.args[count:]


def compile_macro(context: Context, tree: Call) -> tuple[Type, Code]:
    assert tree.target is not None
    operand_type, operand = context.compile(tree.target)
    if tree.function in OPTIONAL_MACROS:
        return _optional_map(context, tree, operand_type, operand)
    return _comprehension(context, tree, operand_type, operand)


def _variable_types(context: Context, tree: Call, operand_type: Type, count: int) -> tuple[Type, ...]:
    match operand_type.kind:
        case "list":
            return (INT, operand_type.item)[-count:]
        case "map":
            return operand_type.args[:count]
        case "dyn":
            return (DYN,) * count
    raise context.error(
        tree, f"expression of type '{operand_type}' cannot be range of a comprehension (must be list, map, or dynamic)"
    )


def _comprehension(context: Context, tree: Call, operand_type: Type, operand: Code) -> tuple[Type, Code]:
    name = tree.function
    names, body = split_arguments(tree)
    variable_types = _variable_types(context, tree, operand_type, len(names))
    if len(body) not in ((1, 2) if name in _FILTERING else (1,)):
        raise context.no_overload(tree, (operand_type,), method=True)
    if name == "existsOne" and len(names) == 1:
        context.refuse_if_new(tree, f"{undeclared(name)}: with one variable, write exists_one")
    if len({variable.name for variable in names if isinstance(variable, Name)}) < len(names):
        context.refuse_if_new(names[1], "the variables must be two different names")
    size_before = context.size
    with context.declared(names, variable_types) as slots:
        condition = context.boolean(body[0]) if len(body) > 1 else None
        if name in _QUANTIFIERS or name == "filter":
            body_type, code = BOOL, context.boolean(body[-1])
        else:
            body_type, code = context.compile(body[-1])
    iterate = _iterator(operand, slots, context.next_slot, context.size - size_before + 1)
    if condition is not None:
        iterate = _filtered(iterate, condition)
    first_type = variable_types[0]
    match name:
        case "all" | "exists":
            return BOOL, closures.quantifier(iterate, code, short_circuit=name == "exists")
        case "exists_one" | "existsOne":
            return BOOL, lambda frame: sum(1 for _ in iterate(frame) if code(frame)) == 1
        case "filter":
            return list_of(first_type), lambda frame: [item for item in iterate(frame) if code(frame)]
        case "map" | "transformList":
            return list_of(body_type), lambda frame: [code(frame) for _ in iterate(frame)]
        case "transformMap":
            return map_of(first_type, body_type), lambda frame: {key: code(frame) for key in iterate(frame)}
        case "transformMapEntry" if body_type.kind in ("map", "dyn"):
            return body_type, lambda frame: closures.entries(frame, (code(frame) for _ in iterate(frame)))
        case "sortBy" if operand_type.kind != "map" and body_type.kind in _ORDERED:
            return list_of(first_type), lambda frame: closures.sorted_by(
                frame, [(code(frame), item) for item in iterate(frame)]
            )
    raise context.no_overload(tree, (operand_type, body_type), method=True)


def _iterator(operand: Code, slots: list[int], frame_size: int, steps: int) -> Iterate:
    """Build a loop that charges `steps` for each iteration."""
    has_two = len(slots) > 1
    first_slot, last_slot = slots[0], slots[-1]

    def iterate(frame: Frame) -> Iterator[Any]:
        container = operand(frame)
        if not isinstance(container, dict | list):
            raise EvaluationError("no such overload")
        if not has_two:
            pairs: Any = zip(container, container, strict=True)
        else:
            pairs = container.items() if isinstance(container, dict) else enumerate(container)
        while len(frame) < frame_size:
            frame.append(None)
        for first, last in pairs:
            frame[0] -= steps
            if frame[0] < 0:
                raise CostError
            frame[first_slot] = first
            frame[last_slot] = last
            yield first

    return iterate


def _filtered(iterate: Iterate, condition: Code) -> Iterate:
    return lambda frame: (first for first in iterate(frame) if condition(frame))


def _optional_map(context: Context, tree: Call, operand_type: Type, operand: Code) -> tuple[Type, Code]:
    if operand_type.kind not in ("optional", "dyn"):
        raise context.no_overload(tree, (operand_type,), method=True)
    with context.declared(tree.args[:1], operand_type.args or (DYN,)) as (slot,):
        body_type, code = context.compile(tree.args[1])
    flat, frame_size = tree.function == "optFlatMap", context.next_slot
    if flat and body_type.kind not in ("optional", "dyn"):
        raise context.no_overload(tree, (operand_type, body_type), method=True)

    def run(frame: Frame) -> Any:
        optional = operand(frame)
        if not optional.present:
            return NONE
        while len(frame) < frame_size:
            frame.append(None)
        frame[slot] = optional.value
        value = code(frame)
        return value if flat else Optional(True, value)

    return body_type if flat else optional_of(body_type), run


def compile_bind(context: Context, tree: Call) -> tuple[Type, Code]:
    """Compile `cel.bind(name, value, body)`."""
    value_type, value = context.compile(tree.args[1])
    with context.declared(tree.args[:1], (value_type,)) as (slot,):
        body_type, body = context.compile(tree.args[2])
    frame_size = context.next_slot

    def run(frame: Frame) -> Any:
        while len(frame) < frame_size:
            frame.append(None)
        frame[slot] = value(frame)
        return body(frame)

    return body_type, run
