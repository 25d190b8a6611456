"""Compiles and runs the CEL validation rules of a CRD's schema (x-kubernetes-validations).

Rules are compiled against the schema's types when a CRD is validated or its kind is first written. A rule that does not
compile makes the CRD invalid. Each rule sees the value at its schema node as `self`. A rule that uses `oldSelf` runs
only on updates, unless it sets `optionalOldSelf`. Other rules are skipped if the value is unchanged. All rules of one
object share a budget of steps.
"""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any, Final

from steersman_control import cel
from steersman_control.cel import types
from steersman_control.cel.costs import SizeOf
from steersman_control.cel.values import NONE, Optional, equal
from steersman_control.registry.custom import jsonpath
from steersman_control.registry.custom.ruletypes import has_type, rule_variables
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.custom.sizes import size_of
from steersman_control.registry.custom.values import list_map_key
from steersman_control.registry.expressions import message_of, report_compile_error, report_refusal
from steersman_control.registry.fielderrors import OMITTED, ErrorList, at, keyed

OBJECT_BUDGET: Final = 2_000_000  # the steps for all rules on one object, which take at most a second
REASONS: Final = ("FieldValueRequired", "FieldValueForbidden", "FieldValueInvalid", "FieldValueDuplicate")
_ABSENT: Final = object()

Variables = dict[str, types.Type]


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

    @cached_property
    def has_transition_rules(self) -> bool:
        """Whether a rule of this node or of a descendant uses `oldSelf`."""
        children = [child for child in (*self.properties.values(), self.items, self.extra) if child is not None]
        return any(rule.uses_old_self for rule in self.own) or any(child.has_transition_rules for child in children)

    def check(self, value: Any, errors: ErrorList, old: Any = _ABSENT, *, path: str = "") -> None:
        """Run the rules on an object that matches its schema. On an update, `old` is the stored object."""
        self.run_all(value, old, path, errors, cel.Budget(OBJECT_BUDGET))

    def run_all(self, value: Any, old: Any, path: str, errors: ErrorList, budget: cel.Budget) -> bool:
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
    rule: Rule, schema: StructuralSchema, value: Any, old: Any, path: str, errors: ErrorList, budget: cel.Budget
) -> bool:
    """Run one rule; return whether there is budget for more."""
    values = {"self": value}
    if rule.uses_old_self:
        if rule.optional_old:
            values["oldSelf"] = NONE if old is _ABSENT or old is None else Optional(True, old)
        elif old is _ABSENT or old is None:
            return True
        else:
            values["oldSelf"] = old
    elif old is not _ABSENT and equal(value, old):
        return True
    type_name = schema.type or "object"
    has_full_budget = budget.steps >= cel.BUDGET  # otherwise the object's budget runs out before the rule's own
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
    text = message_of(rule.message_program, values, budget) or text
    error_path = at(path, rule.field_path) if rule.field_path else path
    shown = OMITTED if schema.type in ("object", "array") else value
    match rule.reason:
        case "FieldValueRequired":
            errors.required(error_path, text)
        case "FieldValueForbidden":
            errors.forbidden(error_path, text)
        case "FieldValueDuplicate":
            errors.duplicate(error_path, shown)
        case _:
            errors.invalid(error_path, shown, text)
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
        sizes = size_of(schema, root=root) if estimate_cost else None
        compiler = _RuleCompiler(schema, name, root, errors, correlated, sizes)
        if not has_type(schema):
            with errors.stricter():
                errors.forbidden(
                    f"{path}.x-kubernetes-validations", "rules need a type: declare the type of the values"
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
    type_name: str
    root: bool
    errors: ErrorList
    correlated: bool
    size_of: SizeOf | None
    environments: dict[bool, tuple[Variables, Variables]] = field(default_factory=dict)

    def compile(self, raw: dict[str, Any], index: int, path: str) -> Rule | None:
        text, message = str(raw.get("rule", "")), str(raw.get("message", "")).strip()
        error_count = len(self.errors.causes)
        if not text.strip():
            self.errors.required(f"{path}.rule", "rule is not specified")
            return None
        if "\n" in message:
            self.errors.invalid(f"{path}.message", raw["message"], "message must not contain line breaks")
        if raw.get("message") and not message:
            self.errors.invalid(f"{path}.message", raw["message"], "message must be non-empty if specified")
        if "\n" in text.strip() and not message:
            self.errors.required(f"{path}.message", "message must be specified if rule contains line breaks")
        if "reason" in raw:
            self.errors.one_of(f"{path}.reason", raw["reason"], REASONS)
        field_path = ""
        if raw.get("fieldPath"):
            field_path = _field_path(str(raw["fieldPath"]), self.schema, f"{path}.fieldPath", self.errors)
        optional_old = raw.get("optionalOldSelf") is True
        if len(self.errors.causes) > error_count:
            return None
        program = self.program(text, types.BOOL, f"{path}.rule", optional_old)
        message_program = None
        if source := raw.get("messageExpression"):
            message_program = self.program(source, types.STRING, f"{path}.messageExpression", optional_old)
        if program is None:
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
        if "optionalOldSelf" in raw and not uses_old_self:
            with nullcontext() if optional_old else self.errors.stricter():
                self.errors.invalid(
                    f"{path}.optionalOldSelf", optional_old, "may not be set if oldSelf is not used in rule"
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

    def program(self, source: str, result: types.Type, path: str, optional_old: bool) -> cel.Program | None:
        variables, stored_variables = self.variables(optional_old)
        try:
            program = cel.compile_expression(
                source, variables, result, size_of=self.size_of, stored_variables=stored_variables
            )
        except cel.CompileError as error:
            report_compile_error(source, error, path, self.errors)
            return None
        report_refusal(program, path, self.errors)
        return program

    def variables(self, optional_old: bool) -> tuple[Variables, Variables]:
        """Return the variables for a new rule and for a stored rule."""
        if optional_old not in self.environments:
            declare = partial(rule_variables, self.schema, self.type_name, root=self.root, optional_old=optional_old)
            self.environments[optional_old] = declare(), declare(stored=True)
        return self.environments[optional_old]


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
