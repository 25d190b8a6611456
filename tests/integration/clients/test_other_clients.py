"""kr8s, lightkube and kubernetes_asyncio: objects are made, found, waited for, changed, watched and deleted by each in
its own way.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import kr8s
import kr8s.asyncio
import kr8s.asyncio.objects
import lightkube
import pytest
from kr8s.objects import ConfigMap as Kr8sMap
from kr8s.objects import Deployment as Kr8sDeployment
from lightkube.core.exceptions import ApiError as LightkubeError
from lightkube.generic_resource import create_namespaced_resource
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.core_v1 import ConfigMap as LightMap
from lightkube.types import CascadeType, PatchType

from tests.support.patience import PATIENCE_S

pytestmark = [
    pytest.mark.usefixtures("tidy"),
    pytest.mark.filterwarnings("ignore:Kubernetes version:UserWarning"),  # kr8s knows older ones than this server's
    pytest.mark.filterwarnings("ignore::ResourceWarning"),  # watches that are left open by the libraries
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


async def beside(work: Callable[[], Any]) -> Any:
    async with asyncio.timeout(PATIENCE_S):
        return await asyncio.to_thread(work)


def deployment(name: str) -> dict[str, Any]:
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "replicas": 1,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "main", "image": "registry.example/app:1"}]},
            },
        },
    }


async def test_kr8s(config: Path, namespace: str) -> None:
    def work() -> None:
        api = kr8s.api(kubeconfig=str(config), namespace=namespace)
        assert api.version()["major"] == "1"
        web = Kr8sDeployment(deployment("web"), api=api)
        web.create()
        assert web.exists()
        web.scale(3)
        web.refresh()
        assert web.spec.replicas == 3
        web.label({"tier": "front"})
        web.annotate({"note": "x"})
        web.patch([{"op": "add", "path": "/spec/paused", "value": True}], type="json")
        assert (web.spec.paused, web.labels["tier"]) == (True, "front")
        (found,) = api.get("deployments", namespace=namespace, label_selector={"tier": "front"})
        assert found.name == "web"
        pods = web.pods()
        assert isinstance(pods, list)
        one = Kr8sMap({"metadata": {"name": "one"}, "data": {"a": "1"}}, api=api)
        one.create()
        for event, seen in api.watch("configmaps", namespace=namespace, field_selector="metadata.name=one"):
            assert (event, seen.name) == ("ADDED", "one")
            break
        one.delete()
        one.wait("delete", timeout=PATIENCE_S)
        web.delete(propagation_policy="Foreground")
        web.wait("delete", timeout=PATIENCE_S)
        names = {resource["name"] for resource in api.api_resources()}
        assert {"pods", "deployments", "leases"} <= names

    await beside(work)


async def test_kr8s_without_threads(config: Path, namespace: str) -> None:
    api = await kr8s.asyncio.api(kubeconfig=str(config), namespace=namespace)
    one = await kr8s.asyncio.objects.ConfigMap({"metadata": {"name": "one"}, "data": {"a": "1"}}, api=api)
    await one.create()
    await one.patch({"data": {"a": "2"}})
    assert [item.name async for item in api.get("configmaps", "one", namespace=namespace)] == ["one"]
    assert one.data.a == "2"
    await one.delete()
    with pytest.raises(kr8s.NotFoundError):
        await one.refresh()


async def test_lightkube(config: Path, namespace: str) -> None:
    def work() -> None:
        own = lightkube.KubeConfig.from_file(config)
        api = lightkube.Client(config=own, namespace=namespace, field_manager="light")
        for number in range(3):
            api.create(LightMap(metadata=ObjectMeta(name=f"m{number}", labels={"n": str(number)}), data={"a": "1"}))
        assert {one.metadata.name for one in api.list(LightMap, labels={"n": ["0", "2"]}, chunk_size=1)} == {"m0", "m2"}
        patched = api.patch(LightMap, "m0", {"data": {"a": "2"}}, patch_type=PatchType.MERGE)
        assert patched.data == {"a": "2"}
        applied = api.apply(
            LightMap(
                apiVersion="v1", kind="ConfigMap", metadata=ObjectMeta(name="m1", namespace=namespace), data={"a": "9"}
            ),
            force=True,
        )
        assert applied.data == {"a": "9"}
        events = api.watch(LightMap, fields={"metadata.name": "m2"})
        kind, seen = next(iter(events))
        assert (kind, seen.metadata.name) == ("ADDED", "m2")
        lease = create_namespaced_resource("coordination.k8s.io", "v1", "Lease", "leases")
        api.create(lease(metadata={"name": "l"}, spec={"holderIdentity": "me"}))
        assert api.get(lease, "l").spec["holderIdentity"] == "me"
        api.delete(LightMap, "m0", cascade=CascadeType.FOREGROUND)
        with pytest.raises(LightkubeError) as gone:
            api.get(LightMap, "absent")
        assert (gone.value.status.code, gone.value.status.reason) == (404, "NotFound")

    await beside(work)


@pytest.mark.release
async def test_kubernetes_asyncio(config: Path, namespace: str) -> None:
    import kubernetes_asyncio  # takes seconds, which only one process should spend

    await kubernetes_asyncio.config.load_kube_config(str(config))
    async with asyncio.timeout(PATIENCE_S), kubernetes_asyncio.client.ApiClient() as api:
        core = kubernetes_asyncio.client.CoreV1Api(api)
        body = {"metadata": {"name": "one"}, "data": {"a": "1"}}
        made = await core.create_namespaced_config_map(namespace, body)
        watch = kubernetes_asyncio.watch.Watch()
        seen = []
        async with watch.stream(
            core.list_namespaced_config_map, namespace, resource_version=made.metadata.resource_version
        ) as events:
            await core.patch_namespaced_config_map("one", namespace, {"data": {"a": "2"}})
            await core.delete_namespaced_config_map("one", namespace)
            async for event in events:
                seen.append((event["type"], event["object"].data["a"]))
                if len(seen) == 2:
                    break
        assert seen == [("MODIFIED", "2"), ("DELETED", "2")]
        page = await core.list_namespaced_config_map(namespace, limit=1)
        assert len(page.items) == 1
        with pytest.raises(kubernetes_asyncio.client.ApiException) as gone:
            await core.read_namespaced_config_map("one", namespace)
        assert gone.value.status == 404
