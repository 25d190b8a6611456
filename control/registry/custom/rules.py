"""x-kubernetes-validations: CEL rules of a schema, compiled with it and run on objects that fit it.

Rules are compiled once, when a CRD is validated or its kind is served, against types made from the schema; a rule that can't work
refuses the CRD. On an object each rule sees the value at its schema node as `self`; a rule that names `oldSelf`
compares with the value before and runs on updates only, unless it says `optionalOldSelf`. A rule that does not use
`oldSelf` is not run again on a value that stays as it was. All rules of one object share a budget of steps.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final

from control import cel
from control.cel import types
from control.cel.costs import SizeOf
from control.cel.values import NONE, Optional, equal
from control.registry.custom import jsonpath
from control.registry.custom.schema import StructuralSchema
from control.registry.custom.sizes import size_of
from control.registry.fielderrors import ErrorList, at, keyed

OBJECT_BUDGET: Final = 2_000_000  # steps of all rules on one object: a second at the very worst
REASONS: Final = ("FieldValueRequired", "FieldValueForbidden", "FieldValueInvalid", "FieldValueDuplicate")
_ABSENT: Final = object()


def type_of(schema: StructuralSchema, name: str, *, root: bool = False) -> types.Type:
    """The CEL type of the values at a schema node."""
    if schema.int_or_string:
        return types.DYN
    match schema.type:
        case "string":
            return {
                "byte": types.BYTES,
                "date": types.TIMESTAMP,
                "date-time": types.TIMESTAMP,
                "datetime": types.TIMESTAMP,
                "duration": types.DURATION,
            }.get(str(schema.raw.get("format")), types.STRING)
        case "integer":
            return types.INT
        case "number":
            return types.DOUBLE
        case "boolean":
            return types.BOOL
        case "array":
            item = type_of(schema.items, f"{name}.@idx") if schema.items is not None else types.DYN
            return types.Type("list", (item,), list_type=schema.list_type, list_keys=schema.list_keys)
        case "object":
            if isinstance(schema.extra, StructuralSchema):
                return types.map_of(types.STRING, type_of(schema.extra, f"{name}.@elem"))
            if schema.extra is True:
                return types.map_of(types.STRING, types.DYN)
            return _object(schema, name, root=root)
    return types.DYN


def _object(schema: StructuralSchema, name: str, *, root: bool) -> types.Type:
    fields = {
        escaped: type_of(place, f"{name}.{property_name}")
        for property_name, place in schema.properties.items()
        if (escaped := cel.escaped(property_name)) is not None
    }
    if root or schema.embedded:
        metadata = {"name": types.STRING, "generateName": types.STRING}
        fields |= {
            "apiVersion": types.STRING,
            "kind": types.STRING,
            "metadata": types.Type("object", name=f"{name}.metadata", fields=metadata),
        }
    return types.Type("object", name=name, fields=fields)


@dataclass(frozen=True, slots=True)
class Rule:
    """One compiled rule; `index`: its position among its schema node's rules."""

    index: int
    text: str
    program: cel.Program
    message: str
    message_program: cel.Program | None
    reason: str
    field_path: str
    uses_old_self: bool
    optional_old: bool


@dataclass(eq=False)
class Rules:
    """The rules of a schema node and of all below it; nodes without any are left out."""

    schema: StructuralSchema
    own: list[Rule] = field(default_factory=list)
    properties: dict[str, Rules] = field(default_factory=dict)
    items: Rules | None = None
    extra: Rules | None = None

    def check(self, value: Any, errors: ErrorList, old: Any = _ABSENT) -> None:
        """Run the rules on an object that fits its schema; `old`: what it is to replace."""
        self.run_all(value, old, "", errors, [OBJECT_BUDGET])

    def run_all(self, value: Any, old: Any, path: str, errors: ErrorList, budget: list[int]) -> bool:
        """Run the rules on the value at a path; return whether there is budget for more."""
        if value is None:
            return True
        for rule in self.own:
            if not _run(rule, self.schema, value, old, path, errors, budget):
                return False
        if isinstance(value, dict):
            holder = old if isinstance(old, dict) else {}
            for name, inner in value.items():
                below = self.properties.get(name, self.extra)
                if below is None:
                    continue
                where = keyed(path, name) if below is self.extra else at(path, name)
                if not below.run_all(inner, holder.get(name, _ABSENT), where, errors, budget):
                    return False
        elif isinstance(value, list) and self.items is not None:
            keys = self.schema.list_keys if self.schema.list_type == "map" else ()
            known = {_key(member, keys): member for member in old} if keys and isinstance(old, list) else {}
            for index, inner in enumerate(value):
                before = known.get(_key(inner, keys), _ABSENT) if keys else _ABSENT
                if not self.items.run_all(inner, before, at(path, index), errors, budget):
                    return False
        return True


