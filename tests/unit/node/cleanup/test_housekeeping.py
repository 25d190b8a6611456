"""Cleanup removes what no pod accounts for, and nothing else."""

from unittest.mock import AsyncMock, Mock

import pytest

from steersman_node.cleanup.housekeeping import Housekeeping
from steersman_node.cleanup.image_gc import MIN_AGE_S, ImageCollector


class Workers(dict):
    leaving = frozenset({"leaving"})


@pytest.fixture
async def housekeeping(node, pod):
    """Two pods have run, and the restarted agent knows only `kept`."""
    for name in ("kept", "orphan"):
        document = pod()
        document["metadata"] |= {"name": name, "uid": name}
        await node.start(document)
    await node.kill()
    assert len(await node.runtime.containers()) == 2
    return Housekeeping(node.host, Workers(kept=node.workers["kept"]), AsyncMock(problem=""))


async def test_only_the_remains_of_unknown_pods_are_removed(node, housekeeping):
    await housekeeping.clean()
    assert [container.key.pod_uid for container in await node.runtime.containers()] == ["kept"]
    assert await node.runtime.sandboxes() == node.checkpoint.directories() == ["kept"]


async def test_a_checkpoint_stays_while_the_logs_of_its_pod_are_copied(node, housekeeping):
    node.checkpoint.directory("leaving").mkdir()
    await housekeeping.clean()
    assert node.checkpoint.directories() == ["kept", "leaving"]


async def test_the_volumes_of_an_unknown_pod_without_a_directory_are_torn_down(node, housekeeping):
    node.host.volumes.pods = lambda: {"kept", "lost"}
    node.host.volumes.tear_down = Mock()
    await housekeeping.clean()
    assert [call.args for call in node.host.volumes.tear_down.call_args_list] == [("lost",), ("orphan",)]


async def test_a_directory_stays_while_its_volumes_cannot_be_unmounted(node, housekeeping):
    node.host.volumes.tear_down = Mock(side_effect=[OSError("busy"), None])
    await housekeeping.clean()
    assert node.checkpoint.directories() == ["kept", "orphan"]
    await housekeeping.clean()
    assert node.checkpoint.directories() == ["kept"]


@pytest.mark.parametrize("synced", [True, False])
async def test_disk_pressure_removes_unused_images_once_the_pods_are_known(node, pod, synced):
    for name in ("busybox", "nginx"):
        await node.runtime.pull(name)
    node.assignments.synced = synced
    images = ImageCollector(
        node.runtime, node.assignments, lambda: 100, 100, node.host.events, node.time.clock, AsyncMock()
    )
    await images.collect()
    assert not await images.remove_unused(), "new images stay"
    await node.time.advance(MIN_AGE_S)
    await node.start(pod(containers=[{"name": "main", "image": "busybox"}]))
    assert await images.remove_unused() == synced
    assert await node.runtime.image("busybox") is not None
    assert (await node.runtime.image("nginx") is None) == synced
