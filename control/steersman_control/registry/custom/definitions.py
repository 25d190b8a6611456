"""apiextensions.k8s.io/v1: CustomResourceDefinition as a kind.

A definition is fully validated when it is written (names, versions, structural schemas, defaults, CEL rules, columns),
so building the served kinds (`kinds.py`) of an accepted definition cannot fail. `naming.py` resolves name conflicts
within a group.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control import cel
from steersman_control.registry import expressions, formats
from steersman_control.registry.codec import copy
from steersman_control.registry.custom import columns, jsonpath
from steersman_control.registry.custom.costs import check_costs
from steersman_control.registry.custom.defaults import validate_defaults
from steersman_control.registry.custom.rules import compile_rules
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.custom.structural import structural_problems
from steersman_control.registry.custom.warnings import definition_warnings
from steersman_control.registry.documents import condition
from steersman_control.registry.fielderrors import ErrorList, at, keyed
from steersman_control.registry.resources import Column, Resource

CLEANUP: Final = "customresourcecleanup.apiextensions.k8s.io"
PATTERN_LIMIT: Final = 2_000_000  # RE2 instructions of all patterns: about a second to compile
SELECTABLE_MAX: Final = 8
CONVERSION_REVIEWS: Final = ("v1", "v1beta1")  # supported versions of ConversionReview
APPROVED: Final = "api-approved.kubernetes.io"
APPROVAL_PROCESS: Final = "https://github.com/kubernetes/enhancements/pull/1111"
DEPRECATION_WARNING_MAX: Final = 256  # bytes


def is_established(document: Mapping[str, Any]) -> bool:
    """Whether a definition's kinds are served."""
    return condition(document, "Established").get("status") == "True"


def set_condition(
    document: Document, condition_type: str, status: str, reason: str, message: str, timestamp: str
) -> None:
    """Set a condition in place. lastTransitionTime changes only if the status does."""
    conditions = document.setdefault("status", {}).setdefault("conditions", [])
    new = {
        "type": condition_type,
        "status": status,
        "lastTransitionTime": timestamp,
        "reason": reason,
        "message": message,
    }
    for index, existing in enumerate(conditions):
        if existing.get("type") == condition_type:
            if existing.get("status") == status:
                new["lastTransitionTime"] = existing.get("lastTransitionTime", timestamp)
            conditions[index] = new
            return
    conditions.append(new)


def _default(document: Document) -> None:
    spec = document.setdefault("spec", {})
    names = spec.setdefault("names", {})
    if names.get("kind"):
        if not names.get("singular"):
            names["singular"] = names["kind"].lower()
        if not names.get("listKind"):
            names["listKind"] = f"{names['kind']}List"
    if spec.get("preserveUnknownFields") is False:
        del spec["preserveUnknownFields"]
    for version in spec.get("versions") or ():
        version.setdefault("served", False)
        version.setdefault("storage", False)
        if version.get("additionalPrinterColumns") == []:
            del version["additionalPrinterColumns"]
    conversion = spec.setdefault("conversion", {})
    if not conversion.get("strategy"):
        conversion["strategy"] = "None"
    service = (((conversion.get("webhook") or {}).get("clientConfig")) or {}).get("service")
    if isinstance(service, dict):
        service.setdefault("port", 443)


def _storage_version(document: Mapping[str, Any]) -> str:
    versions = document["spec"].get("versions") or ()
    return next((str(version.get("name")) for version in versions if version.get("storage")), "")


def _initial_status(document: Document) -> Document:
    return {
        "conditions": [],
        "acceptedNames": {"plural": "", "kind": ""},
        "storedVersions": [name for name in (_storage_version(document),) if name],
    }


def _prepare_for_update(new: Document, old: Document) -> None:
    """Keep the stored status, and add the storage version to status.storedVersions."""
    status = new["status"] = copy(old.get("status") or _initial_status(old))
    stored, storage = status.setdefault("storedVersions", []), _storage_version(new)
    if storage and storage not in stored:
        stored.append(storage)


def _before_delete(document: Document, timestamp: str) -> None:
    """Add the cleanup finalizer and the Terminating condition to a CRD that is being deleted."""
    meta = document["metadata"]
    if "deletionTimestamp" in meta:
        return
    if CLEANUP not in meta.get("finalizers", ()):
        meta.setdefault("finalizers", []).append(CLEANUP)
    set_condition(
        document,
        "Terminating",
        "True",
        "InstanceDeletionPending",
        "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon",
        timestamp,
    )


