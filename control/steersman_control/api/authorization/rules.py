"""RBAC's rules: which access a rule allows, and whether rules cover other rules. All of it is pure.

A rule is about resources (`api_groups`, `resources`, perhaps `resource_names`) or about paths (`non_resource_urls`).
`*` stands for everything; `*/scale` for a subresource of every resource; a path may end with `*`. Rules only ever
allow.

Escalation checks ask whether one list of rules covers another. The requested rules are split into single permissions
(one group, resource, verb and name), and one rule of the holder must cover each. So `get` by one rule and `list` by
another cover `get, list`, but nothing made of several narrower rules covers a `*`.

Source: Kubernetes' RBAC reference and component-helpers/auth/rbac/validation.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import Final

import msgspec

from steersman_control.api.authorization.access import Access

ALL: Final = "*"


class Rule(msgspec.Struct, frozen=True, gc=False, rename="camel", omit_defaults=True):
    """One PolicyRule."""

    verbs: tuple[str, ...] = ()
    api_groups: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    resource_names: tuple[str, ...] = ()
    non_resource_urls: tuple[str, ...] = msgspec.field(default=(), name="nonResourceURLs")

    def __str__(self) -> str:
        parts = (
            ("APIGroups", self.api_groups),
            ("Resources", self.resources),
            ("NonResourceURLs", self.non_resource_urls),
            ("ResourceNames", self.resource_names),
            ("Verbs", self.verbs),
        )
        return "{" + ", ".join(f"{name}:{quoted(values)}" for name, values in parts if values) + "}"


EVERYTHING: Final = (
    Rule(verbs=(ALL,), api_groups=(ALL,), resources=(ALL,)),
    Rule(verbs=(ALL,), non_resource_urls=(ALL,)),
)


def quoted(values: Iterable[str]) -> str:
    """Format a list of names as Kubernetes' messages show it: `["get" "list"]`."""
    return "[" + " ".join(f'"{value}"' for value in values) + "]"


def allows(rule: Rule, access: Access) -> bool:
    """Whether a rule allows an access."""
    if access.verb not in rule.verbs and ALL not in rule.verbs:
        return False
    if access.path:
        return any(_url_covers(url, access.path) for url in rule.non_resource_urls)
    if access.group not in rule.api_groups and ALL not in rule.api_groups:
        return False
    if rule.resource_names and access.name not in rule.resource_names:
        return False
    resources = rule.resources
    return (
        ALL in resources
        or access.combined in resources
        or bool(access.subresource and f"*/{access.subresource}" in resources)
    )


def missing(owner_rules: Sequence[Rule], requested: Iterable[Rule]) -> list[Rule]:
    """Return the single permissions in `requested` that none of `owner_rules` covers."""
    return [
        permission
        for rule in requested
        for permission in _single_permissions(rule)
        if not any(_covers(owner_rule, permission) for owner_rule in owner_rules)
    ]


def rights_in(rule: Rule) -> int:
    """Count the single permissions that a rule grants."""
    targets = len(rule.api_groups) * len(rule.resources) * max(len(rule.resource_names), 1)
    return len(rule.verbs) * (targets + len(rule.non_resource_urls))


def compact(rules: Iterable[Rule]) -> list[Rule]:
    """Merge rules that differ only in their verbs, and sort the result."""
    verbs: dict[Rule, dict[str, None]] = {}
    for rule in rules:
        verbs.setdefault(msgspec.structs.replace(rule, verbs=()), {}).update(dict.fromkeys(rule.verbs))
    return sorted(
        (msgspec.structs.replace(rule, verbs=tuple(sorted(merged))) for rule, merged in verbs.items()), key=str
    )


def _single_permissions(rule: Rule) -> Iterator[Rule]:
    for url, verb in product(rule.non_resource_urls, rule.verbs):
        yield Rule(verbs=(verb,), non_resource_urls=(url,))
    names: list[tuple[str, ...]] = [(name,) for name in rule.resource_names] or [()]
    for group, resource, name, verb in product(rule.api_groups, rule.resources, names, rule.verbs):
        yield Rule(verbs=(verb,), api_groups=(group,), resources=(resource,), resource_names=name)


def _covers(rule: Rule, permission: Rule) -> bool:
    """Return whether a rule covers a single permission."""
    if ALL not in rule.verbs and permission.verbs[0] not in rule.verbs:
        return False
    if permission.non_resource_urls:
        return any(_url_covers(url, permission.non_resource_urls[0]) for url in rule.non_resource_urls)
    if ALL not in rule.api_groups and permission.api_groups[0] not in rule.api_groups:
        return False
    if rule.resource_names and (
        not permission.resource_names or permission.resource_names[0] not in rule.resource_names
    ):
        return False
    resource = permission.resources[0]
    _, slash, subresource = resource.partition("/")
    return ALL in rule.resources or resource in rule.resources or bool(slash and f"*/{subresource}" in rule.resources)


def _url_covers(pattern: str, url: str) -> bool:
    return pattern in (ALL, url) or (pattern.endswith(ALL) and url.startswith(pattern.rstrip(ALL)))
