"""Containers that are stopped, started and signalled in place."""

import json
import random
from dataclasses import replace

import pytest

from steersman.types import Pod
from steersman_common.pods import stopping
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS
from tests.unit.node.pods.containers import reboot, running


class Kept:
    """A pod with the option `keep`, and the client that sends it requests."""

    def __init__(self, node, pod, options=None, **spec):
        self.node, self.serial = node, 0
        self.annotations = {CONTAINER_OPTIONS: json.dumps({"keep": True, **(options or {})})}
        self.document = pod(metadata={"annotations": self.annotations}, **spec)

    @property
    def worker(self):
        (worker,) = self.node.workers.values()
        return worker

    @property
    def status(self):
        return self.worker.status()["containerStatuses"][0]

    @property
    def is_fulfilled(self):
        return stopping.fulfilled(Pod.from_dict(self.document | {"status": self.worker.status()})) == self.serial

    async def create(self):
        await self.node.start(self.document)
        return self

    async def ask(self, **request):
        self.serial += 1
        self.document["metadata"]["annotations"][stopping.REQUEST] = json.dumps({"serial": self.serial, **request})
        await self.node.update(self.worker, self.document)
        await self.node.time.advance(0)


@pytest.mark.parametrize("policy", ["Always", "OnFailure", "Never"])
async def test_a_stopped_container_stays_stopped_until_it_is_started(node, pod, policy):
    kept = await Kept(node, pod, restartPolicy=policy).create()
    await kept.ask(stop=True)
    await reboot(node)
    await node.time.advance(4000)
    assert (kept.is_fulfilled, await running(node), kept.worker.status()["phase"]) == (True, set(), "Running")
    assert kept.status["state"]["terminated"]["reason"] == "Stopped"
    await kept.ask()
    assert (kept.is_fulfilled, await running(node), kept.status["restartCount"]) == (True, {"main"}, 0)


async def test_without_its_record_a_stopped_container_keeps_its_exit_and_the_order_of_its_logs(node, pod):
    kept = await Kept(node, pod).create()
    for is_stop in (True, False, True, False, True):
        await kept.ask(stop=is_stop)
    before = kept.status
    kept.document["status"] = kept.worker.status()
    await node.kill()
    await node.boot()
    await kept.create()
    assert (await running(node), kept.status["containerID"]) == (set(), before["containerID"])
    assert kept.status["state"]["terminated"]["reason"] == "Stopped"
    await kept.ask()
    assert (await node.running()).key.attempt == 3


async def test_a_stop_is_fulfilled_only_after_the_hook_and_the_grace_period(node, pod):
    node.runtime.obeys_signals = False
    main = {"name": "main", "image": "busybox", "lifecycle": {"preStop": {"sleep": {"seconds": 3}}}}
    kept = await Kept(node, pod, containers=[main]).create()
    await kept.ask(stop=True, grace=8)
    await node.time.advance(2)
    assert not node.runtime.signalled
    await node.time.advance(5)
    assert (len(node.runtime.signalled), kept.is_fulfilled) == (1, False)
    await node.time.advance(2)
    assert (kept.is_fulfilled, kept.status["state"]["terminated"]["exitCode"]) == (True, 137)


async def test_a_start_gives_a_container_its_restarts_again(node, pod):
    kept = await Kept(node, pod, {"restart": "on-failure", "maxRestarts": 1}).create()
    for _ in range(2):
        await node.exit(code=1)
        await node.exit(code=1)
        await node.time.advance(100)
        assert not await running(node)
        await kept.ask()


async def test_a_signal_is_sent_once_and_leaves_the_restart_policy_in_force(node, pod):
    kept = await Kept(node, pod).create()
    await kept.ask(signal="SIGHUP")
    await node.restart()
    await node.exit(code=1)
    await reboot(node)
    await node.time.advance(100)
    assert (node.runtime.named_signals, await running(node)) == (["SIGHUP"], {"main"})


async def test_a_restart_keeps_the_image_although_its_tag_has_moved(node, pod):
    kept = await Kept(
        node, pod, containers=[{"name": "main", "image": "busybox", "imagePullPolicy": "Always"}]
    ).create()
    before = kept.status["imageID"]
    for name, image in node.runtime.registry.items():
        node.runtime.registry[name] = replace(image, digest="sha256:" + "f" * 64)
    await node.exit(code=1)
    assert (await running(node), kept.status["imageID"]) == ({"main"}, before)


async def test_the_layer_is_removed_with_the_pod(node, pod):
    kept = await Kept(node, pod).create()
    await kept.ask(stop=True)
    assert await node.runtime.pods_with_layers() == [kept.worker.pod.uid]
    kept.worker.stop(0)
    await node.until(lambda: kept.worker.torn_down)
    assert not await node.runtime.pods_with_layers()


async def test_a_pod_without_the_option_takes_no_requests(node, pod):
    kept = await Kept(node, pod, {"keep": False}).create()
    await kept.ask(stop=True)
    assert await running(node) == {"main"}
    assert stopping.takes_requests(Pod.from_dict(kept.document | {"status": kept.worker.status()})) is False


@pytest.mark.sample(4)
@pytest.mark.parametrize("seed", range(60))
async def test_a_container_ends_up_as_the_last_request_says(node, pod, seed):
    chance = random.Random(seed)
    node.runtime.obeys_signals = chance.random() < 0.5
    kept = await Kept(node, pod, terminationGracePeriodSeconds=5).create()
    is_stopped = False
    for _ in range(12):
        action = chance.choice(["stop", "kill", "start", "crash", "crash", "agent", "reboot", "wait", "check"])
        if action in ("stop", "kill", "start"):
            is_stopped = action != "start"
            await kept.ask(stop=is_stopped, signal="SIGKILL" if action == "kill" else None)
        elif action == "crash" and await running(node):
            await node.exit(code=1)
        elif action == "agent":
            await node.restart()
        elif action == "reboot":
            await reboot(node)
        elif action == "wait":
            await node.time.advance(chance.uniform(0, 6))
        elif action == "check":
            await node.time.advance(400)
            assert (kept.is_fulfilled, bool(await running(node))) == (True, not is_stopped)
    await node.time.advance(400)
    assert (kept.is_fulfilled, bool(await running(node))) == (True, not is_stopped)
    assert kept.status["restartCount"] >= 0
