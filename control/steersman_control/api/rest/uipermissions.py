"""What the dashboard's user may do, so that it offers nothing else. The API still authorizes every request."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import msgspec

from steersman.errors import bad_request
from steersman_control.api.authorization import Access, Authorizer, ClusterAuthorizer, Rule
from steersman_control.api.authorization.rules import ALL
from steersman_control.ca.identity import Caller

REVIEW_GROUPS: Final = frozenset(("authentication.k8s.io", "authorization.k8s.io"))  # everyone creates reviews


class _Question(msgspec.Struct, frozen=True, array_like=True):
    verb: str
    group: str
    resource: str  # or a path
    subresource: str
    namespace: str
    name: str


def describe(authorizer: Authorizer, caller: Caller) -> dict[str, Any]:
    """Return who a caller is, and where they work.

    `namespaces` are those in which they may list something. It is empty if they may list the pods of all namespaces.
    `writesIn` are those in which they may write something, with "" for all.
    """
    rules = authorizer.roles.rules_by_namespace(caller) if isinstance(authorizer, ClusterAuthorizer) else {}
    sees_all = authorizer.refusal(caller, Access("list", "", "pods")) is None
    writes_all = authorizer.refusal(caller, Access("create", "", "pods")) is None
    return {
        "user": caller.user,
        "groups": sorted(caller.groups),
        "namespaces": [] if sees_all else [name for name in _namespaces_with(rules, {"list"}) if name],
        "writesIn": [""] if writes_all else _namespaces_with(rules, {"create", "patch"}),
    }


def decide(authorizer: Authorizer, caller: Caller, questions: str) -> list[bool]:
    """Answer a JSON list of `_Question`. Raises ApiError."""
    try:
        decoded = msgspec.json.decode(questions, type=list[_Question])
    except msgspec.DecodeError as error:
        raise bad_request(f"questions: {error}") from None
    return [authorizer.refusal(caller, _access(question)) is None for question in decoded]


def _access(question: _Question) -> Access:
    if question.resource.startswith("/"):
        return Access(question.verb, path=question.resource)
    return Access(
        question.verb, question.group, question.resource, question.namespace, question.name, question.subresource
    )


def _namespaces_with(rules: Mapping[str, Sequence[Rule]], verbs: Collection[str]) -> list[str]:
    def grants(rule: Rule) -> bool:
        return not {*verbs, ALL}.isdisjoint(rule.verbs) and not REVIEW_GROUPS.issuperset(rule.api_groups)

    return sorted(namespace for namespace, bound in rules.items() if any(map(grants, bound)))
