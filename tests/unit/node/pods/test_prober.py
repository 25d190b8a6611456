"""Probes on a node that is slow, paused or restarted."""

import asyncio

import pytest

from steersman.types.core import Container
from steersman_node.pods import probes
from steersman_node.pods.probes import ProbeResult
from tests.support.fake_runtime import FakeProcess
from tests.support.patience import until

PROBE = {"exec": {"command": ["true"]}, "periodSeconds": 10, "failureThreshold": 1}
CONTAINER = {"name": "main", "image": "busybox", "livenessProbe": PROBE}
PASSED = ProbeResult(True)
HUNG = ProbeResult(False, "timed out", hung=True)


class SlowRuntime:
    def __init__(self, start_s):
        self._start_s = start_s

    async def exec(self, _container_id, _command):
        await asyncio.sleep(self._start_s)
        return FakeProcess(0, b"", b"")


async def run_command(start_s, timeout_s):
    target = probes.Target(SlowRuntime(start_s), Container(name="main"), "id", "127.0.0.1")
    return await probes._exec(["true"], target, timeout_s)


async def test_the_timeout_excludes_the_start_of_the_command():
    assert (await run_command(start_s=0.3, timeout_s=0.2)).ok


async def test_a_start_that_exceeds_its_own_limit_is_a_failure(monkeypatch):
    monkeypatch.setattr(probes, "EXEC_START_S", 0)
    outcome = await run_command(start_s=1000, timeout_s=1000)
    assert (outcome.name, outcome.message) == ("failure", 'command timed out: "true" did not start within 0s')


@pytest.fixture
async def script(node, monkeypatch):
    """For each of the next probes: how long the node is paused meanwhile, and the result. Later probes pass."""
    script = []

    async def check(_probe, _target):
        pause_s, outcome = script.pop(0) if script else (0, PASSED)
        node.time.clock.advance(pause_s)
        return outcome

    monkeypatch.setattr(probes, "check", check)
    node.tasks.append(asyncio.create_task(node.host.stalls.run()))
    return script


@pytest.fixture
def thaw(node):
    """Stall the disk until this event is set."""
    thaw = asyncio.Event()

    async def wait_for_disk():
        with node.host.stalls.waiting_for_disk():
            await thaw.wait()

    node.host.wait_for_disk = wait_for_disk
    return thaw


async def test_a_failure_during_a_pause_of_the_node_does_not_count(node, pod, script):
    script += [(20, ProbeResult(False)), (0, PASSED)]
    await node.start(pod(containers=[CONTAINER]))
    await node.time.advance(1)
    assert (script, node.messages("Unhealthy"), node.messages("Killing")) == ([], [], [])


async def test_a_hung_container_is_restarted_on_a_node_that_keeps_pausing(node, pod, script):
    script += [(2, HUNG)] * 100
    await node.start(pod(containers=[CONTAINER]))
    await until(lambda: node.messages("Killing"))


@pytest.mark.parametrize("afterwards", [PASSED, HUNG])
async def test_a_command_that_hangs_on_a_stalled_disk_is_judged_after_the_stall(node, pod, script, thaw, afterwards):
    script += [(0, HUNG), *[(0, afterwards)] * 3]
    await node.start(pod(containers=[CONTAINER]))
    await node.time.advance(60)
    assert not node.messages("Unhealthy")
    thaw.set()
    await node.time.advance(1)
    assert bool(node.messages("Killing")) == (afterwards is HUNG)


@pytest.mark.usefixtures("thaw")
async def test_a_command_that_exits_with_an_error_counts_while_the_disk_is_stalled(node, pod, script):
    script += [(0, ProbeResult(False))]
    await node.start(pod(containers=[CONTAINER]))
    await until(lambda: node.messages("Killing"))


async def test_a_restarted_agent_spreads_the_first_probes_over_their_period(node, pod):
    await node.start(pod(containers=[{**CONTAINER, "name": f"c{number}"} for number in range(8)]))
    await until(lambda: len(node.runtime.execs) == 8)
    await node.time.advance(1)
    node.runtime.execs.clear()
    await node.restart()
    await node.time.advance(5)
    assert 0 < len(node.runtime.execs) < 8
    await node.time.advance(5)
    assert len(node.runtime.execs) == 8
