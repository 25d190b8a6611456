"""Clients of exec, attach and port forwarding close at every step, on Kubernetes and on Steersman.

Steersman must keep its promises in every case. Kubernetes may achieve less, but never more: it can lose input, it blocks
a command whose output nobody reads, and with containerd 2 it often kills the command of a lost connection.
"""

from __future__ import annotations

import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from bench.peers.systems.kubernetes_api import KubernetesApi
from bench.peers.systems.ours import Steersman
from tests.differential.nodes import clusters, images
from tests.differential.streams.cases import EARLY_STEPS, Case, Outcome, Runner, generate
from tests.support import depth

pytestmark = [
    pytest.mark.release,
    pytest.mark.no_retry,
    pytest.mark.needs("kubelet", "containerd2"),
    pytest.mark.timeout(1800),
]

QUIET_S = 6.0  # longer than a script's pauses: outcomes that have not changed for this long are final


def record(kind: type[KubernetesApi], directory: Path, cases: list[Case]) -> tuple[dict[Case, Outcome], list[str]]:
    """Return the outcomes, and the scripts that have not ended."""
    with clusters.started(kind, directory / kind.name) as node:
        node.api.create_namespace("streams")
        runner = Runner(node.api, "streams", images.reference("plain"))
        runner.run(cases)
        earlier = None
        while (outcomes := runner.outcomes(cases)) != earlier:
            earlier = outcomes
            time.sleep(QUIET_S)
        return outcomes, runner.leftovers()


def faults(case: Case, theirs: Outcome, ours: Outcome) -> list[str]:
    found = case.broken_promises(ours)
    if case.step not in EARLY_STEPS:  # there it is a race whether the command starts
        found += [fact for fact, value in vars(theirs).items() if value and not getattr(ours, fact)]
    return sorted(set(found))


def test_a_closing_client_achieves_no_less_than_on_kubernetes(hosts_directory: Path) -> None:
    cases = generate(depth.seed(), depth.scaled(56))
    with ThreadPoolExecutor() as pool:
        recordings = pool.map(lambda kind: record(kind, hosts_directory, cases), (clusters.Kubelet, Steersman))
        (theirs, _), (ours, leftovers) = recordings
    wrong = []
    for case in cases:
        if found := faults(case, theirs[case], ours[case]):
            wrong.append(f"{case} {', '.join(found)}\n  Kubernetes: {theirs[case]}\n  Steersman:  {ours[case]}")
    assert not wrong, "\n".join(wrong)
    assert leftovers == []
    shutil.rmtree(hosts_directory)
