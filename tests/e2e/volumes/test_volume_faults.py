"""Volumes keep their data while nodes are drained and fail. `test_volumes.py` has the faults that leave the hosts up."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.labs import raised
from tests.e2e.volumes.volumefaults import VolumeFaults

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def faults(tmp_path_factory: pytest.TempPathFactory) -> Iterator[VolumeFaults]:
    with raised("v", 1, 2, tmp_path_factory.mktemp("volumes"), "--offline", "--shared-storage") as lab:
        faults = VolumeFaults(lab, "default")
        faults.start("writer", "bystander")
        yield faults


def test_a_pod_waits_for_the_drained_node_that_has_its_data(faults: VolumeFaults) -> None:
    with faults.sparing_bystander():
        faults.node_is_drained()


def test_a_second_pod_waits_for_a_read_write_once_pod_claim(faults: VolumeFaults) -> None:
    with faults.sparing_bystander():
        faults.two_want_one()


def test_a_power_cut_loses_no_synced_row(faults: VolumeFaults) -> None:
    faults.power_is_cut()


def test_a_fenced_pod_on_shared_storage_leaves_a_lost_node_with_its_data(faults: VolumeFaults) -> None:
    faults.node_is_lost()
