"""A user who may review access in one namespace learns nothing about the rest of the cluster."""

import pytest

from steersman import ApiError
from steersman_control.api.authorization import reviews

PODS = {"verb": "get", "resource": "pods", "namespace": "default"}
METRICS = {"verb": "get", "path": "/metrics"}


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"resourceAttributes": PODS | {"namespace": "other"}}, "must match metadata.namespace"),
        ({"resourceAttributes": PODS | {"namespace": ""}}, "must match metadata.namespace"),
        ({"nonResourceAttributes": METRICS}, "disallowed on this kind of request"),
        ({"nonResourceAttributes": METRICS, "resourceAttributes": PODS}, "in combination"),
        ({"resourceAttributes": PODS, "user": ""}, "at least one of user or group"),
        ({}, "exactly one of"),
    ],
)
async def test_a_local_review_asks_about_a_resource_in_its_namespace(api, spec, message):
    reviews.register(api.context.virtuals, api.context.authorizer)
    review = {"apiVersion": "authorization.k8s.io/v1", "kind": "LocalSubjectAccessReview", "metadata": {}}
    with pytest.raises(ApiError, match=message):
        await api.client.create(review | {"spec": {"user": "alice"} | spec})
