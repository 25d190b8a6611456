"""Records Kubernetes' observations, so that `./check` can compare a member with them without a peer.

The record holds only what does not depend on timing. It has no tables, no watches with a timeout and no scenarios of controllers.
A sequence is left out if Kubernetes answers it differently in two runs. A sequence with an unlisted difference is left
out too, but it is reported, and the command fails.
"""

from __future__ import annotations

import copy
import lzma
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from tests.differential import areas
from tests.differential.engine.client import Response
from tests.differential.engine.differences import Difference, compare
from tests.differential.engine.documents import Json
from tests.differential.engine.runner import Clusters, run_sequence
from tests.differential.engine.steps import Sequence, Step, replay
from tests.differential.inputs.corpus import Corpus
from tests.differential.results import Result

FILE = Path(__file__).with_name("recorded.json.xz")
SEQUENCES_BY_AREA = {
    "apply": 56,
    "patch": 36,
    "update": 30,
    "delete": 16,
    "list": 4,
    "crd": 10,
    "cel": 16,
    "policy": 8,
    "webhook": 16,
    "conversion": 6,
    "role": 10,
    "account": 4,
    "node": 6,
    "informer": 2,
    "form": 10,
}
_TIMED_READS = ("watch", "table")
_CONTESTED_STATUS = ("/persistentvolumeclaims/$ID/status", "/services/$ID/status")


@dataclass
class Recording:
    """The steps of a sequence, and Kubernetes' observation for each."""

    area: str
    seed: int
    steps: list[Step] = field(default_factory=list)
    observations: list[Json] = field(default_factory=list)


def load() -> list[Recording]:
    return msgspec.json.decode(lzma.decompress(FILE.read_bytes()), type=list[Recording])


def save(recordings: list[Recording]) -> None:
    ordered = sorted(recordings, key=lambda recording: (recording.area, recording.seed))
    FILE.write_bytes(lzma.compress(msgspec.json.encode(ordered), preset=9 | lzma.PRESET_EXTREME))


def tasks() -> list[Result]:
    return [Result(area, seed) for area, count in SEQUENCES_BY_AREA.items() for seed in range(count)]


def record(kubernetes: Clusters, corpus: Corpus, task: Result) -> tuple[Recording, list[Difference]]:
    """Record a sequence. Also return how Kubernetes' second run of it differs."""
    first = _observe(kubernetes, task, areas.generate(task.area, task.seed, corpus))
    second = _observe(kubernetes, task, replay(first.steps))
    for index, observations in enumerate(zip(first.observations, second.observations, strict=True)):
        if differences := compare(first.steps[: index + 1], *observations):
            return first, differences
    return first, []


def _observe(kubernetes: Clusters, task: Result, sequence: Sequence) -> Recording:
    recording = Recording(task.area, task.seed)
    with kubernetes.sessions(own_namespace=True) as (session,), suppress(StopIteration):
        step = next(sequence)
        while not step.path.endswith(_CONTESTED_STATUS):
            response = Response(200)
            if not _depends_on_timing(step):
                response, observation = session.perform(step)
                recording.steps.append(copy.deepcopy(step))
                recording.observations.append(observation)
            step = sequence.send(response)
    return recording


def _depends_on_timing(step: Step) -> bool:
    has_slow_webhook = "/slow'" in str(step.body)
    return step.verb in _TIMED_READS or has_slow_webhook


class _Playback:
    """Stands in for Kubernetes."""

    def __init__(self, recording: Recording) -> None:
        self._observations = iter(recording.observations)

    def perform(self, step: Step) -> tuple[Response, Json]:
        return Response(200), next(self._observations)


def verify(steersman: Clusters, recording: Recording) -> Result:
    """Perform the recorded steps on a member, and compare its responses with the recorded ones."""
    with steersman.sessions(own_namespace=True) as (session,):
        run = run_sequence(replay(recording.steps), _Playback(recording), session)
    return Result(recording.area, recording.seed, run.steps, run.differences)
