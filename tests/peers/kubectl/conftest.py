"""One small lab for all of kubectl's scenarios, and the kubectl versions that they run with.

The versions are whatever lies beside the `kubectl` on the PATH (`kubectl.1.27`, `kubectl.1.33`, …), the `kubectl`
itself, and Debian's `kubernetes-client` as `scripts/setup --dev` unpacked it. The oldest and the newest of them run every
scenario. The streams of the oldest are in `tests/e2e/clients/test_kubectl_streams.py`.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.labs import Shared, raised
from tests.e2e.raised import Lab
from tests.peers.kubectl.selection import SAMPLE_WITH_KUBECTL
from tests.peers.kubectl.versions import oldest_and_newest

SCENARIOS = Path(__file__).parent / "scenarios"


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "kubectl" in metafunc.fixturenames:
        versions = oldest_and_newest()
        plays = [
            pytest.param(
                kubectl,
                scenario,
                id=f"{scenario.relative_to(SCENARIOS).with_suffix('')}-{kubectl}",
                marks=[] if kubectl == versions[-1] and scenario.stem in SAMPLE_WITH_KUBECTL else [pytest.mark.release],
            )
            for kubectl in versions
            for scenario in sorted(SCENARIOS.glob("**/*.txt"))
        ]
        metafunc.parametrize(("kubectl", "scenario"), plays)


@pytest.fixture(scope="module")
def lab(shared: Shared, tmp_path_factory: pytest.TempPathFactory) -> Lab:
    """One member, two nodes."""
    twice = "--node-flag=--metrics-interval=2s"  # `kubectl top` waits for two samples
    return shared.lab("k", lambda: raised("k", 1, 2, tmp_path_factory.mktemp("steersman-kubectl"), twice))
