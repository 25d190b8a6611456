"""The command `bench/run features`. It runs each row at its usual size and at ten times that."""

from __future__ import annotations

import json
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import click

from bench.features import report
from bench.features.programs import RowError
from bench.features.rows import ROWS
from bench.features.systems import Systems
from bench.features.trial import GROWTH, Row, Trial
from bench.harness import CLOCK, noise_gauge, running_lab
from steersman.errors import ApiError
from steersman_lab import cluster
from steersman_lab.topology import LabError

FAILURES: Final = (
    RowError,
    ApiError,
    LabError,
    AssertionError,
    LookupError,
    OSError,
    ValueError,
    subprocess.TimeoutExpired,
)


def _run_trial(systems: Systems, row: Row, size: int, directory: Path, seed: int) -> Trial:
    name = f"{row.name}-{size}"
    trial = Trial(systems, name, size, directory / name, seed)
    trial.directory.mkdir()
    try:
        row.run(trial)
    finally:
        if trial.namespaces:
            systems.steer.run("delete", "namespace", "--ignore-not-found", *trial.namespaces)
        shutil.rmtree(trial.directory)
    return trial


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--row",
    "names",
    multiple=True,
    type=click.Choice([row.name for row in ROWS]),
    help="Run only this row. Can be repeated.",
)
@click.option("--seed", default=1, show_default=True, help="Seed of the generated manifests and files.")
@click.option(
    "--lab", metavar="NAME", help="Use this running lab, which needs two nodes and must hold nothing of value."
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON document.")
def features(names: Sequence[str], seed: int, lab: str | None, *, as_json: bool) -> None:
    """Time the commands of every feature at a usual size and at ten times that, beside their peers.

    Exit code 1: a row failed, or missed a goal.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the lab and the engine are deleted
    gauge = noise_gauge()
    results: list[report.Result] = []
    failures: dict[str, str] = {}
    if not as_json:
        click.echo(f"{gauge.line()}\n\n{report.HEADER}")
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="steersman-bench-", dir="/var/tmp")))
        topology = cluster.load_running(lab) if lab else stack.enter_context(running_lab(1, 2))
        systems = Systems(topology, directory, stack)
        for row in ROWS:
            if names and row.name not in names:
                continue
            began = CLOCK.monotonic()
            try:
                trials = [_run_trial(systems, row, size, directory, seed) for size in (row.size, GROWTH * row.size)]
            except FAILURES as error:
                failures[row.name] = str(error)
                click.echo(f"{row.name} failed: {error}", err=True)
                continue
            click.echo(f"{row.name} took {CLOCK.monotonic() - began:.0f} s", err=True)
            for result in report.results(row, trials):
                results.append(result)
                if not as_json:
                    click.echo(result.line())
    goals = [(result, goal) for result in results for goal in result.goals()]
    if as_json:
        steps = [result.document() for result in results]
        click.echo(
            json.dumps({"seed": seed, "noise_gauge_s": gauge.value, "steps": steps, "failures": failures}, indent=1)
        )
    else:
        for result, goal in goals:
            verdict = "reached" if goal["reached"] else "MISSED"
            click.echo(
                f"\n{result.row.name}, {result.step}: {goal['figure']} {goal['value']} [≤ {goal['limit']}] {verdict}"
            )
    sys.exit(1 if failures or not all(goal["reached"] for _, goal in goals) else 0)
