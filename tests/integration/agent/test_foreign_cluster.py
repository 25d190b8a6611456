"""An agent meets a second, empty cluster that has the CA and the address of its own."""

from __future__ import annotations

import datetime as dt
import shutil
from pathlib import Path
from typing import Any

import pytest

from steersman.clock import ManualClock
from steersman.types import Node
from steersman_control.ca.files import create_ca, create_member
from tests.support.patience import until

REFUSAL = "belongs to a different cluster"


@pytest.fixture
async def container(plane: Any, host: Any) -> Any:
    """The running container of a pod in the agent's own cluster."""
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))
    (container,) = await host.running()
    return container


async def found_second_cluster(plane: Any) -> Any:
    """Return the first cluster's store."""
    first = plane.store
    await plane.stop()
    plane.use_store(None, ManualClock(plane.clock.now() + dt.timedelta(seconds=2)))
    await plane.start()
    return first


@pytest.mark.sample(2)
@pytest.mark.parametrize("case", ["running", "restarted", "joined again", "revoked", "unchecked"])
async def test_pods_keep_running_until_the_nodes_own_cluster_is_back(
    plane: Any, host: Any, container: Any, case: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    if case != "running":
        await host.kill()
    own_store = await found_second_cluster(plane)
    match case:
        case "joined again":
            (host.data / "identity.json").unlink()
        case "revoked":
            await plane.client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": host.name}})
            await plane.client.delete(Node, host.name)
        case "unchecked":
            monkeypatch.setattr(plane.sessions.identity, "check", lambda *_: None)
    if case != "running":
        await host.start()

    def has_complained() -> bool:
        return any(record.levelname == "ERROR" and REFUSAL in record.message for record in caplog.records)

    async def has_reacted() -> bool:
        return has_complained() or not await host.running()

    await until(has_reacted)
    assert await host.running() == [container]
    assert not host.agent.parts.control.revoked
    if case != "unchecked":
        assert not (await plane.client.list(Node)).items

        async def has_event() -> bool:
            return REFUSAL in str((await plane.client.list("events", "default")).items)

        await until(has_event)

    await plane.stop()
    plane.use_store(own_store)
    await plane.start()
    await plane.run_pod("next")
    await until(lambda: plane.ready("next"))
    assert container in await host.running()


@pytest.mark.release
@pytest.mark.parametrize("has_new_ca", [False, True])
async def test_an_administrator_can_move_the_node(
    plane: Any, host: Any, container: Any, tmp_path: Path, has_new_ca: bool
) -> None:
    await host.kill()
    if has_new_ca:
        shutil.rmtree(plane.pki.path)
        plane.authority = create_ca(tmp_path / "new-ca", plane.clock)
        create_member(plane.pki.path, tmp_path / "new-ca", "control-1", ["127.0.0.1"], plane.clock)
    else:
        for name in ("cluster-uid", "identity.json"):
            (host.data / name).unlink()
    await found_second_cluster(plane)
    await host.start()
    await plane.run_pod("next")
    await until(lambda: plane.ready("next"))
    uid = (await plane.client.get("namespaces", "kube-system"))["metadata"]["uid"]
    assert (host.data / "cluster-uid").read_text().strip() == uid


async def test_a_leader_that_names_no_cluster_is_accepted_and_changes_no_record(
    plane: Any, host: Any, container: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    recorded = (host.data / "cluster-uid").read_text()
    await host.kill()
    await plane.resign()
    monkeypatch.setattr(plane.sessions.identity, "uid", lambda: "")
    plane.lead()
    await host.start()
    await until(lambda: host.agent.parts.control.connected)
    assert (host.data / "cluster-uid").read_text() == recorded
