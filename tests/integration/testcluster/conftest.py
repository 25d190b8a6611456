"""One test cluster for the tests that need not start their own."""

from collections.abc import Iterator

import pytest

from steersman.testing import Cluster, local_cluster
from tests.support.testclusters import definition


@pytest.fixture(scope="package")
def started() -> Iterator[Cluster]:
    with local_cluster(manifests=[definition("Widget")]) as cluster:
        yield cluster


@pytest.fixture
def cluster(started: Cluster) -> Iterator[Cluster]:
    yield started
    started.reset()
    started.take_warnings()
