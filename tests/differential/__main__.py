"""Investigates differences, compares your own manifests or clusters, and renews the records of Kubernetes' answers."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import click

from tests.differential import live, recording, results, servers
from tests.differential.areas import AREAS
from tests.differential.campaign import Campaign, in_parallel
from tests.differential.live import Options
from tests.differential.results import Result
from tests.differential.serialization import compare

FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.group(context_settings={"show_default": True})
@click.option(
    "--kubernetes", type=FILE, help="Kubeconfig of a running Kubernetes. Without it, both servers are started."
)
@click.option("--steersman", type=FILE, help="Kubeconfig of a running member. Use only clusters that you can discard.")
@click.option("--corpus", type=FILE, help="Further manifests: see inputs/corpus.py.")
@click.option("--threads", default=Options.threads, help="Sequences that run at the same time.")
@click.option("--output", type=Path, default=Options.output, help="File for the results.")
@click.pass_context
def main(context: click.Context, **options) -> None:
    """Send the same sequences of requests to Kubernetes and to Steersman. Fails on an unlisted difference."""
    if bool(options["kubernetes"]) != bool(options["steersman"]):
        raise click.UsageError("give both --kubernetes and --steersman, or neither")
    context.obj = Options(**options)


@main.command()
@click.argument("areas", nargs=-1, type=click.Choice(list(AREAS)))
@click.option("--seed", default=0, help="Seed of the first sequence. The others follow it.")
@click.option("--sequences", default=300, type=click.IntRange(1))
@click.pass_obj
def run(options: Options, areas: tuple[str, ...], seed: int, sequences: int) -> None:
    """Generate and run sequences of these areas, or of all.

    With --kubernetes, areas run only if you name them when they need this process's webhooks, or the CA's key.
    """
    _enter_network(options)
    sys.exit(not results.passed(live.run(options, range(seed, seed + sequences), areas)))


@main.command()
@click.argument("file", type=FILE)
@click.pass_obj
def replay(options: Options, file: Path) -> None:
    """Run the failed sequences of a results file again."""
    _revisit(options, file, Campaign.replay)


@main.command()
@click.argument("file", type=FILE)
@click.option("--seconds", default=60.0, help="Time limit for each sequence.")
@click.pass_obj
def shrink(options: Options, file: Path, seconds: float) -> None:
    """Drop steps and fields from the failed sequences of a results file, while their first difference remains."""
    _revisit(options, file, lambda campaign, task: campaign.shrink(task, seconds))


@main.command()
@click.pass_obj
def record(options: Options) -> None:
    """Rewrite the record that ./check replays. A sequence with an unlisted difference is reported and left out."""
    _enter_network(options)
    recordings = []
    with live.started(replace(options, corpus=None), []) as campaign:
        outcomes = in_parallel(partial(campaign.record, recordings), recording.tasks(), options.threads)
        finished = live.save(outcomes, options.output)
    recording.save(recordings)
    print(f"Recorded {len(recordings)} sequences in {recording.FILE}.")
    sys.exit(not results.passed(finished))


@main.command("record-empty-fields")
def record_empty_fields() -> None:
    """Rewrite serialization/empty-fields.json, the empty fields that Kubernetes sends. This starts its own servers."""
    servers.enter_closed_network()
    problems = compare.run(record=True)
    print(*problems, f"{len(problems)} differences", sep="\n")
    sys.exit(bool(problems))


@main.command()
@click.argument("files", nargs=-1, required=True, type=FILE)
def report(files: tuple[Path, ...]) -> None:
    """Print the report for some results files."""
    print(results.report([result for file in files for result in results.read(file)]))


def _revisit(options: Options, file: Path, work: Callable[[Campaign, Result], Result]) -> None:
    _enter_network(options)
    tasks = [result for result in results.read(file) if result.failed and result.steps]
    if not tasks:
        raise click.ClickException(f"no sequence in {file} has an unlisted difference")
    with live.started(options, tasks) as campaign:
        finished = live.save(in_parallel(partial(work, campaign), tasks, options.threads), options.output)
    sys.exit(not results.passed(finished))


def _enter_network(options: Options) -> None:
    if options.kubernetes is None:
        servers.enter_closed_network()


if __name__ == "__main__":
    main(prog_name="python -m tests.differential")
