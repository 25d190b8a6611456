"""From the tree to a checked program of closures.

One pass does both: of each part it learns the type, refusing what can never work (unknown fields, variables,
functions; operands that do not fit), and makes a closure `frame -> value`. Where a type is only known at run time the
fitting overload is chosen then.

A frame is a list: the budget that is left, the patterns paid for, the variables, then those of comprehensions.
Steps are counted where work can multiply: each round of a comprehension costs the size of its body, each call its
own size and that of the values it goes through (`budget.py`). So the bound holds for any expression on any object, and
nothing here needs a timer.

Every part of the grammar is checked and compiled together: if they were split, each half would need the other's cases.

`&&`, `||`, `all` and `exists` absorb errors as the specification asks: a side that decides makes the other's error moot.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from control.cel import closures, types
from control.cel.budget import PATTERNS, charge_nested, compare
from control.cel.closures import Code, Frame, NoSuchKeyError
from control.cel.costs import SizeOf, estimate
from control.cel.library import FUNCTIONS, Overload
from control.cel.names import unescaped
from control.cel.syntax import (
    Call,
    CompileError,
    ListExpression,
    Literal,
    MapExpression,
    Name,
    Select,
    StructExpression,
    Tree,
    parse,
    qualified,
)
from control.cel.types import BOOL, DYN, INT, NULL, Type, is_assignable, joined, kind_of, list_of, map_of
from control.cel.values import NONE, CostError, EvaluationError, Optional, UInt

BUDGET: Final = 1_000_000  # steps of one program's run: about half a second on one core at the very worst
TYPE_PARTS_MAX: Final = 256  # list(map(string, int)) has four; each `map(a, {a: a})` doubles them

_LITERALS: Final = {
    "int": INT,
    "uint": types.UINT,
    "double": types.DOUBLE,
    "string": types.STRING,
    "bytes": types.BYTES,
    "bool": BOOL,
    "null_type": NULL,
}
_TYPE_NAMES: Final = {
    "int": INT,
    "uint": types.UINT,
    "double": types.DOUBLE,
    "string": types.STRING,
    "bytes": types.BYTES,
    "bool": BOOL,
    "null_type": NULL,
    "list": list_of(DYN),
    "map": map_of(DYN, DYN),
    "type": types.TYPE,
}
_COMPREHENSIONS: Final = frozenset(
    (
        *("all", "exists", "exists_one", "existsOne", "map", "filter", "sortBy"),
        *("transformList", "transformMap", "transformMapEntry"),
    )
)
# Macros that also filter, if they are given a condition.
_FILTERING: Final = frozenset(("map", "transformList", "transformMap", "transformMapEntry"))
_ORDERED: Final = frozenset(("int", "uint", "double", "bool", "duration", "timestamp", "string", "bytes", "dyn"))
_ONE_VARIABLE = 2  # arguments of a comprehension over one variable


@dataclass(frozen=True)
class Program:
    """A compiled expression.

    Attributes:
        type: its result's.
        names: the variables that it uses.
        cost: the most steps that it may take, by cel-go's estimate; 0: not estimated.
    """

    source: str
    type: Type
    names: frozenset[str]
    variables: tuple[str, ...]
    size: int
    code: Code
    cost: int = 0

    def run(self, values: Mapping[str, Any], budget: list[int] | None = None) -> Any:
        """Evaluate. `budget` is a list of one number, the steps that are left for this and further runs.

        Raises:
            EvaluationError: it has no value for these variables; CostError when it took too many steps.
        """
        left = BUDGET if budget is None else min(budget[0], BUDGET)
        frame: Frame = [left - self.size, set(), *(values.get(name) for name in self.variables)]
        if frame[0] < 0:
            raise CostError
        try:
            result = self.code(frame)
            if result is not True and result is not False:
                charge_nested(frame, result)  # the caller will go through it
            return result
        except EvaluationError:
            raise
        except RecursionError:
            raise EvaluationError("the value is nested too deeply") from None
        except (TypeError, KeyError, AttributeError, ValueError, OverflowError) as error:
            # Only a value whose type differs from its schema's can lead here.
            raise EvaluationError(f"no such overload: {error}") from None
        finally:
            if budget is not None:
                budget[0] -= left - frame[0]


def compile_expression(
    source: str,
    variables: Mapping[str, Type],
    result: Type | Sequence[Type] = DYN,
    constructs: Mapping[str, Type] | None = None,
    size_of: SizeOf | None = None,
) -> Program:
    """Parse and check an expression over these variables. Raises CompileError.

    `constructs`: the types that objects may be made of, by name; one without fields is open: it has any, and types below it.
    `size_of`: sizes of the variables' values; with it the program says what it may cost.
    """
    tree = parse(source)
    if not source.strip():
        raise CompileError(source, 0, "the expression is empty")
    compiler = _Compiler(source, variables, constructs or {})
    try:
        found, code = compiler.of(tree)
    except RecursionError:
        raise CompileError(source, 0, "the expression is nested too deeply") from None
    wanted = (result,) if isinstance(result, Type) else tuple(result)
    if not any(is_assignable(one, found, {}) for one in wanted):
        raise ResultTypeError(source, f"must evaluate to {' or '.join(map(str, wanted))}")
    cost = estimate(tree, compiler.types, size_of) if size_of is not None else 0
    return Program(source, found, frozenset(compiler.used), tuple(variables), compiler.size, code, cost)


class ResultTypeError(CompileError):
    """An expression whose result does not have the required type."""

    def __init__(self, source: str, why: str) -> None:
        super().__init__(source, 0, why)
        self.args = (why,)


class _Compiler:
    def __init__(self, source: str, variables: Mapping[str, Type], constructs: Mapping[str, Type]) -> None:
        self.source = source
        self.constructs = constructs
        self.slots = {name: (slot, kind) for slot, (name, kind) in enumerate(variables.items(), PATTERNS + 1)}
        self.outer = dict(self.slots)
        self.next_slot = len(variables) + PATTERNS + 1
        self.used: set[str] = set()
        self.types: dict[int, Type] = {}  # of every part, by its identity
        self.size = 0

    def error(self, tree: Tree, why: str) -> CompileError:
        return CompileError(self.source, tree.position, why)

    def of(self, tree: Tree) -> tuple[Type, Code]:
        kind, code = self._of(tree)
        if kind.args and _parts(kind) > TYPE_PARTS_MAX:
            raise self.error(
                tree, f"the type of this value is nested too deeply: at most {TYPE_PARTS_MAX} parts are accepted"
            )
        self.types[id(tree)] = kind
        return kind, code

    def _of(self, tree: Tree) -> tuple[Type, Code]:
        self.size += 1
        match tree:
            case Literal():
                value = UInt(tree.value) if tree.type == "uint" else tree.value
                return _LITERALS[tree.type], lambda _: value
            case Name():
                return self.name(tree)
            case Select():
                return self.select(tree)
            case ListExpression():
                return self.list(tree)
            case MapExpression():
                return self.map(tree)
            case StructExpression():
                return self.struct(tree)
            case Call():
                return self.call(tree)

    # --- names and fields ---

    def name(self, tree: Name) -> tuple[Type, Code]:
        found = self.slots.get(tree.name)
        if found is None:
            named = _TYPE_NAMES.get(tree.name)
            if named is None:
                raise self.error(tree, f"undeclared reference to '{tree.name}' (in container '')")
            return types.TYPE, lambda _: named
        slot, kind = found
        if self.outer.get(tree.name) == found:
            self.used.add(tree.name)
        convert = closures.converter(kind)
        if convert is not None:
            adapt = convert
            return kind, lambda frame: adapt(frame, frame[slot])
        return kind, lambda frame: frame[slot]

    def select(self, tree: Select, *, test: bool = False) -> tuple[Type, Code]:
        dotted = qualified(tree)
        if dotted in ("google.protobuf.Timestamp", "google.protobuf.Duration"):
            named = types.TIMESTAMP if dotted.endswith("Timestamp") else types.DURATION
            return types.TYPE, lambda _: named
        given, operand = self.of(tree.operand)
        key, field = tree.field, DYN
        through_optional = given.kind == "optional"
        holder = given.args[0] if through_optional else given
        match holder.kind:
            case "object":
                if key not in holder.fields and f"__{key}__" in holder.fields:
                    key = f"__{key}__"  # a reserved word needs no escaping where only a field can appear
                if key not in holder.fields:
                    raise self.error(tree, f"undefined field '{key}'")
                field = holder.fields[key]
                key = unescaped(key)
            case "map":
                field = holder.args[1]
            case "dyn":
                pass
            case _:
                raise self.error(tree, f"type '{holder}' does not support field selection")
        convert = closures.converter(field)
        if test:
            return BOOL, closures.has(operand, key, through_optional)
        if tree.optional or through_optional:
            kind = field if field.kind == "optional" else types.optional_of(field)
            return kind, closures.optional_field(operand, key, convert)
        if holder.kind == "dyn":
            return DYN, closures.dynamic_field(operand, key)
        return field, closures.field(operand, key, convert)

    # --- literals ---

    def list(self, tree: ListExpression) -> tuple[Type, Code]:
        item: Type | None = None
        parts: list[tuple[Code, bool]] = []
        for one, optional in tree.items:
            kind, code = self.of(one)
            if optional:
                kind = kind.args[0] if kind.kind == "optional" else DYN
            item = kind if item is None else joined(item, kind)
            parts.append((code, optional))
        if not any(optional for _, optional in parts):
            codes = [code for code, _ in parts]
            return list_of(item or DYN), lambda frame: [code(frame) for code in codes]

        def run(frame: Frame) -> list[Any]:
            out = []
            for code, optional in parts:
                value = code(frame)
                if not optional:
                    out.append(value)
                elif value.present:
                    out.append(value.value)
            return out

        return list_of(item or DYN), run

    def map(self, tree: MapExpression) -> tuple[Type, Code]:
        key: Type | None = None
        value: Type | None = None
        parts: list[tuple[Code, Code, bool]] = []
        for one, other, optional in tree.entries:
            key_type, key_code = self.of(one)
            value_type, value_code = self.of(other)
            if optional:
                value_type = value_type.args[0] if value_type.kind == "optional" else DYN
            key = key_type if key is None else joined(key, key_type)
            value = value_type if value is None else joined(value, value_type)
            parts.append((key_code, value_code, optional))

        def run(frame: Frame) -> dict[Any, Any]:
            out: dict[Any, Any] = {}
            for key_code, value_code, optional in parts:
                name, found = key_code(frame), value_code(frame)
                if isinstance(name, list | dict | float):
                    raise EvaluationError(f"unsupported key type: {kind_of(name)}")
                if optional:
                    if not found.present:
                        continue
                    found = found.value
                if name in out:
                    raise EvaluationError(f"Failed with repeated key: {name}")
                out[name] = found
            return out

        return map_of(key or DYN, value or DYN), run

    def struct(self, tree: StructExpression) -> tuple[Type, Code]:
        """An object of a constructible type. Below an open one, a field's type is named after its path:
        `Object.spec` at `spec`.
        """
        root = self.constructs.get(tree.name.partition(".")[0])
        if root is None or (root.fields and root.name != tree.name):
            raise self.error(tree, f"undeclared reference to '{tree.name}' (in container '')")
        parts: list[tuple[str, Code, bool]] = []
        for name, value, optional in tree.fields:
            if root.fields and name not in root.fields:
                raise self.error(value, f"undefined field '{name}'")
            kind, code = self.of(value)
            if optional:
                kind = kind.args[0] if kind.kind == "optional" else DYN
            wanted = root.fields.get(name, DYN)
            if not is_assignable(wanted, kind, {}):
                raise self.error(value, f"expected type of field '{name}' is '{wanted}' but provided type is '{kind}'")
            inner = kind.item if kind.kind == "list" else kind
            if not root.fields and inner.kind == "object" and inner.name != f"{tree.name}.{name}":
                raise self.error(
                    value,
                    f"unexpected type name '{inner}', expected '{tree.name}.{name}', which matches field name path",
                )
            parts.append((unescaped(name), code, optional))

        def run(frame: Frame) -> dict[str, Any]:
            out: dict[str, Any] = {}
            for name, code, optional in parts:
                value = code(frame)
                if not optional:
                    out[name] = value
                elif value.present:
                    out[name] = value.value
            return out

        return Type("object", name=tree.name), run

    # --- calls ---

    def call(self, tree: Call) -> tuple[Type, Code]:
        name, args = tree.function, tree.args
        match name:
            case "_&&_" | "_||_":
                return self.logical(tree)
            case "_?_:_":
                return self.conditional(tree)
            case "_==_" | "_!=_":
                return self.equality(tree)
            case "_[_]" | "_[?_]":
                return self.index(tree)
            case "has" if tree.target is None:
                if len(args) != 1 or not isinstance(args[0], Select):
                    raise self.error(tree, "invalid argument to has() macro")
                return self.select(args[0], test=True)
        if tree.target is not None:
            if name in _COMPREHENSIONS and args and isinstance(args[0], Name) and len(args) >= _ONE_VARIABLE:
                return self.comprehension(tree)
            if name in ("optMap", "optFlatMap") and len(args) == _ONE_VARIABLE and isinstance(args[0], Name):
                return self.opt_map(tree)
        return self.function(tree)

    def boolean(self, tree: Tree, function: str) -> Code:
        kind, code = self.of(tree)
        if kind.kind not in ("bool", "dyn"):
            raise self.error(
                tree, f"expected type 'bool' but found '{kind}'" if not function else _no_overload(function, (kind,))
            )
        if kind.kind == "bool":
            return code

        def checked(frame: Frame) -> bool:
            value = code(frame)
            if not isinstance(value, bool):
                raise EvaluationError("no such overload")
            return value

        return checked

    def logical(self, tree: Call) -> tuple[Type, Code]:
        decides: bool = tree.function == "_||_"
        left_type, left = self.of(tree.args[0])
        right_type, right = self.of(tree.args[1])
        for kind in (left_type, right_type):
            if kind.kind not in ("bool", "dyn"):
                raise self.error(tree, _no_overload(tree.function, (left_type, right_type)))

        def run(frame: Frame) -> bool:
            try:
                value = left(frame)
            except CostError:
                raise
            except EvaluationError:
                if right(frame) is decides:
                    return bool(decides)
                raise
            if value is decides:
                return bool(decides)
            if not isinstance(value, bool):
                if right(frame) is decides:
                    return bool(decides)
                raise EvaluationError("no such overload")
            other = right(frame)
            if not isinstance(other, bool):
                raise EvaluationError("no such overload")
            return other

        return BOOL, run

    def conditional(self, tree: Call) -> tuple[Type, Code]:
        condition = self.boolean(tree.args[0], "_?_:_")
        then_type, then = self.of(tree.args[1])
        else_type, otherwise = self.of(tree.args[2])
        both = joined(then_type, else_type)
        if both.kind == "dyn" and "dyn" not in (then_type.kind, else_type.kind):
            raise self.error(tree, _no_overload("_?_:_", (BOOL, then_type, else_type)))
        return both, lambda frame: then(frame) if condition(frame) else otherwise(frame)

    def equality(self, tree: Call) -> tuple[Type, Code]:
        left_type, left = self.of(tree.args[0])
        right_type, right = self.of(tree.args[1])
        if not is_assignable(left_type, right_type, {}) and not is_assignable(right_type, left_type, {}):
            raise self.error(tree, _no_overload(tree.function, (left_type, right_type)))
        negated = tree.function == "_!=_"
        declared = left_type.list_type or right_type.list_type
        unordered = declared in ("set", "map") and left_type.kind == right_type.kind == "list"

        def run(frame: Frame) -> bool:
            one, other = left(frame), right(frame)
            if unordered:
                return closures.same_members(frame, one, other) is not negated
            return compare(frame, one, other) is not negated

        return BOOL, run

    def index(self, tree: Call) -> tuple[Type, Code]:
        holder, operand = self.of(tree.args[0])
        key_type, key = self.of(tree.args[1])
        optional = tree.function == "_[?_]"
        through = holder.kind == "optional"
        holder = holder.args[0] if through else holder
        match holder.kind:
            case "list":
                good, item = key_type.kind in ("int", "uint", "double", "dyn"), holder.item
            case "map":
                good, item = (
                    is_assignable(holder.args[0], key_type, {}) or key_type.kind in ("int", "uint", "double"),
                    holder.item,
                )
            case "dyn":
                good, item = True, DYN
            case _:
                good, item = False, DYN
        if not good:
            raise self.error(tree, _no_overload(tree.function, (holder, key_type)))
        convert = closures.converter(item) if holder.kind != "dyn" else None

        def found(frame: Frame, container: Any, wanted: Any) -> Any:
            return closures.member(frame, container, wanted, convert)

        if not optional and not through:
            return item, lambda frame: found(frame, operand(frame), key(frame))

        def run(frame: Frame) -> Optional:
            container, wanted = operand(frame), key(frame)
            if isinstance(container, Optional):
                if not container.present:
                    return NONE
                container = container.value
            try:
                return Optional(True, found(frame, container, wanted))
            except NoSuchKeyError:
                return NONE

        return types.optional_of(item), run

    def function(self, tree: Call) -> tuple[Type, Code]:
        name, target = tree.function, tree.target
        if target is not None:
            dotted = f"{qualified(target)}.{name}"
            if dotted in FUNCTIONS and isinstance(target, Name) and target.name not in self.slots:
                name, target = dotted, None
        compiled = [self.of(arg) for arg in ((target, *tree.args) if target is not None else tree.args)]
        given = tuple(kind for kind, _ in compiled)
        codes = [code for _, code in compiled]
        overloads = [one for one in FUNCTIONS.get(name, ()) if one.method == (target is not None)]
        if not FUNCTIONS.get(name):
            raise self.error(tree, f"undeclared reference to '{name}' (in container '')")
        fitting: list[tuple[Overload, Type]] = []
        for overload in overloads:
            bound: dict[str, Type] = {}
            if len(overload.params) == len(given) and all(
                is_assignable(wanted, kind, bound) for wanted, kind in zip(overload.params, given, strict=True)
            ):
                result = overload.result
                fitting.append((overload, types.bind(result, bound)))
        if not fitting:
            raise self.error(tree, _no_overload(name, given, method=target is not None))
        if name == "_+_" and given[0].kind == "list" and (given[0].list_type or given[1].list_type):
            declared = given[0] if given[0].list_type else given[1]
            if declared.list_type in ("set", "map"):
                left, right = codes
                return declared, lambda frame: closures.merged(declared, left(frame), right(frame), frame)
        result = fitting[0][1]
        if any(str(other) != str(result) for _, other in fitting):
            result = DYN
        resolved = len(fitting) == 1 and all(_is_known(kind) for kind in given)
        return result, closures.invoked(fitting[0][0], codes) if resolved else closures.dispatched(
            name, [one for one, _ in fitting], codes
        )

    # --- macros ---

    def bound(self, tree: Tree, kind: Type) -> tuple[str, int, tuple[int, Type] | None]:
        if not isinstance(tree, Name):
            raise self.error(tree, "argument must be a simple name")
        slot = self.next_slot
        self.next_slot += 1
        shadowed = self.slots.get(tree.name)
        # Values of comprehensions are in CEL's representation already.
        self.slots[tree.name] = slot, kind
        return tree.name, slot, shadowed

    def unbind(self, name: str, shadowed: tuple[int, Type] | None) -> None:
        if shadowed is None:
            del self.slots[name]
        else:
            self.slots[name] = shadowed

    def comprehension(self, tree: Call) -> tuple[Type, Code]:
        assert tree.target is not None
        name, args = tree.function, tree.args
        holder, operand = self.of(tree.target)
        two = name.startswith("transform") or (
            len(args) == _ONE_VARIABLE + 1 and name in ("all", "exists", "existsOne") and isinstance(args[1], Name)
        )
        match holder.kind:
            case "list":
                first, second = (INT, holder.item) if two else (holder.item, DYN)
            case "map":
                first, second = holder.args
            case "dyn":
                first, second = DYN, DYN
            case _:
                raise self.error(
                    tree,
                    f"expression of type '{holder}' cannot be range of a comprehension (must be list, map, or dynamic)",
                )
        body = args[2:] if two else args[1:]
        if len(body) not in ((1, 2) if name in _FILTERING else (1,)):
            raise self.error(tree, _no_overload(name, (holder,), method=True))
        name_one, slot, shadow_one = self.bound(args[0], first)
        if two:
            name_two, second_slot, shadow_two = self.bound(args[1], second)
        before = self.size
        codes: list[Code] = []
        found: Type = DYN
        for part in body[:-1]:
            codes.append(self.boolean(part, ""))
        if name in _FILTERING or name == "sortBy":
            found, code = self.of(body[-1])
            if (name == "sortBy" and (holder.kind == "map" or found.kind not in _ORDERED)) or (
                name == "transformMapEntry" and found.kind not in ("map", "dyn")
            ):
                raise self.error(tree, _no_overload(name, (holder, found), method=True))
        else:
            code = self.boolean(body[-1], "")
        codes.append(code)
        cost = self.size - before + 1
        if two:
            self.unbind(name_two, shadow_two)
        self.unbind(name_one, shadow_one)
        top = self.next_slot

        def rounds(frame: Frame) -> Any:
            container = operand(frame)
            if isinstance(container, dict):
                pairs: Any = container.items() if two else zip(container, container, strict=True)
            elif isinstance(container, list):
                pairs = enumerate(container) if two else zip(container, container, strict=True)
            else:
                raise EvaluationError("no such overload")
            while len(frame) < top:
                frame.append(None)
            for one, other in pairs:
                frame[0] -= cost
                if frame[0] < 0:
                    raise CostError
                frame[slot] = one
                if two:
                    frame[second_slot] = other
                yield one, other

        match name:
            case "all" | "exists":
                return BOOL, closures.quantified(rounds, codes[0], decides=name == "exists")
            case "exists_one" | "existsOne":
                return BOOL, lambda frame: sum(1 for _ in rounds(frame) if codes[0](frame)) == 1
            case "filter":
                return list_of(first), lambda frame: [one for one, _ in rounds(frame) if codes[0](frame)]
            case "sortBy":
                return list_of(first), lambda frame: closures.sorted_by(
                    frame, [(code(frame), one) for one, _ in rounds(frame)]
                )
            case "transformMapEntry":
                value, keeps = codes[-1], codes[0] if len(codes) > 1 else lambda _: True
                return found, lambda frame: closures.entries(
                    frame, (value(frame) for _ in rounds(frame) if keeps(frame))
                )
            case "transformMap":
                value = codes[-1]
                if len(codes) == 1:
                    return map_of(first, found), lambda frame: {one: value(frame) for one, _ in rounds(frame)}
                return map_of(first, found), lambda frame: {
                    one: value(frame) for one, _ in rounds(frame) if codes[0](frame)
                }
        value = codes[-1]
        if len(codes) == 1:
            return list_of(found), lambda frame: [value(frame) for _ in rounds(frame)]
        return list_of(found), lambda frame: [value(frame) for _ in rounds(frame) if codes[0](frame)]

    def opt_map(self, tree: Call) -> tuple[Type, Code]:
        assert tree.target is not None
        holder, operand = self.of(tree.target)
        if holder.kind not in ("optional", "dyn"):
            raise self.error(tree, _no_overload(tree.function, (holder,), method=True))
        name, slot, shadowed = self.bound(tree.args[0], holder.args[0] if holder.args else DYN)
        found, code = self.of(tree.args[1])
        self.unbind(name, shadowed)
        flat, top = tree.function == "optFlatMap", self.next_slot
        if flat and found.kind not in ("optional", "dyn"):
            raise self.error(tree, _no_overload(tree.function, (holder, found), method=True))

        def run(frame: Frame) -> Optional:
            given = operand(frame)
            if not given.present:
                return NONE
            while len(frame) < top:
                frame.append(None)
            frame[slot] = given.value
            value = code(frame)
            return value if flat else Optional(True, value)

        return found if flat else types.optional_of(found), run


def _parts(kind: Type) -> int:
    return 1 + sum(map(_parts, kind.args))


def _is_known(kind: Type) -> bool:
    return kind.kind != "dyn"


def _no_overload(function: str, given: Sequence[Type], *, method: bool = False) -> str:
    shown = f"{given[0]}.({', '.join(map(str, given[1:]))})" if method else f"({', '.join(map(str, given))})"
    return f"found no matching overload for '{function}' applied to '{shown}'"
