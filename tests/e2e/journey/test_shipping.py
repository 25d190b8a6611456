"""Two users ship good, bad, simultaneous and killed Compose releases of nginx, Django and PostgreSQL under load.

A small cluster runs only the project of `shop/`, without monitoring and backups. Nodes are drained and switched off
meanwhile. The method is that of `test_journey.py`.

    ./check tests/e2e/journey/test_shipping.py -s -k 'not installed' --seed 7 --scale 5
"""

from __future__ import annotations

import pytest

from tests.e2e.journey.cluster import Cluster, InstalledCluster, LabCluster
from tests.e2e.journey.run import Options, assert_harmless
from tests.support import depth

pytestmark = [pytest.mark.release, pytest.mark.no_retry, pytest.mark.needs("postgresql"), pytest.mark.timeout(3600)]


@pytest.mark.parametrize(("kind", "releases"), [(LabCluster, 20), (InstalledCluster, 5)], ids=["lab", "installed"])
def test_releases_do_no_harm(kind: type[Cluster], releases: int) -> None:
    assert_harmless(kind, Options(1 + depth.seed(), releases=depth.scaled(releases)))
