"""Judges the recordings of a case, and prints the report of a run."""

from __future__ import annotations

import json
import re
from collections import Counter, defaultdict
from dataclasses import dataclass
from itertools import product

from tests.differential.engine.documents import Json
from tests.differential.nodes import accepted
from tests.differential.nodes.cases import Case
from tests.differential.nodes.facts import Difference, differences

VALUE_WIDTH = 300
# The parts of a fact's name that say where it was seen: a volume's path, a container or a stage.
INSTANCE = re.compile(r"/(v|data)/[\w/]*|(?<=^spec )\w+|(?<=^status )\w+|(?<=Statuses\.)\w+")


@dataclass(frozen=True)
class Result:
    """The outcome of a case.

    Attributes:
        unlisted: the differences that no entry accepts, and that each of our runs has with each of Kubernetes' runs.
        accepted_as: the entries that accepted the other differences.
        is_unrepeated: only some of the runs differed.
    """

    seed: int
    unlisted: list[Difference]
    accepted_as: set[str]
    is_unrepeated: bool


def judge(case: Case, kubernetes_runs: list[Json], steersman_runs: list[Json]) -> Result:
    accepted_as = set()
    comparisons = []
    for theirs, ours in product(kubernetes_runs, steersman_runs):
        classified = accepted.classify(differences(theirs, ours), case)
        accepted_as |= {name for _, name in classified if name}
        comparisons.append({difference.fact: difference for difference, name in classified if not name})
    first, *others = comparisons
    unlisted = [difference for fact, difference in first.items() if all(fact in other for other in others)]
    return Result(case.seed, unlisted, accepted_as, is_unrepeated=any(comparisons) and not unlisted)


def report(results: list[Result]) -> str:
    """Return each kind of difference with its seeds and its first example, and then the counts."""
    kinds = defaultdict(list)
    for result in results:
        for difference in result.unlisted:
            kinds[INSTANCE.sub("", difference.fact)].append((result.seed, difference))
    lines = []
    for _, examples in sorted(kinds.items()):
        _, first = examples[0]
        lines.append(f"{first.fact}: seeds {' '.join(dict.fromkeys(str(seed) for seed, _ in examples))}")
        lines.append(f"  Kubernetes: {json.dumps(first.kubernetes):.{VALUE_WIDTH}}")
        lines.append(f"  Steersman:  {json.dumps(first.steersman):.{VALUE_WIDTH}}")
    counts = Counter(name for result in results for name in result.accepted_as)
    lines += [f"accepted in {count} pods: {name}" for name, count in counts.most_common()]
    unrepeated = [result.seed for result in results if result.is_unrepeated]
    differing = [result.seed for result in results if result.unlisted]
    lines.append(f"{len(unrepeated)} pods had a difference that did not repeat: {unrepeated}")
    lines.append(f"{len(differing)} of {len(results)} pods differ: {differing}")
    return "\n".join(lines)
