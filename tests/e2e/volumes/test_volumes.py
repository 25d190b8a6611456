"""Data stays while what serves it fails. More faults: ./check volumes."""

from __future__ import annotations

import pytest

from tests.e2e.raised import Lab
from tests.e2e.volumes.volumefaults import VolumeFaults


@pytest.mark.release
def test_a_deleted_claim_and_a_full_one_and_a_dead_agent_lose_nothing(lab: Lab, namespace: str) -> None:
    faults = VolumeFaults(lab, namespace)
    faults.start("bystander")
    before = faults.incarnation("bystander")
    faults.agent_dies_while_mounting()
    faults.claim_is_deleted()
    faults.volume_is_full()
    assert faults.incarnation("bystander") == before


def test_an_orphaned_volume_keeps_its_node_and_can_be_adopted_or_deleted(lab: Lab, namespace: str) -> None:
    VolumeFaults(lab, namespace).volume_is_orphaned()


@pytest.mark.release
def test_a_volume_recovers_from_a_full_disk(lab: Lab, namespace: str) -> None:
    VolumeFaults(lab, namespace).disk_is_full()
