"""Evaluates an audit.k8s.io/v1 Policy as Kubernetes does, to decide which requests are logged.

The first matching rule sets a request's level, and a request that matches no rule is not logged. An empty list in a
rule matches everything. A rule names either resources or paths, and matches both if it names neither. Levels, from
least to most: None, Metadata, Request, RequestResponse.

One thing is stricter than in Kubernetes: a resource that holds secrets (Secrets, TokenReviews, token requests) is
logged above Metadata only by a rule that names the resource, so that nobody fills a log with passwords through a
catch-all rule.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from steersman import goyaml
from steersman_control.ca.identity import Caller

NONE, METADATA, REQUEST, REQUEST_RESPONSE = "None", "Metadata", "Request", "RequestResponse"
LEVELS: Final = (NONE, METADATA, REQUEST, REQUEST_RESPONSE)
RECEIVED, STARTED, COMPLETE, PANIC = "RequestReceived", "ResponseStarted", "ResponseComplete", "Panic"
STAGES: Final = (RECEIVED, STARTED, COMPLETE, PANIC)
API_VERSIONS: Final = ("audit.k8s.io/v1",)
SENSITIVE: Final = frozenset(
    (("", "secrets"), ("", "serviceaccounts/token"), ("authentication.k8s.io", "tokenreviews"))
)


@dataclass(frozen=True, slots=True)
class Attributes:
    """The attributes of a request that the policy matches on and that the log records.

    `caller` is the user that the request acts as. `path` is the URI that was asked for; `resource` is empty for a
    non-resource request.
    """

    caller: Caller
    verb: str
    path: str
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    user_agent: str = ""
    sources: tuple[str, ...] = ()

    @property
    def user(self) -> Caller:
        """The user who actually made the request, before impersonation."""
        return self.caller.behind or self.caller

    @property
    def is_sensitive(self) -> bool:
        """Whether the request's documents hold secrets."""
        return (self.group, self.combined) in SENSITIVE

    @property
    def combined(self) -> str:
        return f"{self.resource}/{self.subresource}" if self.subresource else self.resource


class GroupResources(NamedTuple):
    """Resources of one API group. An empty `resources` matches all of them."""

    group: str
    resources: frozenset[str]
    names: frozenset[str]


@dataclass(frozen=True, slots=True)
class Rule:
    """One rule of a policy."""

    level: str
    users: frozenset[str] = frozenset()
    groups: frozenset[str] = frozenset()
    verbs: frozenset[str] = frozenset()
    resources: tuple[GroupResources, ...] = ()
    namespaces: frozenset[str] = frozenset()
    paths: tuple[str, ...] = ()
    omit_stages: frozenset[str] = frozenset()
    omit_managed_fields: bool = False

    def matches(self, attributes: Attributes) -> bool:
        """Return whether the rule applies to a request."""
        caller = attributes.user
        if self.users and caller.user not in self.users:
            return False
        if self.groups and self.groups.isdisjoint(caller.groups):
            return False
        if self.verbs and attributes.verb not in self.verbs:
            return False
        if self.namespaces or self.resources:
            return bool(attributes.resource) and self._matches_resource(attributes)
        if self.paths:
            return not attributes.resource and any(_matches_path(path, attributes.path) for path in self.paths)
        return True

    def _matches_resource(self, attributes: Attributes) -> bool:
        if self.namespaces and attributes.namespace not in self.namespaces:
            return False
        return not self.resources or any(_matches_group_resources(selector, attributes) for selector in self.resources)

    def names(self, attributes: Attributes) -> bool:
        """Return whether the rule names the request's resource explicitly, not through a wildcard."""
        return any(
            selector.group == attributes.group and attributes.combined in selector.resources
            for selector in self.resources
        )


def _matches_group_resources(selector: GroupResources, attributes: Attributes) -> bool:
    if selector.group != attributes.group:
        return False
    if not selector.resources:
        return True
    if selector.names and attributes.name not in selector.names:
        return False
    patterns = {
        attributes.combined,
        "*",
        f"{attributes.resource}/*",
    }  # unlike in a role, the last covers the resource too
    if attributes.subresource:
        patterns.add(f"*/{attributes.subresource}")
    return not selector.resources.isdisjoint(patterns)


def _matches_path(pattern: str, uri: str) -> bool:
    path = uri.partition("?")[0]
    return pattern in ("*", path) or (pattern.endswith("*") and path.startswith(pattern[:-1]))


class Verdict(NamedTuple):
    """The level at which a request is logged, and the parts to omit."""

    level: str = NONE
    omit_stages: frozenset[str] = frozenset()
    omit_managed_fields: bool = False


NOT_LOGGED: Final = Verdict()


