"""Pods that the agent pauses, for a copy of their volumes or because their disk is nearly full."""

import asyncio
import threading

import pytest

from steersman.clock import ManualClock
from steersman_node.pods import probes
from steersman_node.pods.probes import ProbeResult
from steersman_node.volumes.copying import freezer
from steersman_node.volumes.copying.pauses import MAX_RECOVERY_S, Pauses
from tests.support.patience import until, wait_until

UID = "uid-web"
PROBE = {"exec": {"command": ["true"]}, "periodSeconds": 1, "failureThreshold": 1}
KINDS = ["livenessProbe", "readinessProbe", "startupProbe"]


class Application:
    """Answers probes and hooks with `result`, once `answers` is set."""

    def __init__(self):
        self.result = ProbeResult(True)
        self.answers = asyncio.Event()
        self.answers.set()
        self.calls = 0

    async def answer(self, *_arguments):
        self.calls += 1
        await self.answers.wait()
        return self.result


@pytest.fixture
def application(monkeypatch):
    application = Application()
    monkeypatch.setattr(probes, "check", application.answer)
    monkeypatch.setattr(probes, "notify", application.answer)
    return application


def container(**fields):
    return {"name": "main", "image": "busybox", **fields}


def is_ready(worker):
    return worker.status()["containerStatuses"][0]["ready"]


async def pass_seconds(node, seconds):
    for _ in range(seconds):
        await node.time.advance(1)


@pytest.mark.parametrize("kind", KINDS)
async def test_a_probe_in_flight_does_not_fail_when_a_pause_begins(node, pod, application, kind):
    application.answers.clear()
    worker = await node.start(pod(containers=[container(**{kind: PROBE})]))
    await until(lambda: application.calls)
    with node.host.pauses.recording({UID: None}):
        application.result = ProbeResult(False, "timed out")
        application.answers.set()
        await pass_seconds(node, 20)
        assert application.calls == 1
    application.result = ProbeResult(True)
    await pass_seconds(node, 2)
    assert (node.messages("Unhealthy"), node.messages("Killing"), is_ready(worker)) == ([], [], True)


@pytest.mark.release
async def test_failures_count_again_when_the_pod_has_had_time_to_recover(node, pod, application):
    await node.start(pod(containers=[container(livenessProbe=PROBE)]))
    with node.host.pauses.recording({UID: None}):
        application.result = ProbeResult(False)
        await node.time.advance(3600)
    await pass_seconds(node, int(MAX_RECOVERY_S) - 1)
    assert not node.messages("Unhealthy")
    await pass_seconds(node, 3)
    assert node.messages("Killing")


async def test_the_pause_of_another_pod_excuses_no_failure(node, pod, application):
    application.result = ProbeResult(False)
    with node.host.pauses.recording({"uid-other": None}):
        await node.start(pod(containers=[container(livenessProbe=PROBE)]))
        await until(lambda: node.messages("Killing"))


async def test_a_pause_does_not_use_up_the_initial_delay(node, pod, application):
    await node.start(pod(containers=[container(livenessProbe={**PROBE, "initialDelaySeconds": 60})]))
    await node.time.advance(10)
    with node.host.pauses.recording({UID: None}):
        await node.time.advance(100)
    await pass_seconds(node, 48)
    assert not application.calls
    await pass_seconds(node, 4)
    assert application.calls


async def test_a_post_start_hook_that_a_pause_kept_from_starting_is_repeated(node, pod, application):
    application.answers.clear()
    worker = await node.start(pod(containers=[container(lifecycle={"postStart": {"exec": {"command": ["true"]}}})]))
    with node.host.pauses.recording({UID: None}):
        node.time.clock.advance(1)
        application.result = ProbeResult(False, "cannot exec in a paused container", unknown=True)
        application.answers.set()
        await pass_seconds(node, 2)
    application.result = ProbeResult(True)
    await pass_seconds(node, 1)
    assert (node.messages("Killing"), is_ready(worker)) == ([], True)


async def test_a_container_starts_only_after_the_pause(node, pod):
    with node.host.pauses.recording({UID: None}):
        worker = await node.start(pod())
        await pass_seconds(node, 2)
        assert not node.messages("Started")
    await pass_seconds(node, 1)
    assert is_ready(worker)


async def test_a_frozen_pod_is_killed_and_thawed_when_it_is_stopped(node, pod, tmp_path):
    state = tmp_path / freezer.CGROUP_V1
    state.write_text("FROZEN")
    worker = await node.start(pod())
    with node.host.pauses.recording({UID: state}):
        worker.stop(0, force=True)
        await until(lambda: worker.torn_down)
    assert state.read_text() == "THAWED"


def test_a_pause_waits_for_a_container_that_is_being_started():
    pauses, steps = Pauses(ManualClock()), []

    def pause():
        with pauses.recording({UID: None}):
            steps.append("frozen")

    thread = threading.Thread(target=pause)
    with pauses.starting(UID) as may_start:
        thread.start()
        wait_until(lambda: pauses.is_paused(UID))
        steps.append("started")
    thread.join()
    assert (may_start, steps) == (True, ["started", "frozen"])


def test_overlapping_pauses_count_once():
    clock = ManualClock()
    pauses, since = Pauses(clock), clock.monotonic()
    with pauses.recording({UID: None}):
        clock.advance(1)
        with pauses.recording({UID: None}):
            clock.advance(2)
        assert pauses.is_paused(UID)
        clock.advance(4)
    clock.advance(8)
    assert pauses.paused_s(UID, since) == 7
