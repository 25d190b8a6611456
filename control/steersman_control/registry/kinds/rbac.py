"""The group rbac.authorization.k8s.io/v1: Role, RoleBinding, ClusterRole, ClusterRoleBinding.

A role is a list of rules, and a binding grants one role to subjects. A binding's roleRef is immutable, because changing
it would hide what was granted. Names are path segments rather than DNS names, so `system:node` is valid.
`steersman_control.api.authorization.escalation` prevents users from granting permissions that they do not have.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.selectors import validate_selector
from steersman_control.registry.tables import created

GROUP: Final = "rbac.authorization.k8s.io"
USER, USERS_GROUP, SERVICE_ACCOUNT = "User", "Group", "ServiceAccount"
ROLE_KINDS: Final = ("Role", "ClusterRole")


# --- roles ----------------------------------------------------------------------------------------------------------


def validate_rules(rules: Any, path: str, errors: ErrorList, *, namespaced: bool) -> None:
    """Check the rules of a role."""
    for index, rule in enumerate(rules or ()):
        rule_path = at(path, index)
        if not rule.get("verbs"):
            errors.required(f"{rule_path}.verbs", "verbs must contain at least one value")
        if urls := rule.get("nonResourceURLs"):
            if namespaced:
                errors.invalid(
                    f"{rule_path}.nonResourceURLs", urls, "namespaced rules cannot apply to non-resource URLs"
                )
            if rule.get("apiGroups") or rule.get("resources") or rule.get("resourceNames"):
                detail = "rules cannot apply to both regular resources and non-resource URLs"
                errors.invalid(f"{rule_path}.nonResourceURLs", urls, detail)
            continue
        if not rule.get("apiGroups"):
            errors.required(f"{rule_path}.apiGroups", "resource rules must supply at least one api group")
        if not rule.get("resources"):
            errors.required(f"{rule_path}.resources", "resource rules must supply at least one resource")


def _validate_role(document: Document, errors: ErrorList) -> None:
    validate_rules(document.get("rules"), "rules", errors, namespaced=True)


def _validate_cluster_role(document: Document, errors: ErrorList) -> None:
    validate_rules(document.get("rules"), "rules", errors, namespaced=False)
    aggregation = document.get("aggregationRule")
    if aggregation is None:
        return
    path = "aggregationRule.clusterRoleSelectors"
    selectors = aggregation.get("clusterRoleSelectors") or ()
    if not selectors:
        errors.required(path, "at least one clusterRoleSelector required if aggregationRule is non-nil")
    for index, selector in enumerate(selectors):
        validate_selector(selector, at(path, index), errors)


# --- bindings -------------------------------------------------------------------------------------------------------


def _default_binding(document: Document) -> None:
    role = document.setdefault("roleRef", {})
    if not role.get("apiGroup"):
        role["apiGroup"] = GROUP
    for subject in document.get("subjects") or ():
        if not subject.get("apiGroup") and subject.get("kind") in (USER, USERS_GROUP):
            subject["apiGroup"] = GROUP


def _validate_binding(document: Document, errors: ErrorList, *, namespaced: bool) -> None:
    role = document.get("roleRef", {})
    errors.one_of("roleRef.apiGroup", role.get("apiGroup", ""), (GROUP,))
    errors.one_of("roleRef.kind", role.get("kind", ""), ROLE_KINDS if namespaced else ("ClusterRole",))
    name = role.get("name", "")
    errors.required_format("roleRef.name", name, formats.path_segment)
    for index, subject in enumerate(document.get("subjects") or ()):
        _validate_subject(subject, at("subjects", index), errors, namespaced=namespaced)


def _validate_subject(subject: Mapping[str, Any], path: str, errors: ErrorList, *, namespaced: bool) -> None:
    """Validate a subject. In a namespaced binding, a ServiceAccount's namespace defaults to the binding's."""
    name, group, kind = subject.get("name", ""), subject.get("apiGroup", ""), subject.get("kind", "")
    if not name:
        errors.required(f"{path}.name")
    match kind:
        case "ServiceAccount":
            if name:
                errors.format(f"{path}.name", name, formats.dns_subdomain(name))
            errors.one_of(f"{path}.apiGroup", group, ("",))
            if not namespaced and not subject.get("namespace"):
                errors.required(f"{path}.namespace")
        case "User" | "Group":
            errors.one_of(f"{path}.apiGroup", group, (GROUP,))
        case _:
            errors.unsupported(f"{path}.kind", kind, (SERVICE_ACCOUNT, USER, USERS_GROUP))


def _validate_binding_update(new: Document, old: Document, errors: ErrorList) -> None:
    if new.get("roleRef") != old.get("roleRef"):
        errors.invalid("roleRef", new.get("roleRef"), "cannot change roleRef")


# --- tables ---------------------------------------------------------------------------------------------------------


def _role_row(document: Document, _now: dt.datetime) -> list[Any]:
    metadata = document["metadata"]
    return [metadata["name"], metadata.get("creationTimestamp", "")]


def _binding_row(document: Document, now: dt.datetime) -> list[Any]:
    role = document.get("roleRef", {})
    subjects_by_kind: dict[str, list[str]] = {USER: [], USERS_GROUP: [], SERVICE_ACCOUNT: []}
    for subject in document.get("subjects") or ():
        name, kind = subject.get("name", ""), subject.get("kind", "")
        subjects_by_kind.setdefault(kind, []).append(
            f"{subject.get('namespace', '')}/{name}" if kind == SERVICE_ACCOUNT else name
        )
    return [
        document["metadata"]["name"],
        f"{role.get('kind', '')}/{role.get('name', '')}",
        created(document, now),
        ", ".join(subjects_by_kind[USER]),
        ", ".join(subjects_by_kind[USERS_GROUP]),
        ", ".join(subjects_by_kind[SERVICE_ACCOUNT]),
    ]


_ROLE_COLUMNS: Final = (NAME, Column("Created At", "date", "Creation time of the object"))
_BINDING_COLUMNS: Final = (
    NAME,
    Column("Role", description="The role that is granted"),
    AGE,
    Column("Users", description="Users who are granted the role", priority=1),
    Column("Groups", description="Groups that are granted the role", priority=1),
    Column("ServiceAccounts", description="Service accounts that are granted the role", priority=1),
)

ROLES = Resource(
    group=GROUP,
    version="v1",
    kind="Role",
    plural="roles",
    name_format=formats.path_segment,
    validate=_validate_role,
    columns=_ROLE_COLUMNS,
    row=_role_row,
    create_on_update=True,
)
CLUSTER_ROLES = Resource(
    group=GROUP,
    version="v1",
    kind="ClusterRole",
    plural="clusterroles",
    namespaced=False,
    name_format=formats.path_segment,
    validate=_validate_cluster_role,
    columns=_ROLE_COLUMNS,
    row=_role_row,
    create_on_update=True,
)
ROLE_BINDINGS = Resource(
    group=GROUP,
    version="v1",
    kind="RoleBinding",
    plural="rolebindings",
    name_format=formats.path_segment,
    default=_default_binding,
    validate=partial(_validate_binding, namespaced=True),
    validate_update=_validate_binding_update,
    columns=_BINDING_COLUMNS,
    row=_binding_row,
    create_on_update=True,
)
CLUSTER_ROLE_BINDINGS = Resource(
    group=GROUP,
    version="v1",
    kind="ClusterRoleBinding",
    plural="clusterrolebindings",
    namespaced=False,
    name_format=formats.path_segment,
    default=_default_binding,
    validate=partial(_validate_binding, namespaced=False),
    validate_update=_validate_binding_update,
    columns=_BINDING_COLUMNS,
    row=_binding_row,
    create_on_update=True,
)

RESOURCES = (CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, ROLE_BINDINGS, ROLES)
