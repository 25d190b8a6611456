"""An unchanged update through another version of a built-in kind writes nothing."""

import pytest


def metric(name, **values):
    return {"type": "Resource", "resource": {"name": name, **values}}


CPU = metric("cpu", current={"averageUtilization": 5, "averageValue": "5m"})
MEMORY = metric("memory", current={"averageValue": "1Mi"})


@pytest.mark.parametrize("current", [None, [MEMORY, CPU], [{"type": ""}, CPU]], ids=["new", "measured", "unmeasured"])
async def test_an_autoscaler_is_not_rewritten_through_v1(api, current):
    metrics = [metric(name, target={"type": "Utilization", "averageUtilization": 50}) for name in ("memory", "cpu")]
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "maxReplicas": 2, "metrics": metrics, "behavior": {}}
    await api.client.create(
        {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "web"}, "spec": spec}
    )
    stored = await api.client.patch("hpa", "web", {"status": {"currentMetrics": current}}, subresource="status")
    v1 = await api.client.get("autoscaling/v1/HorizontalPodAutoscaler", "web")
    for subresource in ("", "status"):
        assert await api.client.update(v1, subresource=subresource) == v1
    assert await api.client.get("hpa", "web") == stored
