"""As in Kubernetes, a transition rule also applies to a write that changes nothing."""

from __future__ import annotations

import pytest

from steersman import ApiError
from tests.unit.control.api.customresources.conftest import CRON, CustomResourceApi, cron_tab, definition

GROWING = {"type": "integer", "x-kubernetes-validations": [{"rule": "self > oldSelf", "message": "must grow"}]}
SPEC = {"type": "object", "properties": {"cronSpec": {"type": "string"}, "replicas": GROWING}}
SCHEMA = {"openAPIV3Schema": {"type": "object", "properties": {"spec": SPEC}}}


async def test_an_unchanged_update_or_patch_must_pass_transition_rules(cluster: CustomResourceApi) -> None:
    await cluster.define(definition(schema=SCHEMA, subresources={}, selectableFields=[]))
    stored = await cluster.client.create(cron_tab(replicas=1))
    with pytest.raises(ApiError, match="must grow"):
        await cluster.client.update(stored)
    with pytest.raises(ApiError, match="must grow"):
        await cluster.client.patch(CRON, "a", {}, "default")


async def test_an_unchanged_client_side_apply_succeeds_because_kubectl_sends_none(cluster: CustomResourceApi) -> None:
    await cluster.define(definition(schema=SCHEMA, subresources={}, selectableFields=[]))
    await cluster.client.apply(cron_tab(replicas=1), server_side=False)
    (result,) = await cluster.client.apply([cron_tab(replicas=1)], server_side=False)
    assert result.outcome == "UNCHANGED"
