"""Generated pods see and do the same under the agent as under the kubelet. `tests/differential/nodes` has the method.

Pods with `hostUsers: false` are compared only with runc 1.2 or newer. The report counts those that it skipped.
"""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.differential.nodes import clusters
from tests.differential.nodes.cases import generate
from tests.differential.nodes.comparison import Comparison
from tests.differential.nodes.results import report
from tests.support import depth

pytestmark = [
    pytest.mark.release,
    pytest.mark.no_retry,
    pytest.mark.needs("kubelet", "containerd2"),
    pytest.mark.timeout(1800),
]


def test_generated_pods_have_no_unlisted_difference(hosts_directory: Path) -> None:
    cases = {seed: generate(seed) for seed in depth.seeds(40)}
    clusters.wrap_runc(hosts_directory)
    results = Comparison(hosts_directory).run(list(cases.values()))
    print(report(results))
    if skipped := len(cases) - len(results):
        print(f"{skipped} pods were not compared: the kubelet's user namespaces need runc 1.2 and Linux 6.3")
    differing = [result.seed for result in results if result.unlisted]
    for seed in differing:
        print(f"\nThe pod of seed {seed}:\n{cases[seed].text}")
    assert results
    assert differing == []
    shutil.rmtree(hosts_directory)
