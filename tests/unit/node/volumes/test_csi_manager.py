"""What the CSI manager reports about volumes."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import jwt
import msgspec
import pytest

from steersman.clock import ManualClock
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.sources import ConfigError
from steersman_node.host.isolation import in_thread
from steersman_node.state.tokens import TokenError
from steersman_node.volumes.csi import manager as csi_manager
from steersman_node.volumes.csi.manager import CSIManager
from steersman_node.volumes.csi.records import Records, Target, VolumeRecord
from steersman_node.volumes.plugin import NotReadyYetError
from tests.support.patience import until


async def test_an_expansion_on_the_node_ends_with_an_event_about_the_claim(tmp_path: Path) -> None:
    reporter, documents = Mock(), list[bytes]()
    events = EventRecorder("node-1", ManualClock(), documents.append)
    manager = CSIManager(
        "node-1",
        tmp_path,
        tmp_path,
        "boot",
        reporter,
        events,
        {},
        Mock(),
        Mock(),
        in_thread,
        asyncio.sleep,
        on_drivers_changed=Mock(),
    )
    manager.start()
    claim = PersistentVolumeClaim.from_dict({"metadata": {"namespace": "shop", "name": "data", "uid": "1"}})
    await in_thread(manager.expanded, claim, "2Gi")
    await until(lambda: documents)
    event = msgspec.json.decode(documents[0])
    assert (event["reason"], event["involvedObject"]["name"]) == ("FileSystemResizeSuccessful", "data")
    assert reporter.expansion_changed.call_args.args[0].capacity == "2Gi"


async def test_a_driver_gets_the_pods_token_for_its_own_audience(tmp_path: Path) -> None:
    token, pod = jwt.encode({"iat": 0, "exp": 600}, jwt.Key.load("k" * 32, "HS256")), Mock()
    tokens = Mock(get=AsyncMock(side_effect=[token, TokenError("forbidden")]))
    manager = CSIManager(
        "n",
        tmp_path,
        tmp_path,
        "boot",
        Mock(),
        Mock(),
        {},
        tokens,
        Mock(),
        in_thread,
        asyncio.sleep,
        on_drivers_changed=Mock(),
    )
    manager.start()
    assert await in_thread(manager.token, pod, "vault", 600) == (token, "1970-01-01T00:10:00Z")
    tokens.get.assert_called_once_with(pod, ("vault", 600))
    with pytest.raises(ConfigError, match="failed to fetch token: forbidden"):
        await in_thread(manager.token, pod, "vault", 600)


def restarted(tmp_path: Path, record: VolumeRecord, monkeypatch: pytest.MonkeyPatch) -> CSIManager:
    """Return a manager that finds a record of the previous agent, and does not wait for the control plane."""
    monkeypatch.setattr(csi_manager, "CONTROL_PLANE_TIMEOUT_S", 0.0)
    Records(tmp_path / "csi", "boot").save(record)
    return CSIManager(
        "n",
        tmp_path,
        tmp_path,
        "boot",
        Mock(),
        Mock(),
        {},
        Mock(),
        Mock(),
        in_thread,
        asyncio.sleep,
        on_drivers_changed=Mock(),
    )


@pytest.mark.parametrize("staged", ["", "begun", "done"])
def test_a_new_agent_mounts_an_attached_volume_only_after_an_acknowledgement(tmp_path, monkeypatch, staged) -> None:
    """While the node was off, the volume may have been detached by force, and attached to another node."""
    record = VolumeRecord("disks", "7", "boot", attached=True, staged=staged, targets={"pod": Target("/target")})
    manager = restarted(tmp_path, record, monkeypatch)
    status = msgspec.json.encode({"volumesInUse": manager.in_use()})
    with pytest.raises(NotReadyYetError):
        manager.announce(record.in_use)
    manager.status_stored(status)
    manager.announce(record.in_use)


def test_an_acknowledgement_does_not_count_after_a_newer_status_without_the_volume(tmp_path: Path, monkeypatch) -> None:
    record = VolumeRecord("disks", "7", "boot", attached=True, targets={"pod": Target(f"{tmp_path}/pods/pod")})
    manager = restarted(tmp_path, record, monkeypatch)
    in_flight = msgspec.json.encode({"volumesInUse": manager.in_use()})
    manager.plugin.tear_down("pod")
    assert manager.in_use() == []
    manager.status_stored(in_flight)
    with pytest.raises(NotReadyYetError):
        manager.announce(record.in_use)
