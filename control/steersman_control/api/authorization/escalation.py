"""Privilege escalation prevention: users can grant only the permissions that they hold.

Roles and bindings grant permissions, so permission to write them is not enough. Once the document is known:

- The writer of a role must hold every permission in it, or be allowed to `escalate` the role. An aggregation rule can
  collect any permission, so it requires all of them.
- The writer of a binding must hold every permission of the role, or be allowed to `bind` the role.

Administrators and the control plane are exempt. A change of finalizers and owner references alone grants nothing: the
garbage collector makes such changes with fewer rights. `signers.py` checks certificate requests. Source: Kubernetes'
policybased storage of RBAC.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from steersman.document import Document
from steersman.errors import ApiError, forbidden, not_found
from steersman_control.api.authorization.access import Access
from steersman_control.api.authorization.authorizer import ClusterAuthorizer, is_superuser
from steersman_control.api.authorization.rules import EVERYTHING, Rule, compact, missing, quoted, rights_in
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource
from steersman_control.registry.kinds.rbac import GROUP

RIGHTS_LIMIT = 50_000  # the most permissions that are checked in one role; the default role `admin` has about 500


def refusal(
    authorizer: ClusterAuthorizer,
    caller: Caller,
    resource: Resource,
    document: Document,
    old: Mapping[str, Any] | None,
    *,
    is_post: bool = False,
) -> ApiError | None:
    """Return an error if a write would grant permissions that the caller does not hold, otherwise None.

    A POST has no name in its URL, so a rule for `escalate` that lists resource names does not cover it.
    """
    if resource.group != GROUP or is_superuser(caller):
        return None
    if old is not None and only_gc_fields_changed(document, old):
        return None
    reason: str | ApiError | None
    match resource.kind:
        case "Role" | "ClusterRole":
            url_name = "" if is_post else document["metadata"].get("name", "")
            reason = _role_refusal(authorizer, caller, resource, document, old, url_name)
        case "RoleBinding" | "ClusterRoleBinding":
            reason = _binding_refusal(authorizer, caller, resource, document)
        case _:
            return None
    if isinstance(reason, ApiError) or reason is None:
        return reason
    return forbidden(resource.plural, document["metadata"].get("name", ""), reason, group=GROUP)


def _role_refusal(
    authorizer: ClusterAuthorizer,
    caller: Caller,
    resource: Resource,
    document: Document,
    old: Mapping[str, Any] | None,
    url_name: str,
) -> str | None:
    metadata = document["metadata"]
    namespace = metadata.get("namespace", "") if resource.namespaced else ""
    escalate = Access("escalate", GROUP, resource.plural, namespace, url_name)
    if authorizer.refusal(caller, escalate) is None:
        return None
    reason = ungranted(authorizer, caller, namespace, _rules(document))
    if reason is None and (_aggregates(document) or _aggregates(old or {})):
        caller_rules = authorizer.rules_of(caller, "")
        if missing((*caller_rules.resources, *caller_rules.paths), EVERYTHING):
            return "must have cluster-admin privileges to use the aggregationRule"
    return reason


def _binding_refusal(
    authorizer: ClusterAuthorizer, caller: Caller, resource: Resource, document: Document
) -> str | ApiError | None:
    namespace = document["metadata"].get("namespace", "") if resource.namespaced else ""
    role = document.get("roleRef", {})
    kind, name = role.get("kind", ""), role.get("name", "")
    plural = "roles" if kind == "Role" else "clusterroles"
    if kind not in ("Role", "ClusterRole") or not name:
        return None  # validation reports this
    if authorizer.refusal(caller, Access("bind", GROUP, plural, namespace, name)) is None:
        return None
    granted = authorizer.roles.rules_of_role(kind, name, namespace)
    if granted is None:
        return not_found(plural, name, group=GROUP)
    return ungranted(authorizer, caller, namespace, granted)


def ungranted(authorizer: ClusterAuthorizer, caller: Caller, namespace: str, granted: Sequence[Rule]) -> str | None:
    """Describe, in Kubernetes' words, the granted permissions that the caller lacks. Return None if there are none."""
    if (count := sum(map(rights_in, granted))) > RIGHTS_LIMIT:
        return (
            f"the role grants {count} combinations of API group, resource, name and verb, and at most {RIGHTS_LIMIT} "
            "are checked against the user's own permissions: split the role"
        )
    caller_rules = authorizer.rules_of(caller, namespace)
    lacking = missing((*caller_rules.resources, *caller_rules.paths), granted)
    if not lacking:
        return None
    listed = "\n".join(str(rule) for rule in compact(lacking))
    message = (
        f'user "{caller.user}" (groups={quoted(sorted(caller.groups))}) is attempting to grant RBAC permissions not '
        f"currently held:\n{listed}"
    )
    return f"{message}; resolution errors: [{caller_rules.problem}]" if caller_rules.problem else message


def _aggregates(role: Mapping[str, Any]) -> bool:
    return bool((role.get("aggregationRule") or {}).get("clusterRoleSelectors"))


def _rules(document: Document) -> tuple[Rule, ...]:
    return msgspec.convert(document.get("rules") or (), tuple[Rule, ...])


def only_gc_fields_changed(document: Mapping[str, Any], old: Mapping[str, Any]) -> bool:
    """Whether nothing changes, except perhaps finalizers and owner references."""
    if any(document.get(part) != old.get(part) for part in {*document, *old} - {"metadata"}):
        return False
    ignored = ("finalizers", "ownerReferences", "resourceVersion", "managedFields")
    new_rest, old_rest = (
        {key: value for key, value in version["metadata"].items() if key not in ignored} for version in (document, old)
    )
    return new_rest == old_rest
