"""Webhook configurations of admissionregistration.k8s.io/v1; the group's policies are in `admissionpolicies`."""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.custom.definitions import validate_client_config
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.policies.compiled import validate_condition
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.selectors import validate_selector
from steersman_control.registry.tables import created

OPERATIONS: Final = ("*", "CREATE", "UPDATE", "DELETE", "CONNECT")
SIDE_EFFECTS: Final = ("None", "NoneOnDryRun")
REVIEW_VERSIONS: Final = frozenset(("v1", "v1beta1"))  # supported versions of AdmissionReview
TIMEOUT_MAX: Final = 30  # seconds
CONDITIONS_MAX: Final = 64
GROUP: Final = "admissionregistration.k8s.io"


def _default_webhooks(document: Document) -> None:
    for hook in document.get("webhooks") or ():
        hook.setdefault("failurePolicy", "Fail")
        hook.setdefault("matchPolicy", "Equivalent")
        hook.setdefault("namespaceSelector", {})
        hook.setdefault("objectSelector", {})
        hook.setdefault("timeoutSeconds", 10)
        if document.get("kind") == "MutatingWebhookConfiguration":
            hook.setdefault("reinvocationPolicy", "Never")
        service = (hook.get("clientConfig") or {}).get("service")
        if isinstance(service, dict):
            service.setdefault("port", 443)
        for rule in hook.get("rules") or ():
            rule.setdefault("scope", "*")


def _validate_webhooks(document: Document, errors: ErrorList) -> None:
    names: set[str] = set()
    for index, hook in enumerate(document.get("webhooks") or ()):
        path, name = at("webhooks", index), hook.get("name", "")
        problem = formats.dns_subdomain(name) if name else None
        if not name:
            errors.required(f"{path}.name")
        elif problem or name.count(".") < 2:
            errors.invalid(
                f"{path}.name", name, problem or "should be a domain with at least three segments separated by dots"
            )
        errors.unique(f"{path}.name", name, names)
        versions = hook.get("admissionReviewVersions") or []
        if not versions:
            errors.required(f"{path}.admissionReviewVersions", "must specify one of v1, v1beta1")
        elif REVIEW_VERSIONS.isdisjoint(versions):
            errors.invalid(f"{path}.admissionReviewVersions", versions, "must include at least one of v1, v1beta1")
        if "sideEffects" not in hook:
            errors.required(f"{path}.sideEffects", f"must specify one of {', '.join(SIDE_EFFECTS)}")
        else:
            errors.one_of(f"{path}.sideEffects", hook["sideEffects"], SIDE_EFFECTS)
        errors.one_of(f"{path}.failurePolicy", hook.get("failurePolicy"), ("Fail", "Ignore"))
        errors.one_of(f"{path}.matchPolicy", hook.get("matchPolicy"), ("Equivalent", "Exact"))
        if "reinvocationPolicy" in hook:
            errors.one_of(f"{path}.reinvocationPolicy", hook["reinvocationPolicy"], ("IfNeeded", "Never"))
        errors.between(f"{path}.timeoutSeconds", hook.get("timeoutSeconds"), 1, TIMEOUT_MAX)
        validate_client_config(hook.get("clientConfig"), f"{path}.clientConfig", errors)
        for field in ("namespaceSelector", "objectSelector"):
            validate_selector(hook.get(field) or {}, f"{path}.{field}", errors)
        for rule_index, rule in enumerate(hook.get("rules") or ()):
            validate_rule(rule, at(f"{path}.rules", rule_index), errors)
        validate_match_conditions(hook.get("matchConditions") or (), f"{path}.matchConditions", errors)


def validate_rule(rule: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    operations = rule.get("operations") or ()
    if not operations:
        errors.required(f"{path}.operations")
    for index, operation in enumerate(operations):
        errors.one_of(at(f"{path}.operations", index), operation, OPERATIONS)
    for field in ("apiGroups", "apiVersions", "resources"):
        values = rule.get(field) or ()
        if not values:
            errors.required(f"{path}.{field}")
        if "*" in values and len(values) > 1 and field != "resources":
            errors.invalid(f"{path}.{field}", list(values), f"if '*' is present, must not specify other {field}")
    errors.one_of(f"{path}.scope", rule.get("scope", "*"), ("*", "Cluster", "Namespaced"))


def validate_match_conditions(conditions: Any, path: str, errors: ErrorList, *, has_params: bool = False) -> None:
    errors.max_items(path, conditions, CONDITIONS_MAX)
    names: set[str] = set()
    for index, condition in enumerate(conditions):
        condition_path = at(path, index)
        name, expression = condition.get("name", ""), condition.get("expression", "")
        errors.required_format(f"{condition_path}.name", name, formats.qualified_name)
        errors.unique(f"{condition_path}.name", name, names)
        if not expression.strip():
            errors.required(f"{condition_path}.expression")
        else:
            validate_condition(expression, f"{condition_path}.expression", errors, has_params=has_params)


def _webhook_row(document: Document, now: dt.datetime) -> list[Any]:
    return [document["metadata"]["name"], len(document.get("webhooks") or ()), created(document, now)]


def _webhooks(kind: str) -> Resource:
    return Resource(
        group=GROUP,
        version="v1",
        kind=kind,
        plural=f"{kind.lower()}s",
        categories=("api-extensions",),
        namespaced=False,
        default=_default_webhooks,
        validate=_validate_webhooks,
        columns=(NAME, Column("Webhooks", "integer", "Number of webhooks"), AGE),
        row=_webhook_row,
        has_generation=True,
        unconditional_update=False,
    )


MUTATING_WEBHOOKS: Final = _webhooks("MutatingWebhookConfiguration")
VALIDATING_WEBHOOKS: Final = _webhooks("ValidatingWebhookConfiguration")

RESOURCES = (MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS)
