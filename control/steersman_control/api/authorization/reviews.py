"""SubjectAccessReview and related kinds, answered by the same authorizer as every request."""

# ruff: noqa: ARG002 - the protocol defines the signatures

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman.document import Document
from steersman.errors import bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.authorization.access import Access, Authorizer
from steersman_control.api.authorization.authorizer import ClusterAuthorizer
from steersman_control.api.authorization.rules import Rule
from steersman_control.api.virtual import Virtual
from steersman_control.ca.identity import Caller
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds import reviews
from steersman_control.registry.kinds.reviews import AUTHORIZATION


class AccessReviews(Virtual):
    """Answers SubjectAccessReviews, LocalSubjectAccessReviews and SelfSubjectAccessReviews.

    Args:
        own: whether the subject is the caller (SelfSubjectAccessReview).
        local: whether the review is limited to its own namespace (LocalSubjectAccessReview).
    """

    def __init__(self, authorizer: Authorizer, *, own: bool = False, local: bool = False) -> None:
        self._authorizer = authorizer
        self._own = own
        self._local = local

    async def create(self, document: Document, namespace: str, caller: Caller, options: pb.WriteOptions) -> Document:
        """Return the review with its status. Raises ApiError if the review is invalid."""
        spec = document.get("spec") or {}
        self._check(document["kind"], spec, namespace)
        subject = caller if self._own else subject_of(spec)
        reason = self._authorizer.refusal(subject, access_of(spec))
        document["status"] = {"allowed": reason is None}
        if reason:
            document["status"]["reason"] = reason
        return document

    def _check(self, kind: str, spec: Document, namespace: str) -> None:
        errors = ErrorList()
        attributes, path = spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
        if attributes is not None and path is not None:
            errors.invalid(
                "spec.nonResourceAttributes", path, "cannot be specified in combination with resourceAttributes"
            )
        elif attributes is None and path is None:
            errors.invalid(
                "spec.resourceAttributes",
                attributes,
                "exactly one of nonResourceAttributes or resourceAttributes must be specified",
            )
        elif self._local and path is not None:
            errors.invalid("spec.nonResourceAttributes", path, "disallowed on this kind of request")
        if not self._own and not spec.get("user") and not spec.get("groups"):
            errors.invalid("spec.user", spec.get("user", ""), "at least one of user or group must be specified")
        errors.refuse(kind, "", AUTHORIZATION)
        if self._local and attributes is not None and attributes.get("namespace", "") != namespace:
            raise bad_request(
                f"must match metadata.namespace: spec.resourceAttributes.namespace is "
                f"{attributes.get('namespace', '')!r}, not {namespace!r}"
            )


def register(virtuals: dict[str, Virtual], authorizer: Authorizer) -> None:
    """Register the review handlers in `ApiContext.virtuals`."""
    for resource, review in (
        (reviews.SUBJECT_ACCESS_REVIEWS, AccessReviews(authorizer)),
        (reviews.LOCAL_SUBJECT_ACCESS_REVIEWS, AccessReviews(authorizer, local=True)),
        (reviews.SELF_SUBJECT_ACCESS_REVIEWS, AccessReviews(authorizer, own=True)),
    ):
        virtuals[resource.prefix] = review
    if isinstance(authorizer, ClusterAuthorizer):
        virtuals[reviews.SELF_SUBJECT_RULES_REVIEWS.prefix] = RulesReviews(authorizer)


class RulesReviews(Virtual):
    """Answers SelfSubjectRulesReviews, which `kubectl auth can-i --list` sends."""

    def __init__(self, authorizer: ClusterAuthorizer) -> None:
        self._authorizer = authorizer

    async def create(self, document: Document, namespace: str, caller: Caller, options: pb.WriteOptions) -> Document:
        """Return the review with the caller's rules."""
        review_namespace = (document.get("spec") or {}).get("namespace", "")
        if not review_namespace:
            raise bad_request("no namespace on request")
        rules = self._authorizer.rules_of(caller, review_namespace)
        document["status"] = {
            "resourceRules": [_resource_rule(rule) for rule in rules.resources],
            "nonResourceRules": [
                {"verbs": list(rule.verbs), "nonResourceURLs": list(rule.non_resource_urls)} for rule in rules.paths
            ],
            "incomplete": rules.incomplete,
        }
        if rules.problem:
            document["status"]["evaluationError"] = rules.problem
        return document


def access_of(spec: Mapping[str, Any]) -> Access:
    """Return the access that a review asks about."""
    attributes = spec.get("resourceAttributes")
    if attributes is None:
        path = spec.get("nonResourceAttributes") or {}
        return Access(path.get("verb", ""), path=path.get("path", ""))
    return Access(
        attributes.get("verb", ""),
        attributes.get("group", ""),
        attributes.get("resource", ""),
        attributes.get("namespace", ""),
        attributes.get("name", ""),
        attributes.get("subresource", ""),
    )


def subject_of(spec: Mapping[str, Any]) -> Caller:
    """Return the subject of a review. It has only the groups that the review lists."""
    extra = {name.lower(): tuple(values) for name, values in (spec.get("extra") or {}).items()}
    return Caller(spec.get("user", ""), frozenset(spec.get("groups") or ()), uid=spec.get("uid", ""), extra=extra)


def _resource_rule(rule: Rule) -> dict[str, Any]:
    document: dict[str, Any] = {
        "verbs": list(rule.verbs),
        "apiGroups": list(rule.api_groups),
        "resources": list(rule.resources),
    }
    if rule.resource_names:
        document["resourceNames"] = list(rule.resource_names)
    return document
