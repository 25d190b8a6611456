"""Starts the two control planes, with schedulers that retry a waiting pod as early as they can."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TextIO

from tests.differential import servers
from tests.differential.engine.client import Cluster
from tests.differential.scheduling.objects import FIXTURES, collection_of

BACKOFF_S = 1  # the least that kube-scheduler accepts
SCORE_LINE = re.compile(r'pod="default/([^"]+)" plugin="(\w+)" node="([^"]+)" score=(\d+)')

Scores = dict[str, dict[str, int]]  # by node and plug-in


@dataclass(frozen=True)
class Planes:
    kubernetes: Cluster
    steersman: Cluster
    scheduler_log: TextIO

    def new_scores(self) -> dict[str, Scores]:
        """Return kube-scheduler's weighted scores since the last call, by pod. It logs none if only one node fits."""
        scores: dict[str, Scores] = {}
        for pod, plugin, node, score in SCORE_LINE.findall(self.scheduler_log.read()):
            scores.setdefault(pod, {}).setdefault(node, {})[plugin] = int(score)
        return scores


def _disable_backoff() -> None:
    from steersman_control.scheduler import queue

    queue.BACKOFF_FIRST_S = 0


def _scheduler_configuration(directory: Path, kubeconfig: Path) -> Path:
    configuration = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": str(kubeconfig), "qps": 500, "burst": 1000},
        "leaderElection": {"leaderElect": False},
        "podInitialBackoffSeconds": BACKOFF_S,
        "podMaxBackoffSeconds": BACKOFF_S,
    }
    path = directory / "kube-scheduler.json"
    path.write_text(json.dumps(configuration))
    return path


@contextmanager
def running() -> Iterator[Planes]:
    """Run both control planes. Call this in a closed network."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory()))
        servers.create_certificates(directory)
        theirs = stack.enter_context(servers.kubernetes(directory, controllers=False))

        def start(program: str, *flags: str) -> None:
            log = stack.enter_context((directory / f"{program}.log").open("w"))
            process = stack.enter_context(subprocess.Popen([program, "--secure-port=0", *flags], stderr=log))
            stack.callback(process.kill)

        start(
            "kube-scheduler",
            f"--config={_scheduler_configuration(directory, theirs)}",
            "--vmodule=schedule_one=10",  # logs the scores
            "--feature-gates=SchedulerAsyncPreemption=false",  # evicts the victims before it takes the next pod
        )
        start(
            "kube-controller-manager",
            f"--kubeconfig={theirs}",
            "--leader-elect=false",
            "--kube-api-qps=500",
            "--kube-api-burst=1000",
            "--controllers=disruption,persistentvolume-binder",
            "--pvclaimbinder-sync-period=1s",
        )
        ours = stack.enter_context(servers.member(directory, prepare=_disable_backoff))
        kubernetes = stack.enter_context(closing(Cluster(theirs)))
        steersman = stack.enter_context(closing(Cluster(ours)))
        for cluster in (kubernetes, steersman):
            for fixture in FIXTURES:
                cluster.request("POST", collection_of(fixture), fixture)
        yield Planes(kubernetes, steersman, stack.enter_context((directory / "kube-scheduler.log").open()))
