"""Validating and mutating admission policies of admissionregistration.k8s.io/v1, with their bindings."""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import expressions, formats
from steersman_control.registry.custom import jsonpath
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.admissionregistration import GROUP, validate_match_conditions, validate_rule
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.statuses import validate_conditions
from steersman_control.registry.policies.compiled import PATCHES, compile_policy
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.selectors import validate_selector
from steersman_control.registry.tables import UNSET, created

ACTIONS: Final = ("Audit", "Deny", "Warn")
REASONS: Final = ("Forbidden", "Invalid", "RequestEntityTooLarge", "Unauthorized")
MUTATING_OPERATIONS: Final = ("*", "CONNECT", "CREATE", "UPDATE")
AUDIT_ANNOTATIONS_MAX: Final = 20
VALUE_EXPRESSION_LIMIT: Final = 5 << 10  # bytes


def _default_match(match: Document) -> None:
    match.setdefault("matchPolicy", "Equivalent")
    match.setdefault("namespaceSelector", {})
    match.setdefault("objectSelector", {})
    for field in ("resourceRules", "excludeResourceRules"):
        for rule in match.get(field) or ():
            rule.setdefault("scope", "*")


def _default_policy(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec.setdefault("failurePolicy", "Fail")
    if isinstance(spec.get("matchConstraints"), dict):
        _default_match(spec["matchConstraints"])


def _validate_match(match: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for field in ("resourceRules", "excludeResourceRules"):
        for index, rule in enumerate(match.get(field) or ()):
            rule_path = at(f"{path}.{field}", index)
            validate_rule(rule, rule_path, errors)
            with errors.stricter():
                _validate_resource_names(rule.get("resourceNames") or [], f"{rule_path}.resourceNames", errors)
    for field in ("namespaceSelector", "objectSelector"):
        validate_selector(match.get(field) or {}, f"{path}.{field}", errors)
    errors.one_of(f"{path}.matchPolicy", match.get("matchPolicy", "Equivalent"), ("Equivalent", "Exact"))


def _validate_resource_names(names: list[str], path: str, errors: ErrorList) -> None:
    seen: set[str] = set()
    for index, name in enumerate(names):
        errors.format(at(path, index), name, formats.path_segment(name))
        errors.unique(at(path, index), name, seen)


def _validate_mutating_operations(match: Mapping[str, Any] | None, path: str, errors: ErrorList) -> None:
    for rule in (match or {}).get("resourceRules") or ():
        if "DELETE" in (rule.get("operations") or ()):
            with errors.stricter():
                errors.unsupported(f"{path}.resourceRules.operations", "DELETE", MUTATING_OPERATIONS)


def _validate_param_kind(param_kind: Mapping[str, Any], errors: ErrorList) -> None:
    errors.required_fields("spec.paramKind", param_kind, ("apiVersion", "kind"))
    with errors.stricter():
        if api_version := param_kind.get("apiVersion"):
            group, _, version = api_version.rpartition("/")
            if group:
                errors.format("spec.paramKind.apiVersion", group, formats.dns_subdomain(group))
            errors.format("spec.paramKind.apiVersion", version, formats.dns_1035_label(version))
        if kind := param_kind.get("kind"):
            errors.format("spec.paramKind.kind", kind, formats.dns_1035_label(kind.lower()))


def _validate_common(spec: Mapping[str, Any], errors: ErrorList) -> None:
    """Validate the fields that validating and mutating policies share."""
    errors.one_of("spec.failurePolicy", spec.get("failurePolicy"), ("Fail", "Ignore"))
    match = spec.get("matchConstraints")
    if match is None:
        errors.required("spec.matchConstraints")
    else:
        if not match.get("resourceRules"):
            errors.required("spec.matchConstraints.resourceRules")
        _validate_match(match, "spec.matchConstraints", errors)
    kind = spec.get("paramKind")
    if kind is not None:
        _validate_param_kind(kind, errors)
    if not expressions.within_limit(spec, "spec", errors):
        return
    validate_match_conditions(
        spec.get("matchConditions") or (), "spec.matchConditions", errors, has_params=kind is not None
    )
    compile_policy(spec, errors)


def _validate_policy(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    if not spec.get("validations") and not spec.get("auditAnnotations"):
        for field in ("validations", "auditAnnotations"):
            errors.required(f"spec.{field}", "validations or auditAnnotations must contain at least one item")
    for index, validation in enumerate(spec.get("validations") or ()):
        path = at("spec.validations", index)
        if "reason" in validation:
            errors.one_of(f"{path}.reason", validation["reason"], REASONS)
        message = validation.get("message", "")
        with errors.stricter():
            if message and not message.strip():
                errors.invalid(f"{path}.message", message, "must be non-empty if specified")
            elif "\n" in message.strip():
                errors.invalid(f"{path}.message", message, "must not contain line breaks")
    _validate_annotations(document["metadata"].get("name", ""), spec.get("auditAnnotations") or [], errors)
    _validate_common(spec, errors)


def _validate_status(new: Document, _old: Document, errors: ErrorList) -> None:
    status = new["status"]
    with errors.stricter():
        for index, warning in enumerate(status.get("typeChecking", {}).get("expressionWarnings", ())):
            path = at("status.typeChecking.expressionWarnings", index)
            errors.required_fields(path, warning, ("warning",))
            errors.required_format(f"{path}.fieldRef", warning.get("fieldRef", "").strip(), _field_reference_problem)
        validate_conditions(status.get("conditions", ()), "status.conditions", errors)


def _field_reference_problem(reference: str) -> str | None:
    try:
        jsonpath.parse(f".{reference.removeprefix('.')}")
    except ValueError as error:
        return f"invalid JSONPath: {error}"
    return None


def _validate_annotations(policy_name: str, annotations: list[Document], errors: ErrorList) -> None:
    with errors.stricter():
        errors.max_items("spec.auditAnnotations", annotations, AUDIT_ANNOTATIONS_MAX)
    keys: set[str] = set()
    for index, annotation in enumerate(annotations):
        path, key = at("spec.auditAnnotations", index), annotation.get("key")
        if not key:
            errors.required(f"{path}.key")
            continue
        with errors.stricter():
            errors.format(f"{path}.key", key, formats.qualified_name(f"{policy_name}/{key}"))
            errors.unique(f"{path}.key", key, keys)
            if len(annotation.get("valueExpression", "").strip().encode()) > VALUE_EXPRESSION_LIMIT:
                errors.too_long(f"{path}.valueExpression", VALUE_EXPRESSION_LIMIT)


def _policy_warnings(document: Document, _old: Document | None) -> list[str]:
    """Warn about variables that Kubernetes declares for an expression, but does not set when the expression runs."""
    policy = compile_policy(document["spec"], ErrorList())
    warnings = []
    if any("namespaceObject" in program.names for program in policy.conditions):
        warnings.append(
            "spec.matchConditions: in Kubernetes, namespaceObject is null here: use a namespaceSelector or a validation"
        )
    if any("authorizer" in program.names for _, program in policy.annotations):
        warnings.append("spec.auditAnnotations: in Kubernetes, an expression that uses authorizer fails here")
    return warnings


def _default_mutating(document: Document) -> None:
    _default_policy(document)
    document["spec"].setdefault("reinvocationPolicy", "Never")


def _validate_mutating(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    if not spec.get("mutations"):
        errors.required("spec.mutations", "mutations must contain at least one item")
    for index, mutation in enumerate(spec.get("mutations") or ()):
        errors.one_of(f"{at('spec.mutations', index)}.patchType", mutation.get("patchType"), tuple(PATCHES))
        for patch_type, name in PATCHES.items():
            if patch_type != mutation.get("patchType") and mutation.get(name) is not None:
                errors.invalid(
                    f"{at('spec.mutations', index)}.{name}",
                    mutation[name],
                    f"may be specified only when patchType is {patch_type}",
                )
    errors.one_of("spec.reinvocationPolicy", spec["reinvocationPolicy"], ("IfNeeded", "Never"))
    _validate_mutating_operations(spec.get("matchConstraints"), "spec.matchConstraints", errors)
    _validate_common(spec, errors)


def _default_binding(document: Document) -> None:
    spec = document.setdefault("spec", {})
    if isinstance(spec.get("matchResources"), dict):
        _default_match(spec["matchResources"])


def _validate_binding(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    _validate_binding_spec(spec, errors)
    actions = spec.get("validationActions") or []
    if not actions:
        errors.required("spec.validationActions", "at least one validation action is required")
    for index, action in enumerate(actions):
        errors.one_of(at("spec.validationActions", index), action, ACTIONS)
        if action in actions[:index]:
            errors.duplicate(at("spec.validationActions", index), action)
    if "Deny" in actions and "Warn" in actions:
        errors.invalid(
            "spec.validationActions",
            actions,
            "must not contain both Deny and Warn (repeating the same validation failure information in the API response "
            "and headers serves no purpose)",
        )


def _validate_binding_spec(spec: Mapping[str, Any], errors: ErrorList) -> None:
    """Validate the fields that both kinds of binding share."""
    if not spec.get("policyName"):
        errors.required("spec.policyName")
    else:
        with errors.stricter():
            errors.format("spec.policyName", spec["policyName"], formats.dns_subdomain(spec["policyName"]))
    if isinstance(spec.get("matchResources"), dict):
        _validate_match(spec["matchResources"], "spec.matchResources", errors)
    reference = spec.get("paramRef")
    if reference is not None:
        _validate_param_ref(reference, errors)


def _validate_param_ref(reference: Mapping[str, Any], errors: ErrorList) -> None:
    name = reference.get("name", "")
    if name and "selector" in reference:
        errors.forbidden("spec.paramRef.name", "name and selector are mutually exclusive")
        errors.forbidden("spec.paramRef.selector", "name and selector are mutually exclusive")
    elif not name and "selector" not in reference:
        errors.required("spec.paramRef", "one of name or selector must be specified")
    with errors.stricter():
        errors.format("spec.paramRef.name", name, formats.path_segment(name))
        validate_selector(reference.get("selector") or {}, "spec.paramRef.selector", errors)
    action = reference.get("parameterNotFoundAction")
    errors.required_one_of("spec.paramRef.parameterNotFoundAction", action, ("Allow", "Deny"))


def _validate_mutating_binding(document: Document, errors: ErrorList) -> None:
    _validate_binding_spec(document["spec"], errors)
    _validate_mutating_operations(document["spec"].get("matchResources"), "spec.matchResources", errors)


def _param_kind(spec: Mapping[str, Any]) -> str:
    kind = spec.get("paramKind") or {}
    return f"{kind.get('apiVersion')}/{kind.get('kind')}" if kind else UNSET


def _policy_row(rules_field: str, document: Document, now: dt.datetime) -> list[Any]:
    """Return a policy's table row. `rules_field` is "validations" or "mutations"."""
    spec = document["spec"]
    return [document["metadata"]["name"], len(spec.get(rules_field) or ()), _param_kind(spec), created(document, now)]


def _binding_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, reference = document["spec"], document["spec"].get("paramRef") or {}
    param_ref = "/".join(filter(None, (reference.get("namespace"), reference.get("name")))) or UNSET
    return [document["metadata"]["name"], spec.get("policyName"), param_ref, created(document, now)]


POLICIES: Final = Resource(
    group=GROUP,
    version="v1",
    kind="ValidatingAdmissionPolicy",
    plural="validatingadmissionpolicies",
    categories=("api-extensions",),
    namespaced=False,
    subresources=("status",),
    default=_default_policy,
    validate=_validate_policy,
    validate_status=_validate_status,
    warn=_policy_warnings,
    columns=(
        NAME,
        Column("Validations", "integer", "Number of validations"),
        Column("ParamKind", description="Kind of the policy's parameter resource"),
        AGE,
    ),
    row=partial(_policy_row, "validations"),
    has_generation=True,
    unconditional_update=False,
    status_metadata=(),
)

BINDINGS: Final = Resource(
    group=GROUP,
    version="v1",
    kind="ValidatingAdmissionPolicyBinding",
    plural="validatingadmissionpolicybindings",
    categories=("api-extensions",),
    namespaced=False,
    default=_default_binding,
    validate=_validate_binding,
    columns=(
        NAME,
        Column("PolicyName", description="Name of the bound policy"),
        Column("ParamRef", description="Reference to the parameter resource"),
        AGE,
    ),
    row=_binding_row,
    has_generation=True,
    unconditional_update=False,
)

MUTATING_POLICIES: Final = Resource(
    group=GROUP,
    version="v1",
    kind="MutatingAdmissionPolicy",
    plural="mutatingadmissionpolicies",
    categories=("api-extensions",),
    namespaced=False,
    default=_default_mutating,
    validate=_validate_mutating,
    warn=_policy_warnings,
    columns=(
        NAME,
        Column("Mutations", "integer", "Number of mutations"),
        Column("ParamKind", description="Kind of the policy's parameter resource"),
        AGE,
    ),
    row=partial(_policy_row, "mutations"),
    has_generation=True,
    unconditional_update=False,
)

MUTATING_BINDINGS: Final = Resource(
    group=GROUP,
    version="v1",
    kind="MutatingAdmissionPolicyBinding",
    plural="mutatingadmissionpolicybindings",
    categories=("api-extensions",),
    namespaced=False,
    default=_default_binding,
    validate=_validate_mutating_binding,
    columns=BINDINGS.columns,
    row=_binding_row,
    has_generation=True,
    unconditional_update=False,
)

RESOURCES = (POLICIES, BINDINGS, MUTATING_POLICIES, MUTATING_BINDINGS)