# --- validation ---


def _validate(document: Document, errors: ErrorList) -> None:
    spec, meta = document["spec"], document["metadata"]
    names, group = spec.get("names") or {}, spec.get("group", "")
    if not group:
        errors.required("spec.group")
    else:
        errors.format("spec.group", group, formats.dns_subdomain(group))
        if "." not in group:
            errors.invalid("spec.group", group, "should be a domain with at least one dot")
    _validate_names(names, errors)
    if meta.get("name") != f"{names.get('plural', '')}.{group}":
        errors.invalid("metadata.name", meta.get("name", ""), 'must be spec.names.plural+"."+spec.group')
    scope = spec.get("scope")
    errors.required_one_of("spec.scope", scope, ("Cluster", "Namespaced"))
    if spec.get("preserveUnknownFields"):
        errors.invalid(
            "spec.preserveUnknownFields",
            True,
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead",
        )
    if f".{group}".endswith((".k8s.io", ".kubernetes.io")):
        _validate_approval((meta.get("annotations") or {}).get(APPROVED), errors)
    _validate_versions(spec.get("versions") or [], errors)
    _validate_conversion(spec["conversion"], errors)
    if errors.binding_count == 0:
        _validate_stored_versions(document, errors)


def _validate_approval(approval: str | None, errors: ErrorList) -> None:
    """Validate the annotation that a definition in one of Kubernetes' own groups needs."""
    path = keyed("metadata.annotations", APPROVED)
    requirement = f'protected groups must have approval annotation "{APPROVED}"'
    if approval is None:
        errors.required(path, f"{requirement}, see {APPROVAL_PROCESS}")
    elif not re.match(r"unapproved|[A-Za-z][-+.A-Za-z0-9]*://[^/\s]", approval):
        with errors.stricter():
            detail = f'{requirement} with either a URL or a reason starting with "unapproved", see {APPROVAL_PROCESS}'
            errors.invalid(path, approval, detail)


def _validate_names(names: Mapping[str, Any], errors: ErrorList) -> None:
    for field in ("plural", "singular", "kind", "listKind"):
        value = names.get(field) or ""
        path = f"spec.names.{field}"
        if not value:
            errors.required(path)
            continue
        problem = formats.dns_1035_label(value.lower() if field in ("kind", "listKind") else value)
        if problem is not None and field in ("kind", "listKind"):
            problem = f"may have mixed case, but should otherwise match: {problem}"
        errors.format(path, value, problem)
    for field in ("shortNames", "categories"):
        for index, name in enumerate(names.get(field) or ()):
            errors.format(at(f"spec.names.{field}", index), name, formats.dns_1035_label(name))
    if names.get("kind") and names.get("kind") == names.get("listKind"):
        errors.invalid("spec.names.listKind", names["listKind"], "kind and listKind may not be the same")


def _validate_versions(versions: list[Document], errors: ErrorList) -> None:
    if not versions:
        errors.required("spec.versions", "must have at least one version")
        return
    names = [version.get("name", "") for version in versions]
    if len(set(names)) < len(names):
        errors.invalid("spec.versions", names, "must contain unique version names")
    storage_versions = [version.get("name") for version in versions if version.get("storage")]
    if len(storage_versions) != 1:
        errors.invalid("spec.versions", names, "must have exactly one version marked as storage version")
    if not expressions.within_limit(versions, "spec.versions", errors):
        return
    if _has_costly_patterns(versions):
        problem = (
            f"the patterns compile to more than {PATTERN_LIMIT} instructions together: "
            r"use maxLength instead of a counted repetition such as \pL{200}"
        )
        errors.forbidden("spec.versions", problem)
        return
    for index, version in enumerate(versions):
        path = at("spec.versions", index)
        name = version.get("name", "")
        errors.format(f"{path}.name", name, formats.dns_1035_label(name))
        if version.get("deprecationWarning") is not None:
            _validate_deprecation_warning(version, f"{path}.deprecationWarning", errors)
        raw = (version.get("schema") or {}).get("openAPIV3Schema")
        has_status = "status" in (version.get("subresources") or {})
        _validate_schema(raw, f"{path}.schema.openAPIV3Schema", errors, has_status=has_status)
        columns.validate(version.get("additionalPrinterColumns") or (), f"{path}.additionalPrinterColumns", errors)
        scale = (version.get("subresources") or {}).get("scale")
        if scale is not None:
            _validate_scale(scale, f"{path}.subresources.scale", errors)
        _validate_selectable_fields(version.get("selectableFields") or (), raw, f"{path}.selectableFields", errors)


