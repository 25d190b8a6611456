"""The command `python -m tests.differential.nodes`, which needs root.

    python -m tests.differential.nodes --seed 1000 --pods 200 --answers ~/answers
    python -m tests.differential.nodes 1017 1042 --answers ~/answers  # two pods of the report
    python -m tests.differential.nodes --show 1017                    # prints the pod

`--answers` keeps Kubernetes' answers, so later runs start it only for new pods and to confirm a difference. Delete the
directory when you upgrade Kubernetes or containerd. The tester needs conda-forge's `kubernetes-server` on the `PATH`,
Debian's `containernetworking-plugins`, and containerd 2, which `scripts/setup --dev` unpacks. Pods with `hostUsers:
false` are compared only with runc 1.2 or newer. The report counts those that it skipped.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import click

from bench.peers.host import BenchError, run
from bench.peers.main import prepare_environment
from bench.peers.systems.kubernetes_api import KubernetesApi
from bench.peers.systems.ours import Steersman
from tests.check.machine import ROOT
from tests.differential.nodes import clusters
from tests.differential.nodes.answers import Answers
from tests.differential.nodes.cases import Case, generate
from tests.differential.nodes.clusters import Kubelet
from tests.differential.nodes.recording import record
from tests.differential.nodes.results import Result, judge, report

CONTAINERD_2 = ROOT / ".tools/containerd/usr/bin"
RUNS = 2  # of a case that differs, on each system


class Comparison:
    """Runs cases on both systems at the same time. Each round starts new clusters, below `directory`."""

    def __init__(self, directory: Path, kubernetes: Answers, at_once: int) -> None:
        self._directory = directory
        self._answers = {Kubelet: kubernetes, Steersman: Answers(directory / "recordings")}
        self._at_once = at_once
        self._stopping = threading.Event()

    def record(
        self, cases: list[Case], runs: int, kinds: tuple[type[KubernetesApi], ...] = (Kubelet, Steersman)
    ) -> None:
        """Run each case once more on the systems that have run it fewer than `runs` times."""
        with ThreadPoolExecutor() as pool:
            try:
                for future in [pool.submit(self._record_on, kind, cases, runs) for kind in kinds]:
                    future.result()
            except BaseException:
                self._stopping.set()
                raise

    def results(self, cases: list[Case]) -> list[Result]:
        """Judge the cases that Kubernetes was able to run."""
        theirs = self._answers[Kubelet]
        ours = self._answers[Steersman]
        return [judge(case, theirs.of(case), ours.of(case)) for case in cases if theirs.of(case)]

    def _record_on(self, kind: type[KubernetesApi], cases: list[Case], runs: int) -> None:
        answers = self._answers[kind]
        due = [case for case in cases if len(answers.of(case)) < runs]
        if not due:
            return
        if absent := [program for program in (*kind.programs, "docker-registry") if not shutil.which(program)]:
            raise BenchError(f"{', '.join(absent)} not found: see docs/internals/differential.md")
        click.echo(f"{kind.name}: running {len(due)} pods", err=True)
        directory = self._directory / f"{kind.name}-{runs}"
        with clusters.started(kind, directory) as node, ThreadPoolExecutor(self._at_once) as pool:
            if kind is Kubelet and not node.has_user_namespaces():
                due = [case for case in due if case.pod["spec"].get("hostUsers", True)]

            def record_case(case: Case) -> None:
                if not self._stopping.is_set():
                    answers.add(case, record(node, case))

            list(pool.map(record_case, due))
        shutil.rmtree(directory / "lib")


@click.command()
@click.argument("seeds", nargs=-1, type=int)
@click.option("--seed", "first", default=0, help="The first seed, if no seeds are listed.")
@click.option("--pods", default=20, help="Number of pods, if no seeds are listed.")
@click.option("--answers", type=Path, help="Keep Kubernetes' answers in this directory, and use those that are there.")
@click.option("--only-kubernetes", is_flag=True, help="Record Kubernetes' answers, and compare nothing.")
@click.option("--at-once", default=14, help="Number of pods that run at the same time on each node.")
@click.option("--show", is_flag=True, help="Print the cases instead of running them.")
def main(
    seeds: tuple[int, ...], first: int, pods: int, answers: Path | None, only_kubernetes: bool, at_once: int, show: bool
) -> None:
    """Run generated pods on Kubernetes and on Steersman. Exits with 1 if one differs, and then keeps the logs."""
    cases = [generate(seed) for seed in dict.fromkeys(seeds or range(first, first + pods))]
    if show:
        click.echo("\n".join(case.text for case in cases))
        return
    if only_kubernetes and not answers:
        raise click.UsageError("--only-kubernetes needs --answers")
    if os.geteuid():
        raise click.ClickException("the tester creates namespaces and containers: run it with sudo")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clean up, as after Ctrl-C
    os.umask(0o022)  # pods report the modes of the files that the tester creates
    prepare_environment([CONTAINERD_2])
    if re.search(r" v?1\.", run("containerd", "--version")):
        raise click.ClickException("we follow containerd 2: run scripts/setup --dev, or put it first on the PATH")
    directory = Path(tempfile.mkdtemp(prefix="steersman-nodes-"))
    directory.chmod(0o755)  # for runc in a user namespace
    click.echo(f"logs and recordings are in {directory}", err=True)
    clusters.wrap_runc(directory)
    comparison = Comparison(directory, Answers(answers or directory / "answers"), at_once)
    try:
        if only_kubernetes:
            comparison.record(cases, 1, (Kubelet,))
        elif not _compare(comparison, cases):
            sys.exit(1)
    except BenchError as error:
        raise click.ClickException(str(error)) from None
    shutil.rmtree(directory)


def _compare(comparison: Comparison, cases: list[Case]) -> bool:
    """Print the report, and return whether all cases agree."""
    comparison.record(cases, 1)
    suspects = {result.seed for result in comparison.results(cases) if result.unlisted}
    comparison.record([case for case in cases if case.seed in suspects], RUNS)
    results = comparison.results(cases)
    click.echo(report(results))
    if skipped := len(cases) - len(results):
        click.echo(f"{skipped} pods were not compared: the kubelet's user namespaces need runc 1.2 and Linux 6.3")
    return bool(results) and not any(result.unlisted for result in results)


if __name__ == "__main__":
    main()
