"""Graceful node shutdown: the order of pods, their grace periods and statuses, and the lock."""

import asyncio
from contextlib import asynccontextmanager

import click
import pytest
from click.testing import CliRunner

from steersman_common.pods.containeroptions import CONTAINER_OPTIONS
from steersman_node.flags import pressure as options
from steersman_node.pressure.shutdown import InhibitorError, ShutdownManager
from steersman_node.settings.pressure import ShutdownPeriods
from tests.unit.node.pods.containers import reboot, running

CRITICAL = 2_000_000_000


class Host:
    """A host's logind, and a shutdown manager with 30 seconds, 10 of them for critical pods."""

    def __init__(self, node, *, max_delay_s=100.0, problem="", shutting_down=False):
        self.node, self.max_delay_s, self.problem, self.shutting_down = node, max_delay_s, problem, shutting_down
        self.locked, self.reported = False, True
        self.signal = asyncio.Event()
        manager = ShutdownManager(
            ShutdownPeriods(30, 10), node.host, node.workers, self.connect, lambda: None, lambda: self.reported
        )
        node.tasks.append(asyncio.ensure_future(manager.run()))

    async def announce(self, shutting_down):
        await self.node.time.advance(0)
        self.shutting_down = shutting_down
        self.signal.set()
        await self.node.time.advance(0)

    @asynccontextmanager
    async def connect(self):
        try:
            yield self
        finally:
            self.release()

    async def allow_delay(self, _seconds):
        return self.max_delay_s

    async def acquire(self):
        self.locked = True

    def release(self):
        self.locked = False

    async def is_shutting_down(self):
        self.signal.clear()
        if self.problem:
            raise InhibitorError(self.problem)
        return self.shutting_down

    async def changed(self):
        await self.signal.wait()


def slow(pod, name, hook_s, **spec):
    """A pod whose preStop hook takes so long."""
    container = {"name": name, "image": "busybox", "lifecycle": {"preStop": {"sleep": {"seconds": hook_s}}}}
    return pod(name, containers=[container], **spec)


async def test_ordinary_pods_finish_their_hooks_before_critical_pods_are_stopped(node, pod):
    web, dns = await node.start(slow(pod, "web", 5)), await node.start(slow(pod, "dns", 2, priority=CRITICAL))
    host = Host(node)
    host.reported = False
    await host.announce(True)
    await node.time.advance(4)
    # A Failed pod would be deleted at once by its StatefulSet, and killed in the middle of its hook.
    assert (web.status()["phase"], web.status().get("reason"), dns.stopping) == ("Running", None, False)
    assert {condition["type"]: condition["status"] for condition in web.status()["conditions"]}["Ready"] == "False"
    late = await node.start(pod("late", priority=CRITICAL))
    assert (late.status()["phase"], late.status()["reason"]) == ("Failed", "NodeShutdown")
    await node.time.advance(2)
    assert (web.torn_down, dns.stopping, dns.torn_down) == (True, True, False)
    await node.time.advance(2)
    message = "Pod was terminated in response to imminent node shutdown."
    for status in (web.status(), dns.status()):
        assert (status["phase"], status["reason"], status["message"]) == ("Failed", "Terminated", message)
        disruption = status["conditions"][-1]
        assert (disruption["type"], disruption["reason"]) == ("DisruptionTarget", "TerminationByKubelet")
    assert host.locked
    host.reported = True
    await node.time.advance(0.2)
    assert not host.locked
    assert all(worker.status()["phase"] == "Failed" for worker in (await node.restart()).values())


@pytest.mark.parametrize(("own_grace_s", "max_delay_s", "grace_s"), [(600, 100, 20), (7, 100, 7), (600, 25, 10)])
async def test_a_pod_gets_the_shortest_of_its_own_the_nodes_and_loginds_period(
    node, pod, own_grace_s, max_delay_s, grace_s
):
    web = await node.start(slow(pod, "web", 500, terminationGracePeriodSeconds=own_grace_s))
    host = Host(node, max_delay_s=max_delay_s)
    host.reported = False
    await host.announce(True)
    assert web.local.stop.deadline - node.time.clock.monotonic() == pytest.approx(grace_s)
    assert bool(node.messages("GracefulShutdownProblem")) == (max_delay_s == 25)
    await node.time.advance(grace_s + 7)
    assert not host.locked, "an unreachable control plane does not hold up the shutdown"


async def test_a_completed_pod_keeps_its_outcome(node, pod):
    job = await node.start(pod(restartPolicy="Never"))
    await node.exit()
    await Host(node).announce(True)
    assert job.status()["phase"] == "Succeeded"


async def test_a_cancelled_shutdown_spares_critical_pods_and_the_next_one_is_delayed_again(node, pod):
    await node.start(slow(pod, "web", 5))
    dns, host = await node.start(slow(pod, "dns", 2, priority=CRITICAL)), Host(node)
    await host.announce(True)
    await host.announce(False)
    await node.time.advance(10)
    assert (dns.stopping, node.host.shutting_down, host.locked) == (False, False, True)
    await host.announce(True)
    await node.time.advance(5)
    assert (dns.torn_down, host.locked) == (True, False)
    await host.announce(False)
    assert host.locked
    assert not (await node.start(pod("late"))).stopping


async def test_an_agent_that_starts_during_a_shutdown_stops_the_pods(node, pod):
    web = await node.start(pod())
    Host(node, shutting_down=True)
    await node.time.advance(1)
    assert web.status()["reason"] == "Terminated"


async def test_without_logind_the_agent_warns_once_and_keeps_trying(node):
    host = Host(node, problem="no logind")
    await node.time.advance(30)
    (warning,) = node.messages("GracefulShutdownProblem")
    assert "no logind" in warning
    host.problem = ""
    await node.time.advance(5)
    assert host.locked


@pytest.mark.parametrize(
    ("flag", "words"),
    [
        ("--shutdown-grace-period-critical-pods=5s", "must not be longer"),
        ("--shutdown-grace-period=5ms", "at least 1s"),
    ],
)
def test_impossible_periods_are_refused(flag, words):
    command = click.command()(options.pressure_options(lambda **flags: options.pop_settings(flags)))
    assert words in CliRunner().invoke(command, [flag]).output


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_kept_container_stops_in_place_and_runs_again_afterwards(node, pod, is_cancelled):
    web = await node.start(pod(metadata={"annotations": {CONTAINER_OPTIONS: '{"keep": true, "restart": "no"}'}}))
    host = Host(node)
    await host.announce(True)
    await node.time.advance(5)
    assert (host.locked, await running(node), web.status()["phase"]) == (False, set(), "Running")
    await (host.announce(False) if is_cancelled else reboot(node))
    await node.time.advance(1)
    assert (await running(node), await node.runtime.pods_with_layers()) == ({"main"}, [web.pod.uid])
