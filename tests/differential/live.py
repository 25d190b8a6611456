"""Runs sequences on a live Kubernetes and a live member, and keeps the results in a file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.check.machine import ROOT
from tests.differential import results, servers
from tests.differential.areas import AREAS, choose_area
from tests.differential.campaign import Campaign, prepare
from tests.differential.engine.client import Cluster
from tests.differential.engine.runner import Clusters
from tests.differential.inputs.corpus import Corpus
from tests.differential.results import Result
from tests.differential.webhooks import metrics
from tests.differential.webhooks.server import serving


@dataclass(frozen=True)
class Options:
    """How to run sequences. Without the two kubeconfigs both servers are started, which needs a closed network."""

    kubernetes: Path | None = None
    steersman: Path | None = None
    corpus: Path | None = None
    threads: int = 24
    output: Path = ROOT / "build/differential.jsonl"


def run(options: Options, seeds: range, areas: Sequence[str] = ()) -> list[Result]:
    """Generate and run a sequence for each seed, from these areas or from all."""
    names = list(areas) or [name for name, area in AREAS.items() if not (area.is_local and options.kubernetes)]
    tasks = [Result(choose_area(names, seed), seed) for seed in seeds]
    with started(options, tasks) as campaign:
        return save(campaign.run(tasks, options.threads), options.output)


@contextmanager
def started(options: Options, tasks: list[Result]) -> Iterator[Campaign]:
    with ExitStack() as stack:
        kubeconfigs = options.kubernetes, options.steersman
        if options.kubernetes is None:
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


def save(outcomes: Iterable[Result], output: Path) -> list[Result]:
    """Write each result as it comes, so that an interrupted run keeps them. Print the report, and return the results."""
    output.parent.mkdir(parents=True, exist_ok=True)
    with output.open("wb", buffering=0) as file:
        for result in outcomes:
            file.write(results.encode(result))
    finished = results.read(output)
    print(results.report(finished), f"\nThe results are in {output}.", sep="\n")
    return finished
