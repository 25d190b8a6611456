"""Which images may go."""

from __future__ import annotations

import json

from steersman.clock import ManualClock
from steersman.types import Pod
from steersman_common.kubelet.events import EventRecorder
from steersman_node.cleanup.image_gc import MIN_AGE_S, ImageCollector, ImageUse
from steersman_node.state.assignments import Assignments
from tests.support.fake_runtime import FakeRuntime


def test_the_longest_unused_goes_first_and_nothing_in_use_ever() -> None:
    use = ImageUse()
    use.observe(["a", "b", "c"], {"a", "b"}, 0.0)
    use.observe(["a", "b", "c"], {"b"}, 100.0)  # a was last used at 0 as well, but c never: both count from 0
    use.observe(["a", "b", "c"], {"a", "b"}, 200.0)
    use.observe(["a", "b", "c"], {"b"}, 1_000.0)
    assert use.removable(1_000.0) == ["c", "a"]


def test_an_image_that_just_came_or_was_just_used_stays() -> None:
    use = ImageUse()
    use.observe(["old"], (), 0.0)
    use.observe(["old", "new"], (), 500.0)
    assert use.removable(500.0) == ["old"]
    assert use.removable(500.0 + MIN_AGE_S) == ["old", "new"]


def test_an_image_that_went_is_forgotten_and_starts_over() -> None:
    use = ImageUse()
    use.observe(["a"], (), 0.0)
    use.observe([], (), 300.0)
    use.observe(["a"], (), 310.0)
    assert use.removable(310.0) == []


class Node:
    """A node with a disk of 100 bytes on which each image takes 4."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.runtime = FakeRuntime(self.clock)
        self.assignments = Assignments()
        self.assignments.synced = True
        self.other = 0  # what else is on the disk
        self.recorded: list[str] = []
        events = EventRecorder("node-1", self.clock, lambda event: self.recorded.append(json.loads(event)["reason"]))
        self.collector = ImageCollector(
            self.runtime, self.assignments, self.free, 100, events, self.clock, self.erase_logs
        )
        self.logs = 0

    async def erase_logs(self) -> None:
        self.logs = 0

    def free(self) -> int:
        return 100 - self.other - self.logs - 4 * len(self.runtime._present)

    async def collected(self) -> int:
        """How many images are left after a look."""
        await self.collector.collect()
        return len(self.runtime._present)


async def test_images_go_from_one_share_of_the_disk_down_to_a_lower() -> None:
    node = Node()
    for number in range(5):
        node.runtime.add_image(f"i{number}")
        await node.runtime.pull(f"i{number}")
    pod = {"metadata": {"name": "a", "namespace": "b"}, "spec": {"containers": [{"name": "c", "image": "i0"}]}}
    node.assignments.pods["b/a"] = Pod.from_dict(pod)
    await node.collector.collect()
    node.clock.advance(MIN_AGE_S)
    node.other = 65
    assert await node.collected() == 5, "85 % is not full yet"
    node.other = 66
    assert await node.collected() == 3, "78 % is enough"
    node.other = 90
    assert await node.collected() == 1, "a pod needs the last"
    assert node.recorded == ["FreeDiskSpaceFailed"]


async def test_kept_logs_go_before_any_image() -> None:
    node = Node()
    node.runtime.add_image("a")
    await node.runtime.pull("a")
    await node.collector.collect()
    node.clock.advance(MIN_AGE_S)
    node.other, node.logs = 70, 15
    assert (await node.collected(), node.logs) == (1, 0)


async def test_nothing_goes_before_all_pods_of_the_node_are_known() -> None:
    node = Node()
    node.runtime.add_image("a")
    await node.runtime.pull("a")
    await node.collector.collect()
    node.clock.advance(MIN_AGE_S)
    node.other, node.assignments.synced = 95, False
    assert await node.collected() == 1


async def test_an_unfinished_pull_that_a_pod_needs_is_discarded_only_to_avoid_an_eviction() -> None:
    node, needed = Node(), "registry.test/needed:1"
    pod = {"metadata": {"name": "a", "namespace": "b"}, "spec": {"containers": [{"name": "c", "image": needed}]}}
    node.assignments.pods["b/a"] = Pod.from_dict(pod)
    node.runtime.unfinished_pulls, node.other = {needed, "registry.test/abandoned:1"}, 90
    await node.collector.collect()
    assert node.runtime.unfinished_pulls == {needed}
    assert await node.collector.remove_unused()
