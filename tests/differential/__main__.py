"""Sends the same generated sequences to Kubernetes and to a member. See also `python -m tests.differential --help`.

The suite `apiserver` takes these settings, with the prefix `STEERSMAN_DIFFERENTIAL_`: `SEQUENCES` (1000), `SEED` of the
first sequence (0), `AREAS` separated by spaces (all), `THREADS` (24), and `CORPUS`, a file with further manifests that
`inputs/corpus.py` describes.

A sequence ends when the clusters hold different objects, so a frequent difference hides others. An unlisted difference
counts only if it repeats, at once and again after the other sequences. The report counts the rest as "unrepeated". They
usually mean that Kubernetes' caches or controllers were too slow. The run still fails if more than 5% of the sequences
are unrepeated, or on a single dropped connection or 5xx response that only Steersman gives.

Run the controllers' areas on an idle machine. Without enough CPU time, the member's controllers seem to be quiet before
they have finished.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from tests.check.machine import ROOT
from tests.differential import recording, results, servers
from tests.differential.areas import AREAS, choose_area
from tests.differential.campaign import Campaign, in_parallel, prepare
from tests.differential.engine.client import Cluster
from tests.differential.engine.runner import Clusters
from tests.differential.inputs.corpus import Corpus
from tests.differential.results import Result
from tests.differential.webhooks import metrics
from tests.differential.webhooks.server import serving

FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
SETTINGS = "STEERSMAN_DIFFERENTIAL_"


@dataclass(frozen=True)
class Options:
    kubernetes: Path | None
    steersman: Path | None
    corpus: Path | None
    threads: int
    output: Path


@click.group(context_settings={"show_default": True})
@click.option(
    "--kubernetes", type=FILE, help="Kubeconfig of a running Kubernetes. Without it, both servers are started."
)
@click.option("--steersman", type=FILE, help="Kubeconfig of a running member. Use only clusters that you can discard.")
@click.option("--corpus", type=FILE, envvar=f"{SETTINGS}CORPUS", help="Further manifests: see inputs/corpus.py.")
@click.option("--threads", default=24, envvar=f"{SETTINGS}THREADS", help="Sequences that run at the same time.")
@click.option("--output", type=Path, default=ROOT / "build/differential.jsonl", help="File for the results.")
@click.pass_context
def main(context: click.Context, **options) -> None:
    """Send the same sequences of requests to Kubernetes and to Steersman. Fails on an unlisted difference."""
    if bool(options["kubernetes"]) != bool(options["steersman"]):
        raise click.UsageError("give both --kubernetes and --steersman, or neither")
    context.obj = Options(**options)


@main.command()
@click.argument("areas", nargs=-1, type=click.Choice(list(AREAS)), envvar=f"{SETTINGS}AREAS")
@click.option("--seed", default=0, envvar=f"{SETTINGS}SEED", help="Seed of the first sequence. The others follow it.")
@click.option("--sequences", default=300, type=click.IntRange(1), envvar=f"{SETTINGS}SEQUENCES")
@click.pass_obj
def run(options: Options, areas: tuple[str, ...], seed: int, sequences: int) -> None:
    """Generate and run sequences of these areas, or of all.

    With --kubernetes, areas run only if you name them when they need this process's webhooks, or the CA's key.
    """
    names = list(areas) or [name for name, area in AREAS.items() if not (area.is_local and options.kubernetes)]
    tasks = [Result(choose_area(names, number), number) for number in range(seed, seed + sequences)]
    with _campaign(options, tasks) as campaign:
        passed = _report(options, campaign.run(tasks, options.threads))
    sys.exit(not passed)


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
    recordings = []
    with _campaign(replace(options, corpus=None), []) as campaign:
        passed = _report(options, in_parallel(partial(campaign.record, recordings), recording.tasks(), options.threads))
    recording.save(recordings)
    print(f"Recorded {len(recordings)} sequences in {recording.FILE}.")
    sys.exit(not passed)


@main.command()
@click.argument("files", nargs=-1, required=True, type=FILE)
def report(files: tuple[Path, ...]) -> None:
    """Print the report for some results files."""
    print(results.report([result for file in files for result in results.read(file)]))


def _revisit(options: Options, file: Path, work: Callable[[Campaign, Result], Result]) -> None:
    tasks = [result for result in results.read(file) if result.failed and result.steps]
    if not tasks:
        raise click.ClickException(f"no sequence in {file} has an unlisted difference")
    with _campaign(options, tasks) as campaign:
        passed = _report(options, in_parallel(lambda task: work(campaign, task), tasks, options.threads))
    sys.exit(not passed)


@contextmanager
def _campaign(options: Options, tasks: list[Result]) -> Iterator[Campaign]:
    with ExitStack() as stack:
        kubeconfigs = options.kubernetes, options.steersman
        if options.kubernetes is None:
            servers.enter_closed_network()
            directory = Path(stack.enter_context(TemporaryDirectory()))
            servers.create_certificates(directory)
            kubeconfigs = [stack.enter_context(start(directory)) for start in (servers.kubernetes, servers.member)]
        kubernetes = stack.enter_context(closing(Cluster(kubeconfigs[0], has_caches=True)))
        steersman = stack.enter_context(closing(Cluster(kubeconfigs[1], serves_grpc=True)))
        corpus = Corpus(options.corpus)
        prepare(kubernetes, steersman, corpus)
        corpus.discover(kubernetes, steersman)
        webhooks = stack.enter_context(serving())
        if any(task.area == "autoscaler" for task in tasks):
            for cluster in (kubernetes, steersman):
                metrics.register(cluster, webhooks.server_port)
        yield Campaign(Clusters(webhooks, kubernetes, steersman), corpus)


def _report(options: Options, outcomes: Iterable[Result]) -> bool:
    """Write each result as it comes, so that an interrupted run keeps them. Return whether all passed."""
    options.output.parent.mkdir(parents=True, exist_ok=True)
    with options.output.open("wb", buffering=0) as file:
        for result in outcomes:
            file.write(results.encode(result))
    finished = results.read(options.output)
    print(results.report(finished), f"\nThe results are in {options.output}.", sep="\n")
    return results.passed(finished)


if __name__ == "__main__":
    main(prog_name="python -m tests.differential")
