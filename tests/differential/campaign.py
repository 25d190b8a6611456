"""Runs many sequences on two live clusters, and confirms the differences that they show."""

from __future__ import annotations

import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace

from tests.differential import areas, recording
from tests.differential.areas.definitions import DEFINITIONS
from tests.differential.engine.client import Cluster
from tests.differential.engine.differences import unlisted
from tests.differential.engine.documents import Json
from tests.differential.engine.polling import poll
from tests.differential.engine.runner import Clusters, Run
from tests.differential.engine.shrinking import shrink
from tests.differential.engine.steps import Step, replay
from tests.differential.inputs.corpus import Corpus
from tests.differential.results import Result

PROGRESS_EVERY_S = 15
QUIET_THREADS = 8
MAX_QUIET_RUNS = 100  # so many failures do not come from timing
DEFAULT_CLASSES = (
    "/apis/storage.k8s.io/v1/storageclasses/local",
    "/apis/networking.k8s.io/v1/ingressclasses/steersman",
)


def prepare(kubernetes: Cluster, steersman: Cluster, corpus: Corpus) -> None:
    """Install the corpus' definitions, and give Kubernetes the default classes that Steersman has."""
    installed = []
    for definition in corpus.definitions:
        if kubernetes.request("POST", DEFINITIONS, definition).code in (201, 409):
            steersman.request("POST", DEFINITIONS, definition)
            installed.append(definition["spec"])
    poll(lambda: _is_published(kubernetes, installed[-1]))  # Kubernetes publishes them in this order
    for path in DEFAULT_CLASSES:
        default_class = steersman.get(path).body
        metadata = {key: default_class["metadata"].get(key) for key in ("name", "annotations")}
        kubernetes.request("POST", path.rsplit("/", 1)[0], default_class | {"metadata": metadata})
    _keep_parameters_watched(kubernetes)


def _keep_parameters_watched(kubernetes: Cluster) -> None:
    """Keep one policy with ConfigMaps as parameters. It matches no request.

    When the last such policy is deleted, Kubernetes stops watching ConfigMaps, and later policies find no parameters.
    """
    rule = {"apiGroups": ["none.example.test"], "apiVersions": ["v1"], "resources": ["none"], "operations": ["CREATE"]}
    metadata = {"name": "keep-parameters-watched"}
    policy = {
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "true"}],
    }
    binding = {
        "policyName": metadata["name"],
        "paramRef": {"name": "none", "parameterNotFoundAction": "Allow"},
        "validationActions": ["Warn"],
    }
    group = "/apis/admissionregistration.k8s.io/v1"
    kubernetes.request("POST", f"{group}/validatingadmissionpolicies", {"metadata": metadata, "spec": policy})
    kubernetes.request("POST", f"{group}/validatingadmissionpolicybindings", {"metadata": metadata, "spec": binding})


def _is_published(cluster: Cluster, definition_spec: Json) -> bool:
    version = next(version["name"] for version in definition_spec["versions"] if version["served"])
    paths = cluster.get(f"/openapi/v3/apis/{definition_spec['group']}/{version}").body.get("paths", ())
    return any(path.endswith(definition_spec["names"]["plural"]) for path in paths)


class Campaign:
    def __init__(self, clusters: Clusters, corpus: Corpus) -> None:
        self._clusters = clusters
        self._corpus = corpus

    def run(self, tasks: list[Result], threads: int) -> Iterator[Result]:
        """Yield each result, and then a later result for each failure, from a run without the load of the others."""
        failures = []
        for result in in_parallel(self._generate, tasks, threads):
            if unlisted(result.differences):
                failures.append(result)
            yield result
        if 0 < len(failures) <= MAX_QUIET_RUNS:
            print(f"Running {len(failures)} failed sequences again", flush=True)
            yield from in_parallel(self.confirm, failures, QUIET_THREADS)

    def _generate(self, task: Result) -> Result:
        sequence = areas.generate(task.area, task.seed, self._corpus)
        run = self._clusters.run(sequence, own_namespace=areas.AREAS[task.area].own_namespace)
        return self.confirm(_result(task, run))

    def replay(self, task: Result) -> Result:
        return self.confirm(_result(task, self._run_steps(task, task.steps)))

    def shrink(self, task: Result, seconds: float) -> Result:
        signature = (unlisted(task.differences) or task.differences)[0].signature
        steps = shrink(task.steps, signature, lambda candidate: self._run_steps(task, candidate), seconds)
        return self.replay(replace(task, steps=steps))

    def record(self, recordings: list[recording.Recording], task: Result) -> Result:
        """Add a sequence to the recordings, if Kubernetes answers it reliably and Steersman agrees."""
        kubernetes, steersman = self._clusters.separately()
        recorded, unrepeated = recording.record(kubernetes, self._corpus, task)
        if unrepeated:
            print(f"Kubernetes answers {task.area} {task.seed} in two ways: {unrepeated[0]}")
            return task
        result = recording.verify(steersman, recorded)
        if not result.failed:
            recordings.append(recorded)
        return result

    def confirm(self, result: Result) -> Result:
        """Keep only the unlisted differences that another run shows too. The others come from timing."""
        if not unlisted(result.differences):
            return result
        repeated = {difference.signature for difference in self._run_steps(result, result.steps).differences}
        unrepeated = [difference for difference in unlisted(result.differences) if difference.signature not in repeated]
        differences = [difference for difference in result.differences if difference not in unrepeated]
        return replace(result, differences=differences, unrepeated=result.unrepeated + unrepeated)

    def _run_steps(self, task: Result, steps: list[Step]) -> Run:
        return self._clusters.run(replay(steps), own_namespace=areas.AREAS[task.area].own_namespace)


def _result(task: Result, run: Run) -> Result:
    return Result(task.area, task.seed, run.steps if run.differences else [], run.differences)


def in_parallel(work: Callable[[Result], Result], tasks: list[Result], threads: int) -> Iterator[Result]:
    """Yield the results as they come, and print the progress.

    Sequences with nodes run last, because the pods of other sequences could be scheduled to these nodes.
    """

    def guarded(task: Result) -> Result:
        try:
            return work(task)
        except Exception:
            return replace(task, error=traceback.format_exc(limit=-3))

    started = printed = time.monotonic()
    done = failed = 0
    pool = ThreadPoolExecutor(threads)
    try:
        for has_nodes in (False, True):
            phase = [task for task in tasks if areas.AREAS[task.area].has_nodes == has_nodes]
            for future in as_completed([pool.submit(guarded, task) for task in phase]):
                done += 1
                failed += future.result().failed
                if time.monotonic() - printed > PROGRESS_EVERY_S:
                    printed = time.monotonic()
                    print(f"{printed - started:5.0f} s  {done}/{len(tasks)} sequences, {failed} failed", flush=True)
                yield future.result()
    finally:
        pool.shutdown(cancel_futures=True)
