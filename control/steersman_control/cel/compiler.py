"""Type-checks a CEL syntax tree and compiles it to closures.

A single pass infers each node's type and builds its closure, `frame -> value`. It rejects unknown fields, variables and
functions, and operands of the wrong type. If a type is only known at run time, the overload is chosen then.

A frame is a list: the remaining budget, the regular expressions already charged for, the variables, and then the
comprehension variables. Each iteration of a comprehension costs the size of its body, and each call costs the size of
the values that it scans (`budget.py`). This bounds the run time of any expression on any object without a timer.
"""

from __future__ import annotations

from typing import Final

from steersman_control.cel import aggregates, closures, equality, macros, types
from steersman_control.cel.closures import Code, Frame
from steersman_control.cel.constants import check_constants
from steersman_control.cel.context import Context, ResolvedCall, no_overload, undeclared
from steersman_control.cel.library import FUNCTIONS, Overload
from steersman_control.cel.names import unescaped
from steersman_control.cel.syntax import (
    Call,
    ListExpression,
    Literal,
    MapExpression,
    Name,
    Select,
    StructExpression,
    Tree,
    qualified,
)
from steersman_control.cel.types import BOOL, DYN, INT, Type, are_compatible, is_assignable, joined
from steersman_control.cel.values import EvaluationError, UInt

# The limit on a type's parts: list(map(string, int)) has four, and each `map(a, {a: a})` doubles the count.
TYPE_PARTS_MAX: Final = 256
_NUMBERS: Final = ("int", "uint", "double")


