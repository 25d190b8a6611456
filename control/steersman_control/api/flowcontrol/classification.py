"""Finds the FlowSchema for a request. No I/O.

FlowSchemas are ordered by `matchingPrecedence` and then by name. The first with a rule that matches the caller and the
request wins.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from steersman_control.ca.identity import ACCOUNT_PREFIX, Caller

ANY: Final = "*"


class RequestDigest(NamedTuple):
    """A request's verb and target: a resource (with its subresource, as in `pods/status`), or a non-resource `path`."""

    verb: str
    group: str = ""
    resource: str = ""
    namespace: str = ""
    path: str = ""


def in_order(schemas: Iterable[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Sort FlowSchemas into matching order."""
    return sorted(schemas, key=lambda schema: (schema["spec"]["matchingPrecedence"], schema["metadata"]["name"]))


def match(schemas: Iterable[Mapping[str, Any]], caller: Caller, request: RequestDigest) -> Mapping[str, Any] | None:
    """Return the first of the FlowSchemas that a request matches."""
    return next((schema for schema in schemas if _matches(schema["spec"], caller, request)), None)


def distinguisher(spec: Mapping[str, Any], caller: Caller, request: RequestDigest) -> str:
    """Return the user or namespace that separates a request's flow from the other flows of its FlowSchema."""
    method = (spec.get("distinguisherMethod") or {}).get("type")
    return caller.user if method == "ByUser" else request.namespace if method == "ByNamespace" else ""


def _matches(spec: Mapping[str, Any], caller: Caller, request: RequestDigest) -> bool:
    return any(
        any(_matches_subject(subject, caller) for subject in rule["subjects"])
        and (
            any(_covers_path(url_rule, request) for url_rule in rule.get("nonResourceRules") or ())
            if request.path
            else any(_covers(resource_rule, request) for resource_rule in rule.get("resourceRules") or ())
        )
        for rule in spec.get("rules") or ()
    )


def _matches_subject(subject: Mapping[str, Any], caller: Caller) -> bool:
    match subject["kind"]:
        case "User":
            return subject["user"]["name"] in (ANY, caller.user)
        case "Group":
            return subject["group"]["name"] == ANY or subject["group"]["name"] in caller.groups
        case "ServiceAccount":
            account = subject["serviceAccount"]
            prefix = f"{ACCOUNT_PREFIX}{account['namespace']}:"
            return caller.user.startswith(prefix) if account["name"] == ANY else caller.user == prefix + account["name"]
    return False


def _has(rule: Mapping[str, Any], field: str, value: str) -> bool:
    values = rule.get(field) or ()
    return ANY in values or value in values


def _covers(rule: Mapping[str, Any], request: RequestDigest) -> bool:
    return (
        _has(rule, "verbs", request.verb)
        and _has(rule, "apiGroups", request.group)
        and _has(rule, "resources", request.resource)
        and (_has(rule, "namespaces", request.namespace) if request.namespace else bool(rule.get("clusterScope")))
    )


def _covers_path(rule: Mapping[str, Any], request: RequestDigest) -> bool:
    """Return whether a non-resource rule covers a request. A URL that ends with `/*` matches every path below it."""
    return _has(rule, "verbs", request.verb) and (
        _has(rule, "nonResourceURLs", request.path)
        or any(url.endswith("/*") and request.path.startswith(url[:-1]) for url in rule["nonResourceURLs"])
    )
