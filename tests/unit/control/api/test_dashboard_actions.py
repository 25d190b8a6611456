"""The dashboard warns about actions that a controller or a chart will revert."""

import json

import pytest

from steersman_cli.commands.insight.dashboardactions import Apply, Delete, Edit, Scale
from tests.e2e.diagnoses.shorthand import manifest


def target(document):
    identity = {key: document["metadata"][key] for key in ("name", "namespace", "uid")}
    return {"api_version": document["apiVersion"], "kind": document["kind"], **identity}


def owned_by(api_version, kind):
    return {
        "ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": "web", "uid": "1", "controller": True}]
    }


@pytest.mark.parametrize(
    ("metadata", "managers"),
    [
        ({}, []),
        ({"annotations": {"meta.helm.sh/release-name": "shop"}}, ["Helm release shop"]),
        (owned_by("example.com/v1", "Shop"), ["Shop web"]),
    ],
)
async def test_each_action_names_the_manager(api, metadata, managers):
    web = await api.client.create(manifest("deploy/web", {"metadata": metadata}))
    edited = web | {"spec": web["spec"] | {"minReadySeconds": 1}}
    for action in (
        Edit(**target(web), original=json.dumps(web), text=json.dumps(edited)),
        Scale(**target(web), replicas=2),
        Apply(namespace="default", text=json.dumps(manifest("deploy/web", {"sh": "true"}))),
        Delete(**target(web)),
    ):
        warnings = [text.rpartition(": ")[2] for text in await action.perform(api.client) if "will revert" in text]
        assert [text.partition(" manages")[0] for text in warnings] == managers, action


async def test_a_pod_points_at_its_topmost_controller(api):
    await api.client.create(manifest("sts/web", {"metadata": owned_by("example.com/v1", "Shop")}))
    pod = await api.client.create(manifest("pod/web-0", {"metadata": owned_by("apps/v1", "StatefulSet")}))
    (warning,) = await Delete(**target(pod)).perform(api.client)
    assert warning.startswith("Shop web manages")


async def test_an_autoscaler_reverts_scaling_except_to_zero(api):
    web = await api.client.create(manifest("deploy/web", {}))
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    await api.client.create(manifest("hpa/load", {"spec": {"scaleTargetRef": reference, "maxReplicas": 3}}))
    (warning,) = await Scale(**target(web), replicas=5).perform(api.client)
    assert warning.startswith("HorizontalPodAutoscaler load manages")
    assert await Scale(**target(web), replicas=0).perform(api.client) == []
