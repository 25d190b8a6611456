"""Limits reads of the past to the current incarnation of a namespace.

Authorization knows a namespace by its name, and history outlives it. A namespace that is deleted and created again has
another UID and may belong to another team. So a role in a namespace reaches back only to the revision that created the
namespace. A role for the whole cluster applied to the earlier namespace too, and reaches all retained history.
"""

from __future__ import annotations

from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext, access_to
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource
from steersman_control.registry.kinds.core import NAMESPACES


def first_visible_revision(
    context: ApiContext, caller: Caller, verb: str, resource: Resource, namespace: str, name: str = ""
) -> int:
    """Return the oldest revision that an authorized read may show, or 0 if there is no limit."""
    scope = access_to(verb, resource, namespace, name).namespace
    current = context.store.peek(NAMESPACES.key("", scope)) if scope else None
    if current is None:
        return 0
    cluster_wide = Access(verb, resource.group, resource.plural, "", name)
    return 0 if context.authorizer.refusal(caller, cluster_wide) is None else current.create_revision
