"""Runs specs in an offline lab, and compares their outcomes with expected.yaml."""

from __future__ import annotations

import fcntl
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tests.check.machine import CORES, ROOT, say
from tests.peers.upstream import cluster, expected, ginkgo, journal, specs
from tests.peers.upstream.report import Report
from tests.peers.upstream.running import BrokenClusterError, Ended, run_specs
from tests.peers.upstream.specs import Spec

DIRECTORY: Final = ROOT / "build/kubernetes"
LOGS: Final = DIRECTORY / "logs"
JOURNAL: Final = DIRECTORY / "journal.jsonl"
UNEXPECTED: Final = DIRECTORY / "unexpected.txt"
HELP: Final = "tests/peers/upstream/README.md says what the directory must contain"
JOBS: Final = 4 * CORES  # specs at a time


def known_specs(programs: Path) -> list[Spec]:
    """Return all specs of the user's `e2e.test`, and name the expected failures that it lacks."""
    if not (programs / "e2e.test").is_file():
        raise FileNotFoundError(f"{programs} lacks e2e.test: {HELP}")
    known = ginkgo.list_specs(programs)
    for entry in expected.load():
        if not any(entry.covers(spec) for spec in known):
            say(f"{expected.FILE.name} lists a spec that this e2e.test does not have: {entry.spec}")
    return known


def run(programs: Path, selected: Sequence[Spec], seed: int, *, jobs: int = JOBS, remaining: bool = False) -> Report:
    """Run specs, and print the summary. With `remaining`, skip those whose last outcome was the expected one."""
    entries = expected.Expected(expected.load(), LOGS)
    report = Report(selected, entries)
    LOGS.mkdir(parents=True, exist_ok=True)
    with JOURNAL.open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise OSError(f"another run is using {DIRECTORY}: wait for it, or use another clone") from None
        earlier = journal.reusable(JOURNAL, selected, entries) if remaining else {}
        for spec, record in earlier.items():
            report.take_over(spec, record.outcome)
        if due := [spec for spec in selected if spec not in earlier]:
            _run_in_lab(programs, specs.in_order(due, seed), jobs, report)
    print(report.summary())
    if report.unexpected:
        UNEXPECTED.write_text("".join(f"{spec.name}\n" for spec in report.unexpected))
        print(f"To repeat the specs with unexpected outcomes: python -m tests.peers.upstream {programs} {UNEXPECTED}")
    return report


def _run_in_lab(programs: Path, due: Sequence[Spec], jobs: int, report: Report) -> None:
    if missing := cluster.missing_files(programs, due):
        raise FileNotFoundError(f"{programs} lacks {', '.join(missing)}: {HELP}")

    def on_end(ended: Ended) -> None:
        journal.append(JOURNAL, journal.Record(ended.spec.name, ended.outcome, round(ended.seconds, 1)))
        report.add(ended)

    with cluster.started(programs, due, DIRECTORY) as lab:
        say(f"running {len(due)} specs, {sum(spec.is_serial for spec in due)} of them alone")
        try:
            run_specs(
                due,
                lambda batch: ginkgo.command(programs, batch, lab.namespace, lab.kubeconfig),
                on_end,
                programs=programs,
                logs=LOGS,
                jobs=jobs,
            )
        except BrokenClusterError as error:
            say(f"stopped: {error}. `python -m tests.peers.upstream --remaining` continues in a new lab")
