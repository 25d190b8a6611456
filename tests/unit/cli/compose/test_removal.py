"""`compose down` deletes only what the project created."""

from contextlib import closing
from unittest.mock import Mock

import pytest

from steersman.clock import ManualClock
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _images
from steersman_cli.compose.releases._removal import MANAGED_BY, MANAGER_NAME, Remover
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop


@pytest.mark.parametrize("left", ["secret/key", "web:latest", None])
def test_the_namespace_is_deleted_unless_it_has_images_or_objects_of_the_user(left, monkeypatch):
    monkeypatch.setattr(_images, "names", lambda _cluster: [left] if left == "web:latest" else [])
    clock, messages = ManualClock(), []
    project = Project("p", {"services": {"web": {"image": "x", "restart": "always", "expose": ["80"]}}}, ())

    async def run():
        cluster = SimulatedCluster(clock=clock)
        await cluster.start()
        client = cluster.client
        metadata = {"name": "p", "labels": {MANAGED_BY: MANAGER_NAME}}
        await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        for document in convert(project, local=False).services["web"]:
            await client.apply(document, namespace="p", check=True)
        if left == "secret/key":
            await client.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key", "namespace": "p"}})
        await cluster.settle()
        assert await Remover(client, "p", "p", messages.append, cluster=Mock()).down(
            ["web"], None, volumes=True, whole=True, grace=None
        )
        await cluster.settle()
        namespaces = [namespace["metadata"]["name"] for namespace in await client.list("namespaces")]
        await cluster.stop()
        return namespaces

    with closing(SimulatedLoop(clock)) as loop:
        assert ("p" in loop.run_until_complete(run())) == (left is not None)
    assert (left or "deployment/web removed") in messages[-1]
