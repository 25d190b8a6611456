"""Compiles and runs the CEL validation rules of a CRD's schema (x-kubernetes-validations).

Rules are compiled against the schema's types when a CRD is validated or its kind is first written. A rule that does not
compile makes the CRD invalid. Each rule sees the value at its schema node as `self`. A rule that uses `oldSelf` runs
only on updates, unless it sets `optionalOldSelf`. Other rules are skipped if the value is unchanged. All rules of one
object share a budget of steps.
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
from control.registry.custom.values import list_map_key
from control.registry.fielderrors import ErrorList, at, keyed

OBJECT_BUDGET: Final = 2_000_000  # the steps for all rules on one object, which take at most a second
REASONS: Final = ("FieldValueRequired", "FieldValueForbidden", "FieldValueInvalid", "FieldValueDuplicate")
_ABSENT: Final = object()


def type_of(schema: StructuralSchema, name: str, *, root: bool = False) -> types.Type:
    """Return the CEL type of the values at a schema node."""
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
            return _object_type(schema, name, root=root)
    return types.DYN


def _object_type(schema: StructuralSchema, name: str, *, root: bool) -> types.Type:
    fields = {
        escaped: type_of(child, f"{name}.{property_name}")
        for property_name, child in schema.properties.items()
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
    """The compiled rules of a schema node and its descendants. Subtrees without rules are omitted."""

    schema: StructuralSchema
    own: list[Rule] = field(default_factory=list)  # the rules on this node itself
    properties: dict[str, Rules] = field(default_factory=dict)
    items: Rules | None = None
    extra: Rules | None = None  # the rules under additionalProperties

    def check(self, value: Any, errors: ErrorList, old: Any = _ABSENT, *, path: str = "") -> None:
        """Run the rules on an object that matches its schema. On an update, `old` is the stored object."""
        self.run_all(value, old, path, errors, [OBJECT_BUDGET])

    def run_all(self, value: Any, old: Any, path: str, errors: ErrorList, budget: list[int]) -> bool:
        """Run the rules on the value at a path; return whether there is budget for more."""
        if value is None:
            return True
        for rule in self.own:
            if not _run(rule, self.schema, value, old, path, errors, budget):
                return False
        if isinstance(value, dict):
            old_fields = old if isinstance(old, dict) else {}
            for name, item in value.items():
                child_rules = self.properties.get(name, self.extra)
                if child_rules is None:
                    continue
                item_path = keyed(path, name) if child_rules is self.extra else at(path, name)
                if not child_rules.run_all(item, old_fields.get(name, _ABSENT), item_path, errors, budget):
                    return False
        elif isinstance(value, list) and self.items is not None:
            keys = self.schema.list_keys if self.schema.list_type == "map" else ()
            if not keys and old is not _ABSENT and equal(value, old):
                return True  # the items have no old values, so they are ratcheted with their list
            old_by_key = (
                {list_map_key(member, keys): member for member in old} if keys and isinstance(old, list) else {}
            )
            for index, item in enumerate(value):
                old_item = old_by_key.get(list_map_key(item, keys), _ABSENT) if keys else _ABSENT
                if not self.items.run_all(item, old_item, at(path, index), errors, budget):
                    return False
        return True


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
    type_name = schema.type or "object"
    has_full_budget = budget[0] >= cel.BUDGET  # otherwise the object's budget runs out before the rule's own
    text = rule.message or f"failed rule: {rule.text}"
    try:
        if rule.program.run(values, budget) is True:
            return True
    except cel.CostError:
        reason = (
            "call cost exceeds limit for rule"
            if has_full_budget
            else "validation failed due to running out of cost budget"
        )
        errors.invalid(path, type_name, f"{reason}, no further validation rules will be run: {rule.text}")
        return False
    except cel.EvaluationError as error:
        errors.invalid(path, type_name, f"{error} evaluating rule: {rule.message or rule.text}")
        return True
    if rule.message_program is not None:
        try:
            result = rule.message_program.run(values, budget)
            text = result.strip() if isinstance(result, str) and result.strip() and "\n" not in result else text
        except cel.EvaluationError:
            pass  # fall back to the rule's own message
    error_path = at(path, rule.field_path) if rule.field_path else path
    match rule.reason:
        case "FieldValueRequired":
            errors.required(error_path, text)
        case "FieldValueForbidden":
            errors.forbidden(error_path, text)
        case "FieldValueDuplicate":
            errors.duplicate(error_path, type_name)
        case _:
            errors.invalid(error_path, type_name, text)
    return True


def compile_rules(
    schema: StructuralSchema,
    path: str,
    errors: ErrorList,
    *,
    name: str = "object",
    root: bool = True,
    correlated: bool = True,
    estimate_cost: bool = False,
) -> Rules | None:
    """Compile a schema's rules, and add compilation errors to `errors`. Return None if the schema has no rules.

    With `estimate_cost`, each program gets the cost estimate that `check_costs` needs. `correlated` says whether a
    value at this schema node can be matched with its old value, which `oldSelf` requires.
    """
    if not schema.has_rules:
        return None
    rules = Rules(schema)
    if schema.rules:
        compiler = _RuleCompiler(
            schema,
            type_of(schema, name, root=root),
            errors,
            correlated,
            size_of(schema, root=root) if estimate_cost else None,
        )
        for index, raw in enumerate(schema.rules):
            rule = compiler.compile(raw, index, at(f"{path}.x-kubernetes-validations", index))
            if rule is not None:
                rules.own.append(rule)
    for property_name, child in schema.properties.items():
        child_rules = compile_rules(
            child,
            keyed(f"{path}.properties", property_name),
            errors,
            name=f"{name}.{property_name}",
            root=False,
            correlated=correlated,
            estimate_cost=estimate_cost,
        )
        if child_rules is not None:
            rules.properties[property_name] = child_rules
    if schema.items is not None:
        rules.items = compile_rules(
            schema.items,
            f"{path}.items",
            errors,
            name=f"{name}.@idx",
            root=False,
            correlated=correlated and schema.list_type == "map",
            estimate_cost=estimate_cost,
        )
    if isinstance(schema.extra, StructuralSchema):
        rules.extra = compile_rules(
            schema.extra,
            f"{path}.additionalProperties",
            errors,
            name=f"{name}.@elem",
            root=False,
            correlated=correlated,
            estimate_cost=estimate_cost,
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
        error_count = len(self.errors.causes)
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
        if program is None or len(self.errors.causes) > error_count:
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
    node: StructuralSchema | bool | None = schema
    formatted = ""
    for name in jsonpath.simple_path(text) or _split_bracketed_path(text) or ():
        if not isinstance(node, StructuralSchema):
            break
        formatted = at(formatted, name) if name in node.properties else keyed(formatted, name)
        node = node.properties.get(name, node.extra)
    if not formatted or not isinstance(node, StructuralSchema):
        errors.invalid(path, text, "fieldPath must be a valid path to a field in the schema")
        return ""
    return formatted


def _split_bracketed_path(text: str) -> list[str] | None:
    """Split a path such as `.a['b.c']` into field names. Return None if it is malformed."""
    names, rest = [], text
    while rest:
        if rest.startswith("['") and "']" in rest:
            name, _, rest = rest[2:].partition("']")
        elif rest.startswith("."):
            end = min((index for index in (rest.find(".", 1), rest.find("[", 1)) if index > 0), default=len(rest))
            name, rest = rest[1:end], rest[end:]
        else:
            return None
        names.append(name)
    return names
