"""Data stays while what serves it fails. `test_volume_faults.py` has the faults of whole nodes."""

from __future__ import annotations

import pytest

from tests.e2e.raised import Lab
from tests.e2e.volumes.volumefaults import VolumeFaults


@pytest.fixture
def faults(lab: Lab, namespace: str) -> VolumeFaults:
    faults = VolumeFaults(lab, namespace)
    faults.start("bystander")
    return faults


@pytest.mark.release
def test_a_deleted_claim_and_a_full_one_and_a_dead_agent_lose_nothing(faults: VolumeFaults) -> None:
    with faults.sparing_bystander():
        faults.agent_dies_while_mounting()
        faults.claim_is_deleted()
        faults.volume_is_full()


def test_an_orphaned_volume_keeps_its_node_and_can_be_adopted_or_deleted(faults: VolumeFaults) -> None:
    with faults.sparing_bystander():
        faults.volume_is_orphaned()


@pytest.mark.release
def test_a_volume_recovers_from_a_full_disk(faults: VolumeFaults) -> None:
    with faults.sparing_bystander():
        faults.disk_is_full()
