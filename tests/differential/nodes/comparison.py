"""Runs cases on the kubelet and on the agent at the same time, and once more where they differ."""

from __future__ import annotations

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.peers.systems.kubernetes_api import KubernetesApi
from bench.peers.systems.ours import Steersman
from tests.differential.nodes import clusters
from tests.differential.nodes.answers import Answers
from tests.differential.nodes.cases import Case
from tests.differential.nodes.clusters import Kubelet
from tests.differential.nodes.recording import record
from tests.differential.nodes.results import Result, judge

RUNS = 2  # of a case that differs, on each system
PODS_AT_ONCE = 14  # on each node


class Comparison:
    """Each round starts new clusters, below `directory`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._answers = {kind: Answers(directory / f"{kind.name}-recordings") for kind in (Kubelet, Steersman)}
        self._stopping = threading.Event()

    def run(self, cases: list[Case]) -> list[Result]:
        """Return the results of the cases that Kubernetes was able to run."""
        self._record(cases, 1)
        suspects = {result.seed for result in self._results(cases) if result.unlisted}
        self._record([case for case in cases if case.seed in suspects], RUNS)
        return self._results(cases)

    def _results(self, cases: list[Case]) -> list[Result]:
        theirs = self._answers[Kubelet]
        ours = self._answers[Steersman]
        return [judge(case, theirs.of(case), ours.of(case)) for case in cases if theirs.of(case)]

    def _record(self, cases: list[Case], run: int) -> None:
        if not cases:
            return
        with ThreadPoolExecutor() as pool:
            try:
                for future in [pool.submit(self._record_on, kind, cases, run) for kind in self._answers]:
                    future.result()
            except BaseException:
                self._stopping.set()
                raise

    def _record_on(self, kind: type[KubernetesApi], cases: list[Case], run: int) -> None:
        print(f"{kind.name}: running {len(cases)} pods", flush=True)
        directory = self._directory / f"{kind.name}-{run}"
        with clusters.started(kind, directory) as node, ThreadPoolExecutor(PODS_AT_ONCE) as pool:
            if kind is Kubelet and not node.has_user_namespaces():
                cases = [case for case in cases if case.pod["spec"].get("hostUsers", True)]

            def record_case(case: Case) -> None:
                if not self._stopping.is_set():
                    self._answers[kind].add(case, record(node, case))

            list(pool.map(record_case, cases))
        shutil.rmtree(directory / "lib")