@dataclass(frozen=True, slots=True)
class AuditPolicy:
    """The rules, in their order."""

    rules: tuple[Rule, ...] = ()
    omit_stages: frozenset[str] = frozenset()
    omit_managed_fields: bool = False

    def verdict(self, attributes: Attributes) -> Verdict:
        """Return how much of a request is logged."""
        for rule in self.rules:
            if not rule.matches(attributes):
                continue
            level = rule.level
            if attributes.is_sensitive and level != NONE and not rule.names(attributes):
                level = METADATA
            return Verdict(
                level,
                self.omit_stages | rule.omit_stages,
                rule.omit_managed_fields or self.omit_managed_fields,
            )
        return NOT_LOGGED


# Used when logging is enabled without a policy.
EVERYTHING_BRIEFLY: Final = AuditPolicy((Rule(METADATA),), frozenset((RECEIVED,)))


def read_policy(text: str) -> AuditPolicy:
    """Parse a policy from YAML.

    Raises:
        ValueError: it is not a valid policy; the message says where and what.
    """
    try:
        document = goyaml.load(text)
    except ValueError as error:
        raise ValueError(f"invalid YAML: {error}") from None
    if not isinstance(document, dict) or document.get("kind") != "Policy":
        raise ValueError("kind must be Policy")
    if document.get("apiVersion") not in API_VERSIONS:
        raise ValueError(f"unsupported apiVersion {document.get('apiVersion')!r}: use {API_VERSIONS[0]}")
    rules = document.get("rules")
    if not isinstance(rules, list) or not rules:
        raise ValueError("rules: at least one rule is required")
    return AuditPolicy(
        tuple(_parse_rule(rule, f"rules[{index}]") for index, rule in enumerate(rules)),
        _parse_stages(document, "omitStages"),
        bool(document.get("omitManagedFields")),
    )


_FIELDS: Final = frozenset(
    (
        "level",
        "users",
        "userGroups",
        "verbs",
        "resources",
        "namespaces",
        "nonResourceURLs",
        "omitStages",
        "omitManagedFields",
    )
)


def _parse_rule(rule: Any, path: str) -> Rule:
    if not isinstance(rule, dict):
        raise ValueError(f"{path}: must be a mapping")
    if unknown := sorted(set(map(str, rule)) - _FIELDS):
        raise ValueError(f"{path}: unknown {', '.join(unknown)}")
    level = rule.get("level")
    if level not in LEVELS:
        raise ValueError(f"{path}.level: {level!r} is not one of {', '.join(LEVELS)}")
    paths = tuple(_string_list(rule, "nonResourceURLs", path))
    if paths and (rule.get("resources") or rule.get("namespaces")):
        raise ValueError(f"{path}: rules cannot apply to both regular resources and non-resource URLs")
    for url in paths:
        if url != "*" and (not url.startswith("/") or "*" in url[:-1]):
            raise ValueError(f"{path}.nonResourceURLs: {url!r} must begin with / and may contain * only at the end")
    return Rule(
        level,
        frozenset(_string_list(rule, "users", path)),
        frozenset(_string_list(rule, "userGroups", path)),
        frozenset(_string_list(rule, "verbs", path)),
        tuple(
            _parse_resources(entry, f"{path}.resources[{index}]")
            for index, entry in enumerate(rule.get("resources") or ())
        ),
        frozenset(_string_list(rule, "namespaces", path)),
        paths,
        _parse_stages(rule, f"{path}.omitStages"),
        bool(rule.get("omitManagedFields")),
    )


def _parse_resources(mapping: Any, path: str) -> GroupResources:
    if not isinstance(mapping, dict):
        raise ValueError(f"{path}: must be a mapping with group, resources and resourceNames")
    resources, names = _string_list(mapping, "resources", path), _string_list(mapping, "resourceNames", path)
    if names and not resources:
        raise ValueError(f"{path}.resourceNames: using resourceNames requires at least one resource")
    return GroupResources(str(mapping.get("group") or ""), frozenset(resources), frozenset(names))


def _string_list(mapping: Mapping[str, Any], name: str, path: str) -> Sequence[str]:
    value = mapping.get(name) or ()
    if not isinstance(value, list | tuple) or not all(isinstance(item, str) for item in value):
        raise ValueError(f"{path}.{name}: must be a list of strings")
    return value


def _parse_stages(mapping: Mapping[str, Any], path: str) -> frozenset[str]:
    stages = frozenset(map(str, mapping.get("omitStages") or ()))
    if unknown := sorted(stages - set(STAGES)):
        raise ValueError(f"{path}: {', '.join(unknown)}: not one of {', '.join(STAGES)}")
    return stages
