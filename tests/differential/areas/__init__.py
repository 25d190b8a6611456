"""The areas: each generates one type of sequence from a seed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from tests.differential.areas import apply, definitions, delete, lists, patch, policies, table, update
from tests.differential.areas.controllers import binding, budgets, endpoints, garbage, jobs, quotas, scenario, workloads
from tests.differential.engine.steps import Sequence
from tests.differential.inputs.corpus import Corpus
from tests.differential.inputs.subject import Subject, choose_subject


@dataclass(frozen=True)
class Area:
    """A generator of sequences.

    Attributes:
        weight: its share of a run, relative to the other areas.
        generate: takes whether to use odd values as its last argument.
        has_nodes: its sequences create nodes and wait for controllers, each in a namespace of its own.
    """

    weight: int
    generate: Callable[[Random, Corpus, bool], Sequence]
    uses_corpus: bool = False
    has_nodes: bool = False


def _on_manifest(weight: int, sequence: Callable[[Subject], Sequence]) -> Area:
    return Area(weight, lambda rng, corpus, odd: sequence(choose_subject(rng, corpus, odd)), uses_corpus=True)


def _generated(weight: int, sequence: Callable[[Random, bool], Sequence]) -> Area:
    return Area(weight, lambda rng, _, odd: sequence(rng, odd))


def _controller(weight: int, make_scenario: Callable[[Random], scenario.Scenario]) -> Area:
    return Area(weight, lambda rng, *_: scenario.sequence(rng, make_scenario(rng)), has_nodes=True)


AREAS = {
    "apply": _on_manifest(34, apply.sequence),
    "patch": _on_manifest(34, patch.sequence),
    "update": _on_manifest(34, update.sequence),
    "delete": _on_manifest(17, delete.sequence),
    "table": _on_manifest(12, table.sequence),
    "list": _generated(8, lists.sequence),
    "crd": _generated(12, definitions.sequence),
    "cel": _generated(12, policies.expression_sequence),
    "policy": _generated(8, policies.admission_sequence),
    "deployment": _controller(3, workloads.deployment),
    "statefulset": _controller(3, workloads.statefulset),
    "daemonset": _controller(3, workloads.daemonset),
    "job": _controller(3, jobs.job),
    "budget": _controller(3, budgets.budget),
    "quota": _controller(3, quotas.quota),
    "garbage": _controller(3, garbage.garbage),
    "endpoints": _controller(3, endpoints.endpoints),
    "binding": _controller(3, binding.binding),
}


def choose_area(names: list[str], seed: int) -> str:
    return Random(seed).choices(names, [AREAS[name].weight for name in names])[0]


def generate(name: str, seed: int, corpus: Corpus) -> Sequence:
    """Even seeds use ordinary values. Odd seeds add nulls, empty values and values near a limit."""
    return AREAS[name].generate(Random(f"{name} {seed}"), corpus, seed % 2 == 1)