class Compiler(Context):
    def compile(self, tree: Tree) -> tuple[Type, Code]:
        kind, code = self._compile(tree)
        if kind.args and _type_size(kind) > TYPE_PARTS_MAX:
            raise self.error(
                tree, f"the type of this value is nested too deeply: at most {TYPE_PARTS_MAX} parts are accepted"
            )
        self.types[id(tree)] = kind
        return kind, code

    def _compile(self, tree: Tree) -> tuple[Type, Code]:
        self.size += 1
        match tree:
            case Literal():
                value = UInt(tree.value) if tree.type == "uint" else tree.value
                return types.NAMED[tree.type], lambda _: value
            case Name():
                return self.name(tree)
            case Select():
                return self.select(tree)
            case ListExpression():
                return aggregates.compile_list(self, tree)
            case MapExpression():
                return aggregates.compile_map(self, tree)
            case StructExpression():
                return aggregates.compile_struct(self, tree)
            case Call():
                return self.call(tree)

    # --- names and fields ---

    def name(self, tree: Name) -> tuple[Type, Code]:
        variable = self.variables.get(tree.name)
        if variable is None:
            if tree.name not in types.NAMED:
                raise self.error(tree, undeclared(tree.name))
            return _type_constant(tree.name)
        if self.inputs.get(tree.name) == variable:
            self.used.add(tree.name)
        slot, convert = variable.slot, closures.converter(variable.type)
        if convert is None:
            return variable.type, lambda frame: frame[slot]
        return variable.type, lambda frame: convert(frame, frame[slot])

    def select(self, tree: Select, *, test: bool = False) -> tuple[Type, Code]:
        """Compile `operand.field`, or `has(operand.field)` if `test` is set."""
        dotted = qualified(tree)
        if dotted in types.NAMED and dotted.partition(".")[0] not in self.variables:
            return _type_constant(dotted)
        declared, operand = self.compile(tree.operand)
        key, field = tree.field, DYN
        through_optional = declared.kind == "optional"
        operand_type = declared.item if through_optional else declared
        match operand_type.kind:
            case "object":
                if key not in operand_type.fields and f"__{key}__" in operand_type.fields:
                    key = f"__{key}__"  # a reserved word needs no escaping where only a field can appear
                if key not in operand_type.fields:
                    raise self.error(tree, f"undefined field '{key}'")
                field = operand_type.fields[key]
                key = unescaped(key)
            case "map":
                field = operand_type.item
            case "dyn":
                pass
            case _:
                raise self.error(tree, f"type '{operand_type}' does not support field selection")
        convert = closures.converter(field)
        if test:
            return BOOL, closures.has(operand, key, null_is_absent=operand_type.null_is_absent)
        if tree.optional or through_optional:
            code = closures.optional_field(operand, key, convert, null_is_absent=operand_type.null_is_absent)
            return types.optional_of(field), code
        if operand_type.kind == "dyn":
            return DYN, closures.dynamic_field(operand, key)
        return field, closures.field(operand, key, convert, null_is_absent=operand_type.null_is_absent)

    # --- calls ---

    def call(self, tree: Call) -> tuple[Type, Code]:
        match tree.function:
            case "_&&_" | "_||_":
                return self.logical(tree)
            case "_?_:_":
                return self.conditional(tree)
            case "_==_" | "_!=_":
                return self.equality(tree)
            case "_[_]" | "_[?_]":
                return self.index(tree)
            case "has" if tree.target is None:
                return self.presence_test(tree)
        if self.has_bind and macros.is_bind(tree):
            return macros.compile_bind(self, tree)
        if macros.is_macro(tree):
            return macros.compile_macro(self, tree)
        return self.function(tree)

    def presence_test(self, tree: Call) -> tuple[Type, Code]:
        if len(tree.args) != 1 or not isinstance(tree.args[0], Select):
            raise self.error(tree, "invalid argument to has() macro")
        if tree.args[0].optional:
            self.refuse_if_new(tree, "invalid argument to has() macro")
        return self.select(tree.args[0], test=True)

    def boolean(self, tree: Tree) -> Code:
        kind, code = self.compile(tree)
        if kind.kind not in ("bool", "dyn"):
            raise self.error(tree, f"expected type 'bool' but found '{kind}'")

        def checked(frame: Frame) -> bool:
            value = code(frame)
            if not isinstance(value, bool):
                raise EvaluationError("no such overload")
            return value

        return code if kind.kind == "bool" else checked

    def logical(self, tree: Call) -> tuple[Type, Code]:
        left_type, left = self.compile(tree.args[0])
        right_type, right = self.compile(tree.args[1])
        if not {left_type.kind, right_type.kind} <= {"bool", "dyn"}:
            raise self.no_overload(tree, (left_type, right_type))
        return BOOL, closures.logical(left, right, short_circuit=tree.function == "_||_")

    def conditional(self, tree: Call) -> tuple[Type, Code]:
        condition = self.boolean(tree.args[0])
        then_type, then = self.compile(tree.args[1])
        else_type, otherwise = self.compile(tree.args[2])
        if not are_compatible(then_type, else_type):
            message = no_overload(tree.function, (BOOL, then_type, else_type))
            if "null" not in (then_type.kind, else_type.kind):
                raise self.error(tree, message)
            self.refuse_if_new(tree, message)
        return joined(then_type, else_type), lambda frame: then(frame) if condition(frame) else otherwise(frame)

    def equality(self, tree: Call) -> tuple[Type, Code]:
        left_type, left = self.compile(tree.args[0])
        right_type, right = self.compile(tree.args[1])
        if not are_compatible(left_type, right_type):
            raise self.no_overload(tree, (left_type, right_type))
        self.calls[id(tree)] = ResolvedCall(tree.function, tree.args, ())
        negated = tree.function == "_!=_"
        are_equal = equality.comparison(left_type, right_type)
        return BOOL, lambda frame: are_equal(frame, left(frame), right(frame)) is not negated

    def index(self, tree: Call) -> tuple[Type, Code]:
        declared, operand = self.compile(tree.args[0])
        key_type, key = self.compile(tree.args[1])
        operand_type = declared.item if declared.kind == "optional" else declared
        if operand_type.kind not in ("list", "map", "dyn"):
            raise self.no_overload(tree, (operand_type, key_type))
        expected_key, item = DYN, DYN
        if operand_type.kind != "dyn":
            expected_key, item = INT if operand_type.kind == "list" else operand_type.args[0], operand_type.item
        if not is_assignable(expected_key, key_type, {}):
            message = no_overload(tree.function, (operand_type, key_type))
            if key_type.kind not in _NUMBERS:
                raise self.error(tree, message)
            self.refuse_if_new(tree, message)
        optional = tree.function == "_[?_]"
        code = closures.index(operand, key, closures.converter(item), optional=optional)
        return types.optional_of(item) if optional or declared.kind == "optional" else item, code

    def function(self, tree: Call) -> tuple[Type, Code]:
        """Compile a call of a library function or operator."""
        name, target = tree.function, tree.target
        if isinstance(target, Name) and target.name not in self.variables and f"{target.name}.{name}" in FUNCTIONS:
            name, target = f"{target.name}.{name}", None
        args = tree.args if target is None else (target, *tree.args)
        was_in_format_call = self.in_format_call
        self.in_format_call |= name == "format"
        compiled = [self.compile(arg) for arg in args]
        self.in_format_call = was_in_format_call
        arg_types = tuple(kind for kind, _ in compiled)
        codes = [code for _, code in compiled]
        if name == "jsonpatch.escapeKey" and not self.constructs:
            self.refuse_if_new(tree, f"{undeclared('jsonpatch')}: only mutations can use it")
        result, overloads = self.resolve(tree, name, arg_types, method=target is not None)
        call = self.calls[id(tree)] = ResolvedCall(name, args, overloads)
        if name == "_+_" and arg_types[0].list_type in ("set", "map"):
            left, right = codes
            return arg_types[0], lambda frame: equality.merged(arg_types[0], left(frame), right(frame), frame)
        if name in ("or", "orValue"):
            code = closures.optional_or(overloads[0], *codes)
        elif len(overloads) == 1 and all(kind.kind != "dyn" for kind in arg_types):
            code = closures.static_call(overloads[0], codes)
        else:
            code = closures.dynamic_call(name, overloads, codes)
        if self.strict:
            check_constants(self, tree, call, code)
        return result, code

    def resolve(
        self, tree: Call, name: str, arg_types: tuple[Type, ...], *, method: bool
    ) -> tuple[Type, tuple[Overload, ...]]:
        """Return the type of a call's result, and the overloads that fit the types of its arguments."""
        declared = [overload for overload in FUNCTIONS.get(name, ()) if not (self.strict and overload.stored_only)]
        if not declared:
            raise self.error(tree, undeclared(name))
        overloads: list[Overload] = []
        results: list[Type] = []
        for overload in declared:
            if overload.method != method or len(overload.params) != len(arg_types):
                continue
            bindings: dict[str, Type] = {}
            if all(is_assignable(*pair, bindings) for pair in zip(overload.params, arg_types, strict=True)):
                overloads.append(overload)
                results.append(types.bind(overload.result, bindings, self.unbound))
        if not overloads:
            raise self.error(tree, no_overload(name, arg_types, method=method))
        is_certain = all(str(result) == str(results[0]) for result in results)
        return results[0] if is_certain else DYN, tuple(overloads)


def _type_constant(name: str) -> tuple[Type, Code]:
    named = types.NAMED[name]
    return Type("type", (named,)), lambda _: named


def _type_size(kind: Type) -> int:
    return 1 + sum(map(_type_size, kind.args))
