"""Evictions heed disruption budgets; ephemeral containers are added and stay."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from steersman import ApiError


async def evict(api: Any, name: str) -> ApiError | None:
    body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name, "namespace": "default"}}
    request = api.client.create_request(body, "default", subresource="eviction", name=name)
    try:
        await api.handlers.create(request, api.admin)
    except ApiError as error:
        return error
    return None


async def running(api: Any, name: str, *, ready: bool = True) -> None:
    await api.pod(name, node="n1", app="web")
    conditions = [{"type": "Ready", "status": "True" if ready else "False"}]
    await api.client.patch(
        "pods",
        name,
        {"status": {"phase": "Running", "conditions": conditions}},
        "default",
        format="merge",
        subresource="status",
    )


async def budget(api: Any, name: str = "web", **status: Any) -> None:
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}
    body = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": name}, "spec": spec}
    await api.client.create(body)
    await api.client.patch(
        "poddisruptionbudgets", name, {"status": {"observedGeneration": 1} | status}, "default", subresource="status"
    )


async def test_evictions_at_once_take_no_more_than_the_budget_allows(api: Any) -> None:
    names = [f"web-{number}" for number in range(5)]
    for name in names:
        await running(api, name)
    await budget(api, disruptionsAllowed=2, currentHealthy=5, desiredHealthy=3)
    refused = [error for error in await asyncio.gather(*(evict(api, name) for name in names)) if error is not None]
    assert len(refused) == 3
    assert {error.code for error in refused} == {429}
    assert refused[0].message == "Cannot evict pod as it would violate the pod's disruption budget."
    assert [(cause.reason, cause.message) for cause in refused[0].causes] == [
        ("DisruptionBudget", "The disruption budget web needs 3 healthy pods and has 5 currently")
    ]
    held = await api.client.get("poddisruptionbudgets", "web", "default")
    assert held["status"]["disruptionsAllowed"] == 0
    assert len(held["status"]["disruptedPods"]) == 2
    going = [await api.client.get("pods", name, "default") for name in held["status"]["disruptedPods"]]
    assert all(pod["metadata"]["deletionTimestamp"] for pod in going)
    reasons = {c["type"]: c.get("reason") for c in going[0]["status"]["conditions"]}
    assert reasons["DisruptionTarget"] == "EvictionByEvictionAPI"


async def test_pods_that_serve_nobody_may_go(api: Any) -> None:
    await api.pod("pending", app="web")
    await running(api, "unready", ready=False)
    await running(api, "ready")
    await budget(api, disruptionsAllowed=0, currentHealthy=1, desiredHealthy=1)
    assert await evict(api, "pending") is None
    assert await evict(api, "unready") is None  # enough are healthy without it
    assert await evict(api, "ready") is not None


async def test_a_budget_that_was_not_looked_at_yet_and_two_budgets_refuse(api: Any) -> None:
    await running(api, "ready")
    await budget(api, disruptionsAllowed=1, observedGeneration=0)
    refused = await evict(api, "ready")
    assert refused is not None
    assert "still being processed" in refused.causes[0].message
    assert refused.retry_after == 10
    await budget(api, name="other", disruptionsAllowed=1)
    refused = await evict(api, "ready")
    assert refused is not None
    assert refused.code == 500
    assert "more than one PodDisruptionBudget" in refused.message


async def test_a_dry_run_takes_nothing(api: Any) -> None:
    await running(api, "ready")
    await budget(api, disruptionsAllowed=1)
    body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "ready"}}
    request = api.client.create_request(body, "default", subresource="eviction", name="ready")
    request.options.dry_run = True
    await api.handlers.create(request, api.admin)
    held = await api.client.get("poddisruptionbudgets", "web", "default")
    assert held["status"]["disruptionsAllowed"] == 1
    assert "deletionTimestamp" not in (await api.client.get("pods", "ready", "default"))["metadata"]


# --- ephemeral containers ----------------------------------------------------------------------------------------------


async def debug(api: Any, *containers: dict[str, Any], subresource: str = "ephemeralcontainers") -> Any:
    patch = {"spec": {"ephemeralContainers": list(containers)}}
    return await api.client.patch("pods", "web", patch, "default", format="strategic", subresource=subresource)


async def test_ephemeral_containers_are_added_one_by_one_and_only_by_their_subresource(api: Any) -> None:
    await api.pod("web", node="n1")
    await debug(api, {"name": "a", "image": "i"})
    pod = await debug(api, {"name": "b", "image": "i", "targetContainerName": "c"})
    assert {one["name"] for one in pod["spec"]["ephemeralContainers"]} == {"a", "b"}
    assert pod["metadata"]["generation"] > 1
    with pytest.raises(ApiError, match="ephemeralContainers"):
        await debug(api, {"name": "z", "image": "i"}, subresource="")
    assert len((await api.client.get("pods", "web", "default"))["spec"]["ephemeralContainers"]) == 2


@pytest.mark.parametrize(
    ("container", "field"),
    [
        ({"name": "a", "image": "other"}, "spec.ephemeralContainers"),
        ({"name": "c", "image": "i"}, "spec.ephemeralContainers[1].name"),
        ({"name": "b"}, "spec.ephemeralContainers[1].image"),
        ({"name": "b", "image": "i", "ports": [{"containerPort": 1}]}, "spec.ephemeralContainers[1].ports"),
        ({"name": "b", "image": "i", "resources": {"limits": {"cpu": "1"}}}, "spec.ephemeralContainers[1].resources"),
        ({"name": "b", "image": "i", "targetContainerName": "no"}, "spec.ephemeralContainers[1].targetContainerName"),
    ],
)
async def test_ephemeral_containers_that_cannot_be_are_refused_by_their_field(
    api: Any, container: dict[str, Any], field: str
) -> None:
    await api.pod("web", node="n1")
    await debug(api, {"name": "a", "image": "i"})
    with pytest.raises(ApiError) as refused:
        await debug(api, container)
    assert refused.value.reason == "Invalid"
    assert field in [cause.field.replace("[0]", "[1]") for cause in refused.value.causes]


async def test_an_ephemeral_container_is_not_taken_away(api: Any) -> None:
    await api.pod("web", node="n1")
    await debug(api, {"name": "a", "image": "i"})
    patch = [{"op": "remove", "path": "/spec/ephemeralContainers"}]
    with pytest.raises(ApiError, match="may not be removed"):
        await api.client.patch("pods", "web", patch, "default", format="json", subresource="ephemeralcontainers")


async def test_an_ephemeral_container_may_target_an_init_container_but_no_ephemeral_one(api: Any) -> None:
    spec = {"initContainers": [{"name": "init", "image": "i"}], "containers": [{"name": "c", "image": "i"}]}
    await api.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
    await debug(api, {"name": "a", "image": "i", "targetContainerName": "init"})
    with pytest.raises(ApiError, match="targetContainerName"):
        await debug(api, {"name": "b", "image": "i", "targetContainerName": "a"})


async def test_a_batch_of_evictions_takes_no_more_than_the_budget_allows(api: Any) -> None:
    requests = []
    for name in "abc":
        await running(api, name)
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        requests.append(api.client.create_request(body, "default", subresource="eviction", name=name))
    await budget(api, disruptionsAllowed=2, currentHealthy=3, desiredHealthy=1)
    assert [result.error and result.error.code for result in await api.client.batch(requests)] == [None, None, 429]


async def test_always_allow_evicts_only_unready_pods_past_the_budget(api: Any) -> None:
    await running(api, "ready")
    await running(api, "unready", ready=False)
    await budget(api, currentHealthy=1, desiredHealthy=2)
    assert await evict(api, "unready") is not None
    policy = {"spec": {"unhealthyPodEvictionPolicy": "AlwaysAllow"}}
    await api.client.patch("poddisruptionbudgets", "web", policy, "default")
    assert await evict(api, "unready") is None
    assert await evict(api, "ready") is not None


async def test_refusal_says_why_the_budget_could_not_be_computed(api: Any) -> None:
    await running(api, "ready")
    failed = {"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed", "message": "found no controllers"}
    await budget(api, disruptionsAllowed=0, conditions=[failed | {"lastTransitionTime": "2026-01-01T00:00:00Z"}])
    refused = await evict(api, "ready")
    assert refused is not None
    assert refused.causes[0].message.endswith("failed sync: found no controllers")


async def test_evicting_a_terminating_pod_marks_it_as_disrupted(api: Any) -> None:
    await running(api, "web")
    await api.client.delete("pods", "web", "default")
    assert await evict(api, "web") is None
    pod = await api.client.get("pods", "web", "default")
    assert "DisruptionTarget" in {condition["type"] for condition in pod["status"]["conditions"]}


async def test_a_repeated_eviction_writes_nothing(api: Any) -> None:
    await running(api, "web")
    await evict(api, "web")
    evicted = await api.client.get("pods", "web", "default")
    assert await evict(api, "web") is None
    assert await api.client.get("pods", "web", "default") == evicted
