"""Writable layers that outlive a container's instances, and the logs of all its runs."""

import asyncio

import msgspec
import pytest

from steersman_node.runtime.client import CALL_S
from steersman_node.runtime.containerd import snapshots_pb2
from steersman_node.runtime.containers import layers
from steersman_node.runtime.interface import Image
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release

COUNT = ("sh", "-c", "echo run >>/runs; grep -c run /runs")


async def snapshots(bench):
    client = bench.runtime._client
    request = snapshots_pb2.ListSnapshotsRequest(snapshotter=client.snapshotter)
    responses = client.snapshots.List(request, metadata=client.metadata, timeout=CALL_S)
    return {info.name async for response in responses for info in response.info}


async def run(bench, sandbox, attempt, **settings):
    container = await bench.ended(*COUNT, sandbox=sandbox, attempt=attempt, keeps_layer=True, **settings)
    await bench.runtime.remove(container.id)
    return container


async def test_files_and_logs_outlast_instances_and_agents_until_the_layer_is_removed(bench):
    sandbox = await bench.sandbox()
    await run(bench, sandbox, 0)
    await bench.again()
    await bench.runtime.start()
    second = await run(bench, sandbox, 1)
    assert (await bench.text(second), await bench.text(second, all_runs=True)) == ("2\n", "1\n2\n")
    assert await bench.text(await run(bench, sandbox, 0, container="other")) == "1\n"
    assert sandbox.pod_uid in await bench.runtime.pods_with_layers()
    await bench.runtime.remove_layers(sandbox.pod_uid)
    assert sandbox.pod_uid not in await bench.runtime.pods_with_layers()
    assert layers.snapshot_key("", await bench.spec(sandbox=sandbox, keeps_layer=True)) not in await snapshots(bench)


async def test_a_layer_needs_no_image(bench):
    sandbox, image = await bench.sandbox(), await bench.image()
    await run(bench, sandbox, 0)
    await bench.runtime.remove_image(image.name)
    await bench.again()
    await bench.runtime.start()
    described = msgspec.json.decode(msgspec.json.encode(image), type=Image)
    assert await bench.text(await run(bench, sandbox, 1, image=described)) == "2\n"


async def test_an_agent_without_holders_frees_a_layer_only_after_its_instance(bench):
    spec = await bench.spec("sh", "-c", "echo data >/file; echo written; exec sleep 600", keeps_layer=True)
    container = await bench.runtime.start_container(spec)
    await bench.printed(container, "written")
    key = layers.snapshot_key(container.id, spec)
    for holder in await layers._holders(bench.runtime._client):
        if holder.snapshot_key == key:
            await bench.runtime._containers.discard(holder.id)  # as for an interrupted start
    assert (await bench.runtime.layer(container.id)).size_bytes > 0
    await bench.runtime.remove(container.id)
    async with asyncio.timeout(PATIENCE_S):
        while key in await snapshots(bench):
            await asyncio.sleep(0.1)