def _validate_deprecation_warning(version: Document, path: str, errors: ErrorList) -> None:
    warning = version["deprecationWarning"]
    if not version.get("deprecated"):
        errors.invalid(path, warning, "can only be set for deprecated versions")
    if not warning:
        errors.invalid(path, "", "must not be empty if specified")
    with errors.stricter():
        if len(warning.encode()) > DEPRECATION_WARNING_MAX:
            errors.invalid(path, warning, f"must be <= {DEPRECATION_WARNING_MAX} characters long")
        if not warning.isprintable():
            errors.invalid(path, warning, "must only contain printable UTF-8 characters")


def _has_costly_patterns(versions: Any) -> bool:
    """Whether the schemas' distinct patterns together exceed PATTERN_LIMIT. Compiling stops at the limit."""
    seen: set[str] = set()
    size, waiting = 0, [version.get("schema") for version in versions]
    while waiting and size <= PATTERN_LIMIT:
        node = waiting.pop()
        if isinstance(node, list):
            waiting += node
        elif isinstance(node, dict):
            waiting += node.values()
            if isinstance(pattern := node.get("pattern"), str) and pattern not in seen:
                seen.add(pattern)
                size += cel.pattern_size(pattern)
    return size > PATTERN_LIMIT


def _validate_schema(raw: Any, path: str, errors: ErrorList, *, has_status: bool) -> None:
    error_count = errors.binding_count
    structural_problems(raw, path, errors, has_status=has_status)
    if errors.binding_count > error_count:
        return
    tree = StructuralSchema.of(raw)
    rules = compile_rules(tree, path, errors, estimate_cost=True)
    check_costs(rules, path, errors)
    validate_defaults(tree, rules, path, errors)


