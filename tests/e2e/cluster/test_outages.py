"""Applications keep serving while the cluster's components fail. `outages.py` has the faults."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from steersman_lab import faults
from tests.e2e.cluster.outages import FAULTS, Fault, Outages
from tests.e2e.labs import raised
from tests.support import depth

AWAY_S = depth.scaled(60)  # the control plane is unavailable for this long
DISK_BYTES = 768 << 20  # of the node that is filled: what its pods need, and some more

pytestmark = [pytest.mark.release, pytest.mark.no_retry]


@pytest.fixture(scope="module")
def outages(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Outages]:
    with (
        raised("o", 3, 3, tmp_path_factory.mktemp("outages"), "--offline") as lab,
        faults.small_disk(lab.topology, lab.topology.workers[-1], DISK_BYTES),
    ):
        lab.settle()
        outages = Outages(lab, AWAY_S)
        outages.prepare()
        yield outages


@pytest.mark.parametrize("fault", FAULTS)
def test_no_request_fails_and_no_container_restarts(outages: Outages, fault: Fault) -> None:
    outages.assert_unnoticed(fault)
