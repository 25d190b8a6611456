"""Which requests a webhook, a policy or a binding applies to: rules of operations and resources, and selectors."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple

from steersman.document import Document
from steersman_control.admission import Request, View
from steersman_control.ca.identity import user_info
from steersman_control.registry import Resource
from steersman_control.registry.selectors import parsed

OPTIONS: Final = {"CREATE": "CreateOptions", "UPDATE": "UpdateOptions", "DELETE": "DeleteOptions"}  # CONNECT has none


class Mutator(NamedTuple):
    """A mutating webhook or policy.

    Attributes:
        change: changes `request.document`; returns whether it applied to the request. Raises ApiError.
        again: whether it wants to see the object once more when others changed it afterwards (reinvocationPolicy).
    """

    change: Callable[[Request, View], Awaitable[bool]]
    again: bool


def _includes(patterns: Any, value: str) -> bool:
    return patterns is None or "*" in patterns or value in patterns


def _rule_matches(rule: Mapping[str, Any], request: Request, resource: Resource) -> bool:
    """Whether a rule matches the request as if made for `resource`: its own, or another that serves the same objects."""
    if not all(
        _includes(rule.get(field), value)
        for field, value in (
            ("operations", request.operation),
            ("apiGroups", resource.group),
            ("apiVersions", resource.version),
        )
    ):
        return False
    scope = rule.get("scope", "*")
    if scope != "*" and (scope == "Namespaced") is not resource.namespaced:
        return False
    if rule.get("resourceNames") and request.name not in rule["resourceNames"]:
        return False
    return any(
        _resource_matches(pattern, resource.plural, request.subresource) for pattern in rule.get("resources") or ()
    )


def _resource_matches(pattern: str, plural: str, subresource: str) -> bool:
    """Match a pattern such as `pods`, `pods/log`, `pods/*`, `*`, `*/scale` or `*/*`."""
    name, slash, part = pattern.partition("/")
    if name not in ("*", plural):
        return False
    return part in ("*", subresource) if slash else not subresource


def selected(match: Mapping[str, Any], request: Request, view: View) -> bool:
    """Return whether a request satisfies the namespaceSelector and the objectSelector in `match`."""
    namespace_selector, object_selector = match.get("namespaceSelector"), match.get("objectSelector")
    if namespace_selector:
        namespace: Mapping[str, Any] | None = view.namespace
        if request.resource.kind == "Namespace" and not request.resource.group:
            namespace = request.document or request.old
        elif not request.resource.namespaced:
            namespace = None
        if namespace is not None and not parsed(namespace_selector).matches(namespace["metadata"].get("labels") or {}):
            return False
    if object_selector:
        selector = parsed(object_selector)
        documents = [document for document in (request.document, request.old) if document is not None]
        if not any(selector.matches((document["metadata"].get("labels")) or {}) for document in documents):
            return False
    return True


def matching_resource(
    match: Mapping[str, Any], request: Request, view: View, equivalents: Iterable[Resource], rules: str
) -> Resource | None:
    """Return the API version of the resource under which a request matches, or None if it does not match.

    `match` is a webhook or a MatchResources, and `rules` is the name of its field that lists the rules. `equivalents`
    serve the same objects in another version or group. Unless matchPolicy is Exact, a rule that names an equivalent
    also matches.
    """
    others = () if match.get("matchPolicy") == "Exact" else equivalents
    for resource in (request.resource, *others):
        if any(_rule_matches(rule, request, resource) for rule in match.get("excludeResourceRules") or ()):
            return None
    for resource in (request.resource, *others):
        if any(_rule_matches(rule, request, resource) for rule in match.get(rules) or ()):
            return resource if selected(match, request, view) else None
    return None


def review_request(request: Request, sent: Resource, uid: str = "") -> Document:
    """Build an AdmissionReview's request, without the objects. `sent` is the version that the client requested."""
    resource, caller = request.resource, request.caller
    kind = request.kind._asdict()
    review: Document = {
        "uid": uid,
        "kind": kind,
        "resource": {"group": resource.group, "version": resource.version, "resource": resource.plural},
        "requestKind": {**kind, "group": sent.group, "version": sent.version}
        if request.kind.kind == resource.kind
        else kind,
        "requestResource": {"group": sent.group, "version": sent.version, "resource": sent.plural},
        "name": request.name,
        "operation": request.operation,
        "userInfo": user_info(caller),
        "dryRun": request.dry_run,
    }
    if request.operation in OPTIONS:
        review["options"] = {
            "apiVersion": "meta.k8s.io/v1",
            "kind": OPTIONS[request.operation],
            **(request.options or {}),
        }
        if request.dry_run:
            review["options"]["dryRun"] = ["All"]
    if request.subresource:
        review["subResource"] = review["requestSubResource"] = request.subresource
    if request.namespace:
        review["namespace"] = request.namespace
    return review