def _validate_scale(scale: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for field, roots in (
        ("specReplicasPath", (".spec",)),
        ("statusReplicasPath", (".status",)),
        ("labelSelectorPath", (".status", ".spec")),
    ):
        value = scale.get(field)
        if not value:
            if field != "labelSelectorPath":
                errors.required(f"{path}.{field}")
        elif jsonpath.simple_path(value) is None or not value.startswith(tuple(f"{root}." for root in roots)):
            errors.invalid(f"{path}.{field}", value, f"should be a json path under {' or '.join(roots)}")


def _validate_selectable_fields(fields: Any, raw: Any, path: str, errors: ErrorList) -> None:
    errors.max_items(path, fields, SELECTABLE_MAX)
    seen: set[str] = set()
    for index, field in enumerate(fields):
        field_path, text = f"{at(path, index)}.jsonPath", field.get("jsonPath") or ""
        if not text:
            errors.required(field_path)
            continue
        parts = jsonpath.simple_path(text)
        node = raw
        for part in parts or ():
            node = (
                (node.get("properties") or {}).get(part, node.get("additionalProperties"))
                if isinstance(node, dict)
                else None
            )
        if parts is None or not isinstance(node, dict):
            errors.invalid(field_path, text, "is an invalid path: does not refer to a valid field")
        elif parts[0] == "metadata":
            errors.invalid(field_path, text, "must not point to fields in metadata")
        elif node.get("type") not in ("string", "boolean", "integer"):
            errors.invalid(field_path, text, "must point to a field of type string, boolean or integer")
        errors.unique(field_path, text, seen)


def _validate_conversion(conversion: Mapping[str, Any], errors: ErrorList) -> None:
    strategy, webhook = conversion.get("strategy"), conversion.get("webhook")
    errors.one_of("spec.conversion.strategy", strategy, ("None", "Webhook"))
    if strategy != "Webhook":
        if webhook is not None:
            errors.forbidden("spec.conversion.webhook", "should not be set when strategy is not set to Webhook")
        return
    if webhook is None:
        errors.required("spec.conversion.webhook", "required when strategy is set to Webhook")
        return
    validate_client_config(webhook.get("clientConfig"), "spec.conversion.webhook.clientConfig", errors)
    versions = webhook.get("conversionReviewVersions") or []
    path = "spec.conversion.webhook.conversionReviewVersions"
    if not versions:
        errors.required(path)
    elif not set(versions) & set(CONVERSION_REVIEWS):
        errors.invalid(path, versions, f"must include at least one of {', '.join(CONVERSION_REVIEWS)}")
    with errors.stricter():
        seen: set[str] = set()
        for index, version in enumerate(versions):
            errors.unique(at(path, index), version, seen)
            errors.format(at(path, index), version, formats.dns_1035_label(version))


def validate_client_config(config: Any, path: str, errors: ErrorList) -> None:
    """Validate a webhook's clientConfig: either an HTTPS URL or a Service."""
    if not isinstance(config, dict):
        errors.required(path)
        return
    url, service = config.get("url"), config.get("service")
    if (url is None) == (service is None):
        errors.required(path, "exactly one of url or service is required")
    if url is not None:
        if not url.startswith("https://"):
            errors.invalid(
                f"{path}.url", url, "'https' is the only allowed URL scheme; desired format: https://host[:port]/path"
            )
        elif not url[len("https://") :].partition("/")[0]:
            errors.invalid(f"{path}.url", url, "host must be specified; desired format: https://host[:port]/path")
        elif "?" in url or "#" in url or "@" in url:
            errors.invalid(f"{path}.url", url, "fragments, queries and user info are not permitted in the URL")
    if isinstance(service, dict):
        errors.required_fields(f"{path}.service", service, ("name", "namespace"))
        port = service.get("port", 443)
        errors.format(f"{path}.service.port", port, formats.port_number(port))
        url_path = service.get("path")
        if url_path and not url_path.startswith("/"):
            errors.invalid(f"{path}.service.path", url_path, "must start with a '/'")


def _validate_stored_versions(document: Mapping[str, Any], errors: ErrorList) -> None:
    versions = {version.get("name") for version in document["spec"]["versions"]}
    for index, name in enumerate((document.get("status") or {}).get("storedVersions") or ()):
        if name not in versions:
            errors.invalid(at("status.storedVersions", index), name, "must appear in spec.versions")


def _validate_update(new: Document, old: Document, errors: ErrorList) -> None:
    errors.immutable("spec.group", new["spec"].get("group"), old["spec"].get("group"))
    errors.immutable("spec.names.plural", new["spec"]["names"].get("plural"), old["spec"]["names"].get("plural"))
    if is_established(old):
        errors.immutable("spec.scope", new["spec"].get("scope"), old["spec"].get("scope"))
        errors.immutable("spec.names.kind", new["spec"]["names"].get("kind"), old["spec"]["names"].get("kind"))


def _validate_status(new: Document, _old: Document, errors: ErrorList) -> None:
    stored = (new.get("status") or {}).get("storedVersions") or []
    if _storage_version(new) not in stored:
        errors.invalid("status.storedVersions", stored, f"must have the storage version {_storage_version(new)}")
    _validate_stored_versions(new, errors)


def _row(document: Document, _now: dt.datetime) -> list[Any]:
    return [document["metadata"]["name"], document["metadata"].get("creationTimestamp")]


DEFINITIONS = Resource(
    group="apiextensions.k8s.io",
    version="v1",
    kind="CustomResourceDefinition",
    plural="customresourcedefinitions",
    short_names=("crd", "crds"),
    categories=("api-extensions",),
    namespaced=False,
    subresources=("status",),
    default=_default,
    validate=_validate,
    validate_update=_validate_update,
    validate_status=_validate_status,
    warn=definition_warnings,
    prepare_for_update=_prepare_for_update,
    initial_status=_initial_status,
    before_delete=_before_delete,
    columns=(
        Column("Name", "string", "Name must be unique within a namespace.", format="name"),
        Column("Created At", "date", "Creation time of the object"),
    ),
    row=_row,
    has_generation=True,
    unconditional_update=False,
)

RESOURCES = (DEFINITIONS,)
