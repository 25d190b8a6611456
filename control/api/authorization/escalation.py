"""Privilege escalation prevention: users can grant only the permissions that they hold.

Some writes hand out rights, so the right to write is not enough. They are checked here, once the document is known:

    a role            its writer holds every right in it, or may `escalate` that role; an aggregation rule, which gathers rights
                      that nobody can foresee, needs all of them
    a binding         its writer holds every right of the role it gives, or may `bind` that role

Administrators and the control plane are exempt. A change of finalizers and owner references alone grants nothing:
the garbage collector makes such changes with fewer rights. Certificate requests have `signers`. Source: Kubernetes'
policybased storage of RBAC.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from control.api.authorization.access import Access
from control.api.authorization.authorizer import ClusterAuthorizer, is_superuser
from control.api.authorization.rules import EVERYTHING, Rule, compact, missing, quoted, rights_in
from control.identity import Caller
from control.registry import Document, Resource
from control.registry.kinds.rbac import GROUP
from steersman.errors import ApiError, forbidden, not_found

RIGHTS_LIMIT = 50_000  # single rights of one role that are checked; the default role `admin` has about 500


def refusal(
    authorizer: ClusterAuthorizer,
    caller: Caller,
    resource: Resource,
    document: Document,
    old: Mapping[str, Any] | None,
) -> ApiError | None:
    """Why a caller may not write this; None: it grants nothing that they do not hold."""
    if resource.group != GROUP or is_superuser(caller):
        return None
    if old is not None and _only_held_differently(document, old):
        return None
    why: str | ApiError | None
    match resource.kind:
        case "Role" | "ClusterRole":
            why = _role_refusal(authorizer, caller, resource, document, old)
        case "RoleBinding" | "ClusterRoleBinding":
            why = _binding_refusal(authorizer, caller, resource, document)
        case _:
            return None
    if isinstance(why, ApiError) or why is None:
        return why
    return forbidden(resource.plural, document["metadata"].get("name", ""), why, group=GROUP)


def _role_refusal(
    authorizer: ClusterAuthorizer,
    caller: Caller,
    resource: Resource,
    document: Document,
    old: Mapping[str, Any] | None,
) -> str | None:
    metadata = document["metadata"]
    namespace = metadata.get("namespace", "") if resource.namespaced else ""
    escalate = Access("escalate", GROUP, resource.plural, namespace, metadata.get("name", ""))
    if authorizer.refusal(caller, escalate) is None:
        return None
    why = ungranted(authorizer, caller, namespace, _rules(document))
    if why is None and (document.get("aggregationRule") or (old or {}).get("aggregationRule")):
        held = authorizer.rules_of(caller, "")
        if missing((*held.resources, *held.paths), EVERYTHING):
            return "must have cluster-admin privileges to use the aggregationRule"
    return why


def _binding_refusal(
    authorizer: ClusterAuthorizer, caller: Caller, resource: Resource, document: Document
) -> str | ApiError | None:
    namespace = document["metadata"].get("namespace", "") if resource.namespaced else ""
    role = document.get("roleRef", {})
    kind, name = role.get("kind", ""), role.get("name", "")
    plural = "roles" if kind == "Role" else "clusterroles"
    if kind not in ("Role", "ClusterRole") or not name:
        return None  # validation says so
    if authorizer.refusal(caller, Access("bind", GROUP, plural, namespace, name)) is None:
        return None
    granted = authorizer.roles.rules_of_role(kind, name, namespace)
    if granted is None:
        return not_found(plural, name, group=GROUP)
    return ungranted(authorizer, caller, namespace, granted)


def ungranted(authorizer: ClusterAuthorizer, caller: Caller, namespace: str, wanted: Sequence[Rule]) -> str | None:
    """What a caller would grant in a namespace without holding it, in Kubernetes' words; None: nothing."""
    if (count := sum(map(rights_in, wanted))) > RIGHTS_LIMIT:
        return (
            f"the role grants {count} combinations of API group, resource, name and verb, and at most {RIGHTS_LIMIT} "
            "are checked against the user's own permissions: split the role"
        )
    held = authorizer.rules_of(caller, namespace)
    lacking = missing((*held.resources, *held.paths), wanted)
    if not lacking:
        return None
    listed = "\n".join(str(rule) for rule in compact(lacking))
    message = (
        f'user "{caller.user}" (groups={quoted(sorted(caller.groups))}) is attempting to grant RBAC permissions not '
        f"currently held:\n{listed}"
    )
    return f"{message}; resolution errors: [{held.problem}]" if held.problem else message


def _rules(document: Document) -> tuple[Rule, ...]:
    return msgspec.convert(document.get("rules") or (), tuple[Rule, ...])


def _only_held_differently(document: Mapping[str, Any], old: Mapping[str, Any]) -> bool:
    """Whether only finalizers and owner references change."""
    if any(document.get(part) != old.get(part) for part in {*document, *old} - {"metadata"}):
        return False
    ignored = ("finalizers", "ownerReferences", "resourceVersion", "managedFields")
    new_rest, old_rest = (
        {key: value for key, value in one["metadata"].items() if key not in ignored} for one in (document, old)
    )
    return new_rest == old_rest and any(
        document["metadata"].get(key) != old["metadata"].get(key) for key in ("finalizers", "ownerReferences")
    )
