"""A pod that fits nowhere takes the place of one that matters less. The node is a name with room for one pod: nobody
runs anything.
"""

from __future__ import annotations

from typing import Any

from tests.integration.conformance.conftest import JSON_PATCH, MERGE, Api, unique, unstarted_pod

HELD = "example.com/held"


def state(pod: Any) -> dict[str, Any]:
    """What is decided about a pod."""
    reasons = {condition["type"]: condition.get("reason") for condition in pod["status"].get("conditions", ())}
    return {
        "node": pod["spec"].get("nodeName"),
        "goes": "deletionTimestamp" in pod["metadata"],
        "why": reasons.get("DisruptionTarget"),
        "nominated": pod["status"].get("nominatedNodeName"),
    }


async def test_a_pod_takes_the_place_of_one_of_lower_priority(api: Api, namespace: str) -> None:
    name, pods = unique("small"), f"/api/v1/namespaces/{namespace}/pods"
    node = {"metadata": {"name": name, "labels": {"only": name}}, "status": {"capacity": {"pods": "9"}}}
    await api.post("/api/v1/nodes", node)
    advertised = {"op": "add", "path": "/status/capacity/example.com~1place", "value": "1"}
    node = await api.patch(f"/api/v1/nodes/{name}/status", [advertised], JSON_PATCH)
    assert node["status"]["allocatable"] == {"pods": "9", "example.com/place": "1"}
    await api.post("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": name}, "value": 1000})

    async def create(who: str, **spec: Any) -> None:
        here = {"nodeSelector": {"only": name}, "tolerations": [{"operator": "Exists"}]}
        document = unstarted_pod(who, resources={"limits": {"example.com/place": "1"}}, **here, **spec)
        document["metadata"]["finalizers"] = [HELD]
        await api.post(pods, document)

    async def becomes(who: str, expected: dict[str, Any]) -> None:
        await api.rest.until(f"{pods}/{who}", lambda answer: state(answer.json) == expected)

    stays = {"node": name, "goes": False, "why": None, "nominated": None}
    await create("low")
    await becomes("low", stays)
    await create("high", priorityClassName=name)
    await becomes("low", {**stays, "goes": True, "why": "PreemptionByScheduler"})
    await becomes("high", {**stays, "node": None, "nominated": name})
    await create("late")
    await api.patch(f"{pods}/low", {"metadata": {"finalizers": None}}, MERGE)
    await becomes("high", stays)
    assert state(await api.get(f"{pods}/late"))["node"] is None
    for who in ("high", "late"):
        await api.patch(f"{pods}/{who}", {"metadata": {"finalizers": None}}, MERGE)
    await api.gone(f"/apis/scheduling.k8s.io/v1/priorityclasses/{name}")
    await api.gone(f"/api/v1/nodes/{name}")
