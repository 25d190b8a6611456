"""Single cases of a pod's start and stop, several of them from bug reports about the kubelet."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from steersman.types import Service
from steersman.types.proxy import Backend, ProxyHost, Route
from steersman_node.pods import httpclient
from tests.support.fake_runtime import FakeProcess
from tests.unit.node.conftest import make_pod
from tests.unit.node.pods.containers import container, reboot, running, statuses


def sleep(hook: str, seconds: int) -> dict[str, Any]:
    return {"lifecycle": {hook: {"sleep": {"seconds": seconds}}}}


def probe(kind: str, **fields: Any) -> dict[str, Any]:
    return {f"{kind}Probe": {"exec": {"command": [kind]}, "periodSeconds": 1, "failureThreshold": 1, **fields}}


def mesh_pod(**spec: Any) -> dict[str, Any]:
    return make_pod(containers=[container("proxy", **sleep("postStart", 10)), container("main")], **spec)


def signalled(node: Any) -> list[str]:
    return [node.runtime.specs[container_id].key.container for container_id in node.runtime.signalled]


def fail_probes(node: Any) -> None:
    node.runtime.on_exec = lambda *_: (1, b"", b"")


async def test_a_pod_is_pending_during_its_post_start_hook(node: Any) -> None:
    worker = await node.start(make_pod(containers=[container("main", **sleep("postStart", 10))]))
    status = worker.status()
    assert (status["phase"], status["containerStatuses"][0]["state"]) == (
        "Pending",
        {"waiting": {"reason": "ContainerCreating"}},
    )
    await node.time.advance(10)
    assert worker.status()["phase"] == "Running"


async def test_a_restarted_agent_continues_a_sleep_and_a_reboot_repeats_the_order(node: Any) -> None:
    await node.start(mesh_pod())
    await node.time.advance(6)
    await node.restart()
    await node.time.advance(3)
    assert await running(node) == {"proxy"}
    await node.time.advance(1)
    assert await running(node) == {"proxy", "main"}
    await reboot(node)
    assert await running(node) == {"proxy"}
    await node.time.advance(10)
    assert await running(node) == {"proxy", "main"}


async def test_a_container_starts_with_the_image_that_it_was_given_while_it_waited(node: Any) -> None:
    document = mesh_pod()
    worker = await node.start(document)
    document["spec"]["containers"][1]["image"] = "nginx"
    await node.update(worker, document)
    await node.time.advance(10)
    assert "nginx" in (await node.running("main")).image


async def test_a_hanging_post_start_hook_takes_only_half_of_the_grace_period(node: Any) -> None:
    worker = await node.start(mesh_pod())
    worker.stop(8)
    await node.time.advance(3)
    assert signalled(node) == []
    await node.time.advance(1)
    assert (signalled(node), worker.torn_down, len(node.runtime.specs)) == (["proxy"], True, 1)


def add_route(node: Any, hold: int = 30) -> None:
    """Add a route to the pods with the label app=web."""
    objects = node.host.assignments.objects
    service = {"metadata": {"name": "web", "namespace": "default"}, "spec": {"selector": {"app": "web"}}}
    objects["Service"]["default/web"] = Service.from_dict(service)
    route = Route(name="ingress/default/web", backends=(Backend(service="default/web"),), hold=hold)
    objects[ProxyHost.KIND]["80/example.com"] = ProxyHost(routes=(route,))


def app_pod(app: str = "web", **fields: Any) -> dict[str, Any]:
    return make_pod(metadata={"labels": {"app": app}}, containers=[container("main", **fields)])


def deleted(document: dict[str, Any], grace: int = 30) -> dict[str, Any]:
    deletion = {"deletionTimestamp": "2026-01-01T00:00:30Z", "deletionGracePeriodSeconds": grace}
    return {**document, "metadata": {**document["metadata"], **deletion}}


@pytest.mark.parametrize(
    ("fields", "grace", "delay"),
    [({}, 30, 1.0), ({}, 5, 1.0), ({}, 3, 0.6), (sleep("preStop", 2), 30, 2.0)],
)
async def test_a_deleted_pod_behind_a_holding_route_gets_its_stop_signal_later(
    node: Any, fields: dict[str, Any], grace: int, delay: float
) -> None:
    add_route(node)
    document = app_pod(**fields)
    await node.update(await node.start(document), deleted(document, grace))
    await node.time.advance(delay - 0.01)
    assert signalled(node) == []
    await node.time.advance(0.02)
    assert signalled(node) == ["main"]


@pytest.mark.parametrize(("hold", "app", "grace"), [(0, "web", 30), (30, "other", 30), (30, "web", 0)])
async def test_other_deleted_pods_get_their_stop_signal_at_once(node: Any, hold: int, app: str, grace: int) -> None:
    add_route(node, hold)
    document = app_pod(app)
    await node.update(await node.start(document), deleted(document, grace))
    await node.time.advance(0.01)
    assert signalled(node) == ["main"]


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_holding_route_does_not_delay_an_eviction_or_shutdown(node: Any, is_deleted: bool) -> None:
    add_route(node)
    document = app_pod()
    worker = await node.start(document)
    if is_deleted:
        await node.update(worker, deleted(document))
    worker.end("Evicted", "The node was low on memory.", 10)
    await node.time.advance(0.01)
    assert signalled(node) == ["main"]


async def test_a_debug_container_starts_beside_an_init_container_which_is_not_ready(node: Any) -> None:
    worker = await node.start(make_pod(initContainers=[container("init")], ephemeralContainers=[container("debug")]))
    assert await running(node) == {"init", "debug"}
    assert not statuses(worker)["init"]["ready"]


async def test_a_shorter_grace_period_survives_a_restart_of_the_agent(node: Any) -> None:
    node.runtime.obeys_signals = False
    worker = await node.start(make_pod())
    for grace in (100, 10, 50):
        worker.stop(grace)
        await node.time.advance(1)
    await node.restart()
    await node.time.advance(7)
    assert await running(node) == {"main"}
    await node.time.advance(1)
    assert (await running(node), signalled(node)) == (set(), ["main"])


async def test_a_failed_liveness_probe_keeps_its_own_grace_period_when_the_agent_restarts(node: Any) -> None:
    node.runtime.obeys_signals = False
    fail_probes(node)
    await node.start(make_pod(containers=[container("main", **probe("liveness", terminationGracePeriodSeconds=5))]))
    node.runtime.on_exec = lambda *_: (0, b"", b"")
    await node.time.advance(2)
    (worker,) = (await node.restart()).values()
    await node.time.advance(2)
    assert worker.status()["containerStatuses"][0]["restartCount"] == 0
    await node.time.advance(1)
    assert worker.status()["containerStatuses"][0]["restartCount"] == 1


@pytest.mark.parametrize(("handles_signal", "seconds"), [(True, 2), (False, 0)])
async def test_without_a_grace_period_only_a_process_that_handles_its_signal_gets_time(
    node: Any, monkeypatch: pytest.MonkeyPatch, handles_signal: bool, seconds: int
) -> None:
    monkeypatch.setattr(node.runtime, "signal", lambda _: asyncio.sleep(0, handles_signal))
    worker = await node.start(make_pod())
    began = node.time.clock.monotonic()
    worker.stop(0)
    await node.time.advance(0)
    await node.until(lambda: worker.torn_down)
    assert node.time.clock.monotonic() - began == seconds


async def test_fencing_kills_at_once_without_hooks_or_order(node: Any) -> None:
    hook = {"lifecycle": {"preStop": {"exec": {"command": ["bye"]}}}}
    worker = await node.start(make_pod(initContainers=[container("sidecar", "Always", **hook)]))
    worker.end("NodeLost", "fenced", 0, force=True)
    assert (await running(node), signalled(node), node.runtime.execs) == (set(), [], [])


async def test_a_pre_stop_hook_that_is_cut_off_is_reported(node: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(httpclient, "get", lambda *_, **__: asyncio.Event().wait())
    worker = await node.start(
        make_pod(containers=[container("main", lifecycle={"preStop": {"httpGet": {"port": 80}}})])
    )
    worker.stop(5)
    await node.time.advance(5)
    assert worker.torn_down
    await node.time.advance(1)
    assert node.messages("FailedPreStopHook") == ["PreStopHook failed: it did not finish in time"]


async def test_a_probe_passes_although_its_child_keeps_the_output_open(node: Any, monkeypatch: Any) -> None:
    """Releasing such a process takes longer than the probe's timeout, which runs on the event loop's clock."""
    released = asyncio.Event()

    async def release_slowly(*_: object) -> None:
        await asyncio.sleep(1.1)
        released.set()

    monkeypatch.setattr(FakeProcess, "__aexit__", release_slowly)
    worker = await node.start(make_pod(containers=[container("main", **probe("readiness", timeoutSeconds=1))]))
    async with asyncio.timeout(30):
        while not (released.is_set() or node.messages("Unhealthy")):
            await asyncio.sleep(0.05)
    await node.time.advance(0)
    assert worker.status()["containerStatuses"][0]["ready"]


async def test_a_stop_does_not_wait_for_a_probes_process(node: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FakeProcess, "wait", lambda _: node.time.sleep(99))
    monkeypatch.setattr(FakeProcess, "__aexit__", lambda *_: node.time.sleep(5))
    worker = await node.start(make_pod(containers=[container("main", **probe("liveness", timeoutSeconds=99))]))
    worker.stop(30)
    await node.time.advance(1)
    assert signalled(node) == ["main"]


async def test_a_sidecar_that_never_passed_its_startup_probe_gets_its_signal(node: Any) -> None:
    """kubernetes/kubernetes#125880"""
    fail_probes(node)
    sidecars = [container(name, "Always", **probe("startup", failureThreshold=99)) for name in ("first", "second")]
    worker = await node.start(make_pod(initContainers=sidecars))
    worker.stop(600)
    await node.time.advance(0)
    assert (signalled(node), worker.torn_down) == (["first"], True)


