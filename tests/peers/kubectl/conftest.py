"""One small lab for all of kubectl's scenarios, and the kubectl versions that they run with.

The versions are whatever lies beside the `kubectl` on the PATH (`kubectl.1.27`, `kubectl.1.33`, …), the `kubectl`
itself, and Debian's `kubernetes-client` as `scripts/setup --dev` unpacked it. The newest of them runs every scenario,
the oldest those in which it asks the server in another way (`selection`; its streams are in
`tests/e2e/clients/test_kubectl_streams.py`); with STEERSMAN_KUBECTL=both these two run each scenario, with `all` every
version does, and with `1.29` that one. With STEERSMAN_E2E_STORE=etcd the lab's control plane is on etcd
(`tests/e2e/cluster/test_etcd_store.py` always runs a few there).
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.e2e.labs import Shared, raised
from tests.e2e.raised import Lab
from tests.peers.kubectl.selection import WITH_OLDEST_KUBECTL, is_slow_with_kubectl
from tests.peers.kubectl.versions import chosen

SCENARIOS = Path(__file__).parent / "scenarios"


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "kubectl" in metafunc.fixturenames:
        wish = os.environ.get("STEERSMAN_KUBECTL", "")
        versions = chosen(wish)
        plays = [
            pytest.param(
                kubectl,
                scenario,
                id=f"{scenario.relative_to(SCENARIOS).with_suffix('')}-{kubectl}",
                marks=[pytest.mark.release]
                if is_slow_with_kubectl(scenario, is_newest=kubectl == versions[-1])
                else [],
            )
            for kubectl in versions
            for scenario in sorted(SCENARIOS.glob("**/*.txt"))
            if wish or kubectl == versions[-1] or scenario.stem in WITH_OLDEST_KUBECTL
        ]
        metafunc.parametrize(("kubectl", "scenario"), plays)


@pytest.fixture(scope="module")
def lab(shared: Shared, tmp_path_factory: pytest.TempPathFactory) -> Lab:
    """One member, two nodes."""
    twice = "--node-flag=--metrics-interval=2s"  # `kubectl top` waits for two samples
    return shared.lab("k", lambda: raised("k", 1, 2, tmp_path_factory.mktemp("steersman-kubectl"), twice))
