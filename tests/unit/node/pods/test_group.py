"""A pod's containers start in order, and start again from the beginning for the action RestartAllContainers."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_node.pods import sandbox
from steersman_node.runtime.interface import RuntimeFailure
from tests.unit.node.conftest import make_pod, settle
from tests.unit.node.pods.containers import container, reboot, running, statuses


def rules(*actions: str, operator: str = "In", code: int = 42) -> dict[str, Any]:
    exit_codes = {"operator": operator, "values": [code]}
    return {"restartPolicyRules": [{"action": action, "exitCodes": exit_codes} for action in actions]}


def trainer(**rule: Any) -> dict[str, Any]:
    """A pod in which every container has a rule that restarts all containers."""
    restart_all = rules("RestartAllContainers", **rule)
    return make_pod(
        restartPolicy="Never",
        initContainers=[container("sidecar", "Always", **restart_all), container("init", "Never", **restart_all)],
        containers=[container("main", "Never", **restart_all), container("other", "Never", **restart_all)],
    )


def restart_counts(worker: Any) -> dict[str, int]:
    return {name: status["restartCount"] for name, status in statuses(worker).items()}


def restarting(worker: Any) -> str:
    return next(c["status"] for c in worker.status()["conditions"] if c["type"] == "AllContainersRestarting")


async def started(node: Any, document: dict[str, Any]) -> Any:
    worker = await node.start(document)
    await node.exit("init")
    assert await running(node) == {"sidecar", "main", "other"}
    return worker


@pytest.mark.parametrize("source", ["main", "sidecar"])
async def test_a_matching_exit_runs_the_pod_again_in_order_and_only_once(node: Any, source: str) -> None:
    worker = await started(node, trainer(operator="NotIn", code=0))  # the rule also matches the killed containers
    address = worker.status()["podIP"]
    await node.exit(source, 42)
    assert await running(node) == {"sidecar", "init"}
    assert statuses(worker)["other"]["state"]["waiting"]["reason"] == "RestartingAllContainers"
    await node.exit("init")
    assert await running(node) == {"sidecar", "main", "other"}
    assert restart_counts(worker) == {"sidecar": 1, "init": 1, "main": 1, "other": 1}
    assert statuses(worker)[source]["lastState"]["terminated"]["exitCode"] == 42
    assert statuses(worker)["other"]["lastState"]["terminated"]["reason"] == "RestartingAllContainers"
    assert (worker.status()["podIP"], restarting(worker)) == (address, "False")


async def test_an_init_container_restarts_only_the_containers_that_ran(node: Any) -> None:
    worker = await node.start(trainer())
    await node.exit("init", 42)
    assert (await running(node), worker.status()["phase"]) == ({"sidecar", "init"}, "Pending")
    await node.exit("init")
    assert restart_counts(worker) == {"sidecar": 1, "init": 1, "main": 0, "other": 0}


async def test_a_container_that_had_completed_runs_again(node: Any) -> None:
    await started(node, trainer())
    await node.exit("other")
    await node.exit("main", 42)
    await settle()
    await node.exit("init")
    assert await running(node) == {"sidecar", "main", "other"}


async def test_repeated_restarts_back_off(node: Any) -> None:
    worker = await started(node, trainer())
    for _ in range(2):
        await node.exit("main", 42)
        await settle()
        await node.exit("init")
    assert statuses(worker)["main"]["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    await node.time.advance(10)
    assert "main" in await running(node)


async def test_a_restarted_agent_completes_the_restart(node: Any) -> None:
    worker = await started(node, trainer())
    node.runtime.fail("stop", RuntimeFailure("Unavailable", "containerd is down"))
    await node.exit("main", 42)
    assert (restarting(worker), worker.status()["phase"]) == ("True", "Running")
    (worker,) = (await node.restart()).values()
    assert await running(node) == {"sidecar", "init"}
    await node.exit("init")
    assert set(restart_counts(worker).values()) == {1}


async def test_a_pod_that_is_stopped_during_a_restart_starts_nothing(node: Any) -> None:
    worker = await started(node, trainer())
    node.runtime.fail("stop", RuntimeFailure("Unavailable", "containerd is down"))
    await node.exit("main", 42)
    worker.stop(0.0)
    await node.until(lambda: worker.torn_down)
    assert (await running(node), set(restart_counts(worker).values())) == (set(), {0})


async def test_the_first_matching_rule_decides(node: Any) -> None:
    main = container("main", "Never", **rules("Restart", "RestartAllContainers"))
    worker = await node.start(make_pod(initContainers=[container("sidecar", "Always")], containers=[main]))
    await node.exit("main", 42)
    assert restart_counts(worker) == {"sidecar": 0, "main": 1}


async def test_a_restarted_agent_supervises_containers_while_their_sidecar_cannot_start(node: Any) -> None:
    await node.start(make_pod(initContainers=[container("sidecar", "Always")]))
    for _ in range(2):
        await node.exit("sidecar", 1)
    (worker,) = (await node.restart()).values()
    await node.exit("main", 1)
    assert statuses(worker)["sidecar"]["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert restart_counts(worker)["main"] == 1


async def test_init_containers_run_again_after_a_reboot_but_not_after_a_restart_of_the_agent(node: Any) -> None:
    await node.start(make_pod(initContainers=[container("first"), container("second")]))
    for name in ("first", "second"):
        await node.exit(name)
    await node.restart()
    assert await running(node) == {"main"}
    worker = await reboot(node)
    for name in ("first", "second"):
        assert await running(node) == {name}
        assert not statuses(worker)["main"]["ready"]
        await node.exit(name)
    assert await running(node) == {"main"}
    assert restart_counts(worker) == {"first": 1, "second": 1, "main": 1}


@pytest.mark.parametrize("is_answered", [True, False])
async def test_after_a_reboot_a_pod_with_a_claim_waits_briefly_for_the_control_plane(
    node: Any, monkeypatch: pytest.MonkeyPatch, is_answered: bool
) -> None:
    monkeypatch.setattr(sandbox, "claim_names", lambda _pod: {"data"})
    await node.start(make_pod())
    await reboot(node)
    await node.time.advance(1)
    assert await running(node) == set()
    node.assignments.synced = is_answered
    await node.time.advance(1 if is_answered else sandbox.ASSIGNMENTS_WAIT_S)
    assert await running(node) == {"main"}


async def test_a_reboot_does_not_run_the_init_containers_of_a_pod_that_never_restarts(node: Any) -> None:
    await node.start(make_pod(restartPolicy="Never", initContainers=[container("init")]))
    await node.exit("init")
    worker = await reboot(node)
    assert (worker.status()["phase"], restart_counts(worker)) == ("Failed", {"init": 0, "main": 0})
