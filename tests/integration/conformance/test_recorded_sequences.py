"""A member answers sequences of requests as Kubernetes did: see docs/internals/differential.md."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from tests.differential import recording, results, servers
from tests.differential.areas.definitions import DEFINITIONS
from tests.differential.engine.client import Cluster
from tests.differential.engine.runner import Clusters
from tests.differential.inputs.corpus import Corpus
from tests.differential.webhooks.server import serving

THREADS = 16  # most of a sequence's time is the second before it repeats its last write


@pytest.fixture(scope="module")
def steersman(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clusters]:
    directory = tmp_path_factory.mktemp("recorded")
    servers.create_certificates(directory)
    with (
        servers.member(directory) as kubeconfig,
        closing(Cluster(kubeconfig, serves_grpc=True)) as member,
        serving() as webhooks,
    ):
        for definition in Corpus().definitions:
            assert member.request("POST", DEFINITIONS, definition).ok
        yield Clusters(webhooks, member)


@pytest.mark.sample(2)
@pytest.mark.parametrize("area", recording.SEQUENCES_BY_AREA)
def test_responses_equal_those_recorded_from_kubernetes(steersman: Clusters, area: str) -> None:
    recordings = [recorded for recorded in recording.load() if recorded.area == area]
    assert len(recordings) >= recording.SEQUENCES_BY_AREA[area] / 2
    with ThreadPoolExecutor(THREADS) as pool:
        outcomes = list(pool.map(partial(recording.verify, steersman), recordings))
    if any(outcome.failed for outcome in outcomes):
        pytest.fail(results.report(outcomes), pytrace=False)
