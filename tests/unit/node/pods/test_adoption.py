"""A container that no longer runs is never reported as running or ready, even while its pod cannot be set up."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

import pytest

from steersman_node.pods.group import UNSUPERVISED_CHECK_S
from steersman_node.volumes.interface import VolumeError
from steersman_node.volumes.pods.volumes import Volumes
from tests.unit.node.conftest import make_pod
from tests.unit.node.pods.containers import container, reboot, running, statuses


def lose_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Volumes, "set_up", Mock(side_effect=VolumeError("data", "the disk is not mounted")))


def is_ready(worker: Any) -> bool:
    return any((entry["type"], entry["status"]) == ("Ready", "True") for entry in worker.status()["conditions"])


async def test_a_pod_without_its_volume_is_not_ready_after_a_reboot(node: Any, monkeypatch: Any) -> None:
    await node.start(make_pod())
    lose_disk(monkeypatch)
    worker = await reboot(node)
    assert not is_ready(worker)
    assert "running" not in worker.status()["containerStatuses"][0]["state"]
    monkeypatch.undo()
    await node.until(lambda: is_ready(worker))
    assert worker.status()["containerStatuses"][0]["restartCount"] == 1


async def test_reboots_do_not_add_up_to_a_crash_loop(node: Any) -> None:
    await node.start(make_pod())
    for _ in range(3):
        worker = await reboot(node)
        assert "running" in worker.status()["containerStatuses"][0]["state"]


async def test_a_pod_without_its_network_is_not_ready_after_a_reboot(node: Any) -> None:
    await node.start(make_pod())
    node.network.problem = OSError("no bridge")
    assert not is_ready(await reboot(node))


async def test_a_pod_that_never_restarts_fails_without_waiting_for_its_volume(node: Any, monkeypatch: Any) -> None:
    await node.start(make_pod(restartPolicy="Never"))
    lose_disk(monkeypatch)
    worker = await reboot(node)
    assert (worker.status()["phase"], worker.torn_down) == ("Failed", True)


async def test_an_exit_is_reported_while_a_restarted_agent_waits_for_a_volume(node: Any, monkeypatch: Any) -> None:
    await node.start(make_pod())
    lose_disk(monkeypatch)
    (worker,) = (await node.restart()).values()
    assert is_ready(worker)
    await node.exit(code=3)
    await node.time.advance(UNSUPERVISED_CHECK_S)
    assert not is_ready(worker)
    assert worker.status()["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 3


async def test_a_sidecar_is_not_ready_while_the_init_container_before_it_runs_again(node: Any) -> None:
    await node.start(make_pod(initContainers=[container("first"), container("proxy", restartPolicy="Always")]))
    await node.exit("first")
    worker = await reboot(node)
    assert await running(node) == {"first"}
    assert not statuses(worker)["proxy"]["ready"]


async def test_a_pod_counts_as_new_to_its_volumes_in_every_attempt_after_a_reboot(node: Any, monkeypatch: Any) -> None:
    await node.start(make_pod(volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]))
    lose_disk(monkeypatch)
    await node.restart()
    assert Volumes.set_up.call_args.args[1].is_running
    lose_disk(monkeypatch)
    await reboot(node)
    await node.until(lambda: Volumes.set_up.call_count > 1)
    assert not any(call.args[1].is_running for call in Volumes.set_up.call_args_list)
