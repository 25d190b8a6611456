"""How often volumes are measured, and where their usage is reported."""

from __future__ import annotations

import asyncio
from typing import Any, cast
from unittest.mock import Mock

import pytest

from steersman.clock import ManualClock
from steersman.types import Pod
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.local import PROVISIONED_BY, PROVISIONER
from steersman_node.metrics.claims import ClaimUsage
from steersman_node.state.assignments import Assignments
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.plugin import VolumeUsage
from steersman_node.volumes.pods.volumes import Volumes
from tests.unit.node.conftest import ManualTime, at_once


class Tree:
    """A directory that takes its time to be walked."""

    def __init__(self, clock: ManualClock) -> None:
        self._clock = clock
        self.walks = 0

    def measure(self, _pod: Pod, _volume: Any) -> VolumeUsage:
        self.walks += 1
        self._clock.advance(2.0)
        return VolumeUsage(1 << 20, 3 << 20, 0, 100, 60, 40, enforced=False)


async def test_a_volume_that_takes_long_to_measure_is_measured_seldom(pod: Any) -> None:
    clock, events = ManualClock(), list[bytes]()
    held, tree = Assignments(), Tree(clock)
    user = Pod.from_dict(pod(volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]))
    held.pods[user.key] = user
    claim = {"metadata": {"namespace": "default", "name": "data", "uid": "c"}, "spec": {"volumeName": "pv"}}
    held.claims["default/data"] = PersistentVolumeClaim.from_dict(claim)
    spec = {"local": {}, "capacity": {"storage": "9Ti"}}  # a refused expansion, which no restart would finish
    volume = {"metadata": {"name": "pv", "annotations": {PROVISIONED_BY: PROVISIONER}}, "spec": spec}
    held.volumes["pv"] = PersistentVolume.from_dict(volume)
    recorder = EventRecorder("n", clock, events.append)
    usage = ClaimUsage(held, cast(Volumes, tree), recorder, at_once, clock, ManualTime().sleep)
    await usage.measure_due_claims()
    clock.advance(190.0)
    await usage.measure_due_claims()
    assert tree.walks == 1
    clock.advance(10.0)
    await usage.measure_due_claims()
    assert tree.walks == 2
    (sample,) = usage.samples()
    assert (sample.name, sample.used_bytes, sample.watched_only) == ("data", 3 << 20, True)
    (stats,) = usage.of_pod(user.key)
    assert stats["pvcRef"] == {"name": "data", "namespace": "default"}
    assert b"uses 3Mi, which exceeds its capacity of 1Mi" in events[0]
    assert not any(b"Restart its pods" in event for event in events)


async def test_a_failing_driver_or_a_vanishing_claim_does_not_hide_other_claims(pod: Any) -> None:
    assignments, names = Assignments(), ("failing", "vanishing", "healthy")
    user = Pod.from_dict(pod(volumes=[{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names]))
    assignments.pods[user.key] = user
    for name in names:
        assignments.claims[f"default/{name}"] = PersistentVolumeClaim.from_dict({"metadata": {"name": name}})

    def measure(_pod: Pod, volume: Any) -> VolumeUsage:
        if volume.name == "failing":
            raise ConfigError("the driver is not registered")
        assignments.claims.pop("default/vanishing", None)
        return VolumeUsage(2, 1, 1, 2, 1, 1)

    usage = ClaimUsage(assignments, Mock(measure=measure), Mock(), at_once, ManualClock(), ManualTime().sleep)
    await usage.measure_due_claims()
    assert [sample.name for sample in usage.samples()] == ["healthy"]


async def test_a_hanging_volume_delays_no_other_and_keeps_one_thread(pod: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("steersman_node.metrics.claims.WAIT_S", 0, raising=False)
    assignments, names = Assignments(), ("hanging", "healthy")
    user = Pod.from_dict(pod(volumes=[{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names]))
    assignments.pods[user.key] = user
    for name in names:
        assignments.claims[f"default/{name}"] = PersistentVolumeClaim.from_dict({"metadata": {"name": name}})
    threads, responds = list[str](), asyncio.Event()

    async def in_thread(_measure: Any, _pod: Pod, volume: Any) -> VolumeUsage:
        threads.append(volume.name)
        if volume.name == "hanging":
            await responds.wait()
        return VolumeUsage(2, 1, 1, 0, 0, 0, enforced=True)

    usage = ClaimUsage(assignments, Mock(), Mock(), in_thread, ManualClock(), ManualTime().sleep)
    for _ in range(2):
        await usage.measure_due_claims()
    assert ([sample.name for sample in usage.samples()], threads.count("hanging")) == (["healthy"], 1)
    responds.set()
    for _ in range(2):
        await usage.measure_due_claims()
    assert len(usage.samples()) == 2
