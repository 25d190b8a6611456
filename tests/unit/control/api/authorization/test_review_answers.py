"""What the reviews of authorization.k8s.io answer."""

from __future__ import annotations

import pytest

from steersman import ApiError
from steersman_control.api.authorization import Access, reviews
from steersman_control.ca.identity import NODES, Caller

ANN = {"kind": "User", "name": "ann"}
PODS = {"verb": "get", "resource": "pods", "namespace": "default"}
MISSING_ROLE = 'clusterrole.rbac.authorization.k8s.io "gone" not found'


@pytest.fixture
async def review(api, people):
    """Send a review as a caller who may send any. Ann may get pods in `default`."""
    reviews.register(api.context.virtuals, api.context.authorizer)
    await people.role("reviews", "create", "*", apiGroups=["authorization.k8s.io"])
    await people.bind("reviews", "ClusterRole/reviews", {"kind": "Group", "name": "system:authenticated"})
    await people.role("pods", "get", "pods", "default", resourceNames=["web"])
    await people.bind("pods", "Role/pods", ANN, {"kind": "Group", "name": "dev"}, namespace="default")

    async def send(kind: str, spec: dict, *caller: str) -> dict:
        document = {"apiVersion": "authorization.k8s.io/v1", "kind": kind, "metadata": {}, "spec": spec}
        return (await people.client(*caller or ("somebody",)).create(document))["status"]

    return send


@pytest.mark.parametrize("kind", ["SubjectAccessReview", "LocalSubjectAccessReview"])
async def test_a_review_is_about_the_subject_that_it_names(review, kind):
    spec = {"resourceAttributes": PODS | {"name": "web"}}
    assert await review(kind, spec | {"user": "ann"}) == {"allowed": True}
    assert await review(kind, spec | {"groups": ["dev"]}) == {"allowed": True}
    assert await review(kind, spec | {"user": "bob"}, "ann") == {"allowed": False}


async def test_a_self_review_is_about_the_caller(review):
    spec = {"resourceAttributes": PODS | {"name": "web"}}
    assert await review("SelfSubjectAccessReview", spec, "ann") == {"allowed": True}
    assert await review("SelfSubjectAccessReview", spec, "bob") == {"allowed": False}


async def test_only_a_local_review_is_limited_to_a_namespace(review):
    for spec in ({"resourceAttributes": PODS | {"namespace": "other"}}, {"nonResourceAttributes": {"path": "/"}}):
        assert await review("SubjectAccessReview", spec | {"user": "ann"}) == {"allowed": False}


async def test_a_refusal_gives_its_reason(review, people):
    await people.bind("gone", "ClusterRole/gone", ANN)
    status = await review("SubjectAccessReview", {"user": "ann", "resourceAttributes": PODS})
    assert status == {"allowed": False, "reason": f"RBAC: {MISSING_ROLE}"}


@pytest.mark.parametrize(
    ("spec", "field", "message"),
    [
        ({"user": "a"}, "resourceAttributes", "exactly one of nonResourceAttributes or resourceAttributes must be specified"),
        ({"resourceAttributes": PODS}, "user", "at least one of user or group must be specified"),
        ({"user": "a", "nonResourceAttributes": {"path": "/"}}, "nonResourceAttributes", "disallowed on this kind of request"),
        ({"user": "a", "nonResourceAttributes": {"path": "/"}, "resourceAttributes": PODS},
         "nonResourceAttributes", "cannot be specified in combination with resourceAttributes"),
    ],
)  # fmt: skip
async def test_an_invalid_review_names_the_field(review, spec, field, message):
    with pytest.raises(ApiError) as refused:
        await review("LocalSubjectAccessReview", spec)
    (cause,) = refused.value.causes
    assert refused.value.message.startswith('LocalSubjectAccessReview.authorization.k8s.io "" is invalid')
    assert (cause.field, cause.message.rpartition(": ")[2]) == (f"spec.{field}", message)


def test_each_attribute_of_a_review_reaches_the_authorizer():
    attributes = {name: name for name in ("verb", "group", "resource", "namespace", "name", "subresource")}
    assert reviews.access_of({"resourceAttributes": attributes}) == Access(**attributes)
    assert reviews.access_of({"nonResourceAttributes": {"verb": "get", "path": "/x"}}) == Access("get", path="/x")
    assert reviews.access_of({"resourceAttributes": {}}) == reviews.access_of({}) == Access("")


def test_a_subject_has_only_what_the_review_lists():
    spec = {"user": "ann", "groups": ["dev"], "uid": "1", "extra": {"Scopes": ["a"]}}
    assert reviews.subject_of(spec) == Caller("ann", frozenset(["dev"]), uid="1", extra={"scopes": ("a",)})
    assert reviews.subject_of({}) == Caller("")


async def test_a_rules_review_lists_the_rules_of_the_cluster_and_of_one_namespace(review, people):
    await people.write("ClusterRole", "paths", rules=[{"verbs": ["get"], "nonResourceURLs": ["/metrics"]}])
    await people.bind("paths", "ClusterRole/paths", ANN)
    assert await review("SelfSubjectRulesReview", {"namespace": "default"}, "ann") == {
        "resourceRules": [
            {"verbs": ["create"], "apiGroups": ["authorization.k8s.io"], "resources": ["*"]},
            {"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "resourceNames": ["web"]},
        ],
        "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["/metrics"]}],
        "incomplete": False,
    }


async def test_a_rules_review_says_why_it_is_incomplete(review, people):
    await people.bind("gone", "ClusterRole/gone", {"kind": "Group", "name": NODES})
    status = await review("SelfSubjectRulesReview", {"namespace": "default"}, "system:node:n1", NODES)
    assert status["incomplete"] is True
    assert status["evaluationError"] == f"node authorizer does not support user rule resolution, {MISSING_ROLE}"


async def test_a_rules_review_needs_a_namespace(review):
    with pytest.raises(ApiError) as refused:
        await review("SelfSubjectRulesReview", {})
    assert (refused.value.code, refused.value.message) == (400, "no namespace on request")