async def test_a_sidecar_that_fails_once_is_probed_again_in_a_pod_that_never_restarts(node: Any) -> None:
    """kubernetes/kubernetes#132826"""
    fail_probes(node)
    sidecar = container("sidecar", "Always", **probe("startup", failureThreshold=99))
    await node.start(make_pod(restartPolicy="Never", initContainers=[sidecar]))
    node.runtime.on_exec = lambda *_: (0, b"", b"")
    await node.exit("sidecar", 1)
    await node.time.advance(1)
    assert await running(node) == {"sidecar", "main"}


async def test_a_container_restarts_beside_a_sidecar_that_the_previous_agent_probed(node: Any) -> None:
    """kubernetes/kubernetes#137146"""
    await node.start(make_pod(initContainers=[container("sidecar", "Always", **probe("startup"))]))
    await node.time.advance(0)
    fail_probes(node)
    (worker,) = (await node.restart()).values()
    await node.exit("main", 1)
    await node.time.advance(1)
    assert {name: status["restartCount"] for name, status in statuses(worker).items()} == {"sidecar": 0, "main": 1}


async def test_a_sidecars_liveness_probe_ends_when_its_pod_begins_to_stop(node: Any) -> None:
    """kubernetes/kubernetes#141766"""
    sidecar, main = container("sidecar", "Always", **probe("liveness")), container("main", **sleep("preStop", 20))
    worker = await node.start(make_pod(initContainers=[sidecar], containers=[main]))
    await node.time.advance(1)
    worker.stop(30)
    fail_probes(node)
    await node.time.advance(5)
    await node.restart()
    await node.time.advance(14)
    assert signalled(node) == []
    await node.time.advance(1)
    assert signalled(node) == ["main", "sidecar"]


async def test_a_pod_ends_when_its_container_exits_during_the_pre_stop_hook(node: Any) -> None:
    """kubernetes/kubernetes#40036"""
    worker = await node.start(make_pod(containers=[container("main", **sleep("preStop", 20), **probe("readiness"))]))
    worker.stop(30)
    fail_probes(node)
    await node.time.advance(2)
    await node.exit("main")
    await node.time.advance(0)
    assert worker.torn_down


async def test_a_replacement_that_an_earlier_version_began_is_completed(node: Any) -> None:
    worker = await node.start(make_pod())
    worker.local.containers["main"].renewing = True  # version 0.6.0 recorded no more than this
    worker.save()
    (worker,) = (await node.restart()).values()
    await node.time.advance(0)
    assert (await running(node), worker.status()["containerStatuses"][0]["restartCount"]) == ({"main"}, 1)