def _key(member: Any, keys: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(repr(member.get(name)) for name in keys) if isinstance(member, dict) else ()


def _run(
    rule: Rule, schema: StructuralSchema, value: Any, old: Any, path: str, errors: ErrorList, budget: list[int]
) -> bool:
    """Run one rule; return whether there is budget for more."""
    values = {"self": value}
    if rule.uses_old_self:
        if rule.optional_old:
            values["oldSelf"] = NONE if old is _ABSENT else Optional(True, old)
        elif old is _ABSENT or old is None:
            return True
        else:
            values["oldSelf"] = old
    elif old is not _ABSENT and equal(value, old):
        return True
    shown = schema.type or "object"
    own_limit = budget[0] >= cel.BUDGET  # else it is what earlier rules left
    text = rule.message or f"failed rule: {rule.text}"
    try:
        if rule.program.run(values, budget) is True:
            return True
    except cel.CostError:
        why = "call cost exceeds limit for rule" if own_limit else "validation failed due to running out of cost budget"
        errors.invalid(path, shown, f"{why}, no further validation rules will be run: {rule.text}")
        return False
    except cel.EvaluationError as error:
        errors.invalid(path, shown, f"{error} evaluating rule: {rule.message or rule.text}")
        return True
    if rule.message_program is not None:
        try:
            result = rule.message_program.run(values, budget)
            text = result.strip() if isinstance(result, str) and result.strip() and "\n" not in result else text
        except cel.EvaluationError:
            pass  # fall back to the rule's own message
    where = at(path, rule.field_path) if rule.field_path else path
    match rule.reason:
        case "FieldValueRequired":
            errors.required(where, text)
        case "FieldValueForbidden":
            errors.forbidden(where, text)
        case "FieldValueDuplicate":
            errors.duplicate(where, shown)
        case _:
            errors.invalid(where, shown, text)
    return True


def compile_rules(
    schema: StructuralSchema,
    path: str,
    errors: ErrorList,
    *,
    name: str = "object",
    root: bool = True,
    correlated: bool = True,
    costed: bool = False,
) -> Rules | None:
    """Compile the rules of a structural schema; those that do not compile are reported. None: it has no rules.

    `costed`: their programs say what they may cost (`check_costs`).
    """
    if not schema.has_rules:
        return None
    rules = Rules(schema)
    if schema.rules:
        compiler = _RuleCompiler(
            schema, type_of(schema, name, root=root), errors, correlated, size_of(schema, root=root) if costed else None
        )
        for index, raw in enumerate(schema.rules):
            rule = compiler.compile(raw, index, at(f"{path}.x-kubernetes-validations", index))
            if rule is not None:
                rules.own.append(rule)
    for property_name, place in schema.properties.items():
        below = compile_rules(
            place,
            keyed(f"{path}.properties", property_name),
            errors,
            name=f"{name}.{property_name}",
            root=False,
            correlated=correlated,
            costed=costed,
        )
        if below is not None:
            rules.properties[property_name] = below
    if schema.items is not None:
        rules.items = compile_rules(
            schema.items,
            f"{path}.items",
            errors,
            name=f"{name}.@idx",
            root=False,
            correlated=correlated and schema.list_type == "map",
            costed=costed,
        )
    if isinstance(schema.extra, StructuralSchema):
        rules.extra = compile_rules(
            schema.extra,
            f"{path}.additionalProperties",
            errors,
            name=f"{name}.@elem",
            root=False,
            correlated=correlated,
            costed=costed,
        )
    return rules


@dataclass(frozen=True, slots=True)
class _RuleCompiler:
    """Compiles the rules of one schema node."""

    schema: StructuralSchema
    type: types.Type
    errors: ErrorList
    correlated: bool
    size_of: SizeOf | None

    def compile(self, raw: dict[str, Any], index: int, path: str) -> Rule | None:
        text, message = str(raw.get("rule", "")), str(raw.get("message", "")).strip()
        before = len(self.errors.causes)
        if not text.strip():
            self.errors.required(f"{path}.rule", "rule is not specified")
            return None
        if "\n" in str(raw.get("message", "")):
            self.errors.invalid(f"{path}.message", raw["message"], "message must not contain line breaks")
        if "message" in raw and not message:
            self.errors.invalid(f"{path}.message", raw["message"], "message must be non-empty if specified")
        if "\n" in text.strip() and not message:
            self.errors.required(f"{path}.message", "message must be specified if rule contains line breaks")
        if "reason" in raw:
            self.errors.one_of(f"{path}.reason", raw["reason"], REASONS)
        field_path = ""
        if raw.get("fieldPath"):
            field_path = _field_path(str(raw["fieldPath"]), self.schema, f"{path}.fieldPath", self.errors)
        optional_old = raw.get("optionalOldSelf") is True
        variables = {"self": self.type, "oldSelf": types.optional_of(self.type) if optional_old else self.type}
        program = self.program(text, variables, types.BOOL, f"{path}.rule")
        message_program = None
        if raw.get("messageExpression"):
            message_program = self.program(
                str(raw["messageExpression"]), variables, types.STRING, f"{path}.messageExpression"
            )
        if program is None or len(self.errors.causes) > before:
            return None
        uses_old_self = "oldSelf" in program.names
        if uses_old_self and not self.correlated:
            self.errors.invalid(
                f"{path}.rule",
                text,
                "oldSelf cannot be used on the uncorrelatable portion of the schema: items of a list whose "
                "x-kubernetes-list-type is not map",
            )
            return None
        if optional_old and not uses_old_self:
            self.errors.invalid(
                f"{path}.optionalOldSelf",
                True,
                "option is used but oldSelf does not appear in the rule: remove one or the other",
            )
        return Rule(
            index,
            text.strip(),
            program,
            message,
            message_program,
            str(raw.get("reason", "")),
            field_path,
            uses_old_self,
            optional_old,
        )

    def program(self, text: str, variables: dict[str, types.Type], result: types.Type, path: str) -> cel.Program | None:
        try:
            return cel.compile_expression(text, variables, result, size_of=self.size_of)
        except cel.ResultTypeError as error:
            self.errors.invalid(path, text, f"cel expression {error}")
        except cel.CompileError as error:
            self.errors.invalid(path, text, f"compilation failed: {error}")
        return None


def _field_path(text: str, schema: StructuralSchema, path: str, errors: ErrorList) -> str:
    """Check a rule's fieldPath, and return it as errors write it: `limits[cpu].max`."""
    place: StructuralSchema | bool | None = schema
    written = ""
    for name in jsonpath.simple_path(text) or _bracketed(text) or ():
        if not isinstance(place, StructuralSchema):
            break
        written = at(written, name) if name in place.properties else keyed(written, name)
        place = place.properties.get(name, place.extra)
    if not written or not isinstance(place, StructuralSchema):
        errors.invalid(path, text, "fieldPath must be a valid path to a field in the schema")
        return ""
    return written


def _bracketed(text: str) -> list[str] | None:
    out, rest = [], text
    while rest:
        if rest.startswith("['") and "']" in rest:
            name, _, rest = rest[2:].partition("']")
        elif rest.startswith("."):
            end = min((index for index in (rest.find(".", 1), rest.find("[", 1)) if index > 0), default=len(rest))
            name, rest = rest[1:end], rest[end:]
        else:
            return None
        out.append(name)
    return out
