"""Finds the CEL expressions whose result can differ from their result in version 0.5.0.

An expression that is no longer accepted still runs, and is reported with the other objects that would be refused.
Message expressions are left out, because they do not decide whether a request is accepted.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from control import cel
from control.cel.program import TypedCall, typed_calls
from control.cel.types import DYN, Type
from control.registry.custom.ruletypes import rule_variables
from control.registry.custom.schema import StructuralSchema
from control.registry.policies import environment
from installer.upgradecheck.state import Affected, Cluster, label
from steersman.document import Document
from steersman.types import KubeObject

BINDINGS: Final = "validatingadmissionpolicybindings.admissionregistration.k8s.io"

_CHANGED_FUNCTIONS: Final = frozenset(
    (
        "asApproximateFloat",
        "asInteger",
        "cidr",
        "containsCIDR",
        "findAll",
        "format",
        "isCIDR",
        "isInteger",
        "isLinkLocalMulticast",
        "isQuantity",
        "isSemver",
        "isURL",
        "semver",
        "url",
        "validate",
    )
)
_POLICY_VARIABLES: Final = {**environment.STORED_VARIABLES, "variables": DYN}
# The operations in which a variable is null.
_NULL_DURING: Final = {"object": {"DELETE", "*"}, "oldObject": {"CREATE", "CONNECT", "*"}}
_MAY_BE_NULL: Final = re.compile(r"\b(null|object|oldObject|params|namespaceObject)\b(?![.\[])")
_TESTED_VARIABLE: Final = re.compile(r"\bhas\s*\(\s*(\w+)\s*\.\s*\w+\s*\)")
_TESTED_POLICY_VARIABLE: Final = re.compile(r"\bhas\s*\(\s*variables\b")
_PRESENCE_TEST: Final = re.compile(r"\bhas\s*\(|\.\s*\?")


def cel_results(cluster: Cluster) -> Iterator[Affected]:
    nullable_groups = set()
    for definition in cluster.all("customresourcedefinitions"):
        changes: set[str] = set()
        for version in definition["spec"].get("versions") or ():
            schema = StructuralSchema.of((version.get("schema") or {}).get("openAPIV3Schema") or {})
            changes.update(_rule_changes(schema))
            if any(node.raw.get("nullable") for _, node in _nodes(schema)):
                nullable_groups |= {definition["spec"]["group"], "*"}
        yield from _affected(definition, changes)
    for action in ("validating", "mutating"):
        for policy in cluster.all(f"{action}admissionpolicies"):
            rules = (policy["spec"].get("matchConstraints") or {}).get("resourceRules") or []
            yield from _affected(policy, set(_admission_changes(policy["spec"], rules, nullable_groups)))
        for configuration in cluster.all(f"{action}webhookconfigurations"):
            changes = set()
            for webhook in configuration.get("webhooks") or ():
                changes.update(_admission_changes(webhook, webhook.get("rules") or [], nullable_groups))
            yield from _affected(configuration, changes)


def audit_annotation_errors(cluster: Cluster) -> Iterator[Affected]:
    bindings = [binding["spec"] for binding in cluster.all(BINDINGS.partition(".")[0])]
    never_denying = {spec["policyName"] for spec in bindings if "Deny" not in spec["validationActions"]}
    for policy in cluster.all("validatingadmissionpolicies"):
        spec = policy["spec"]
        can_fail = spec.get("auditAnnotations") and spec.get("failurePolicy") != "Ignore"
        if can_fail and policy["metadata"]["name"] in never_denying:
            yield Affected(_label(policy))


def _label(document: Document) -> str:
    return label(document["kind"], KubeObject.from_dict(document))


def _affected(document: Document, changes: set[str]) -> Iterator[Affected]:
    if changes:
        yield Affected(f"{_label(document)} uses {', '.join(sorted(changes))}")


def _changed_calls(source: str, variables: Mapping[str, Type]) -> Iterator[str]:
    try:
        calls = typed_calls(source, variables, environment.CONSTRUCTIBLE_TYPES)
    except cel.CompileError:
        yield "an expression that does not compile"
        return
    for call in calls:
        if call.name in ("_==_", "_!=_", "_+_"):
            if _depends_on_list_type(call):
                yield "lists of type set or map, or times, in a comparison or a sum"
        elif _has_changed(call):
            yield f"{call.name}()"


def _has_changed(call: TypedCall) -> bool:
    match call.name:
        case "string":
            return call.types[0].kind in ("double", "timestamp", "dyn")
        case "timestamp":
            return not call.is_constant and call.types[0].kind in ("string", "dyn")
        case "indexOf" | "lastIndexOf":
            return len(call.types) == 3  # with an offset
    return call.name in _CHANGED_FUNCTIONS


def _depends_on_list_type(call: TypedCall) -> bool:
    """Whether the result can differ now that nested lists have their types, and only the left operand's type counts."""
    left, right = call.types
    if right.list_type in ("set", "map") and left.list_type != right.list_type:
        return True
    if call.name == "_+_" or right.kind == "null":
        return False
    return any(part.has_special_equality for part in (*left.args, *left.fields.values()))


def _nodes(schema: StructuralSchema, name: str = "") -> Iterator[tuple[str, StructuralSchema]]:
    """Yield a schema's nodes, each with the name of the closest property."""
    yield name, schema
    for property_name, child in schema.properties.items():
        yield from _nodes(child, property_name)
    for member in (schema.items, schema.extra):
        if isinstance(member, StructuralSchema):
            yield from _nodes(member, name)


def _rule_changes(root: StructuralSchema) -> Iterator[str]:
    for _, schema in _nodes(root):
        for rule in schema.rules:
            source, optional_old = rule.get("rule", ""), rule.get("optionalOldSelf") is True
            variables = rule_variables(schema, "object", root=schema is root, optional_old=optional_old, stored=True)
            yield from _changed_calls(source, variables)
            for name, node in _nodes(schema):
                if (cel.escaped(name) or "") not in source and name not in source:
                    continue
                if node.raw.get("nullable") and (node is not schema or optional_old):
                    yield "a nullable field"
                if node.raw.get("format") == "datetime":
                    yield "a field of format datetime"


def _admission_changes(spec: Document, rules: list[Document], nullable_groups: set[str]) -> Iterator[str]:
    """Examine a policy's spec or a webhook. `nullable_groups` are the API groups whose objects can contain nulls."""
    operations = {operation for rule in rules for operation in rule.get("operations") or ()}
    groups = {group for rule in rules for group in rule.get("apiGroups") or ()}
    null_variables = ["params", "namespaceObject"]
    null_variables += [name for name, when in _NULL_DURING.items() if when & operations]
    has_null_variable = any(_MAY_BE_NULL.search(variable["expression"]) for variable in spec.get("variables") or ())
    for source in _expressions(spec):
        yield from _changed_calls(source, _POLICY_VARIABLES)
        for name in _TESTED_VARIABLE.findall(source):
            if name in null_variables:
                yield f"has() on {name}, which can be null"
        if has_null_variable and _TESTED_POLICY_VARIABLE.search(source):
            yield "has() on a variable, which can be null"
        if groups & nullable_groups and _PRESENCE_TEST.search(source):
            yield "has() or .? on a kind with nullable fields"
        if "managedFields" in source:
            yield "managedFields"


def _expressions(spec: Document) -> Iterator[str]:
    for field in ("matchConditions", "variables", "validations"):
        for entry in spec.get(field) or ():
            yield entry.get("expression", "")
    for mutation in spec.get("mutations") or ():
        patch = mutation.get("applyConfiguration") or mutation.get("jsonPatch") or {}
        yield patch.get("expression", "")
