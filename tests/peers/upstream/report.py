"""Prints each spec's outcome when it ends and a table at the end."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Final

from tests.peers.upstream import ginkgo
from tests.peers.upstream.expected import Expected, Outcome
from tests.peers.upstream.running import Ended
from tests.peers.upstream.specs import Spec, set_of

COLUMNS: Final = ("passed", "skipped", "listed", "unexpected", "not run")


class Report:
    """The outcomes of the selected specs so far."""

    def __init__(self, specs: Sequence[Spec], expected: Expected) -> None:
        self._specs = specs
        self._expected = expected
        self._outcomes: dict[Spec, Outcome] = {}

    def take_over(self, spec: Spec, outcome: Outcome) -> None:
        """Count an expected outcome of an earlier run."""
        self._outcomes[spec] = outcome

    def add(self, ended: Ended) -> None:
        spec, outcome = ended.spec, ended.outcome
        self._outcomes[spec] = outcome
        word = "failed as listed" if self._column(spec) == "listed" else outcome
        print(f"{len(self._outcomes)}/{len(self._specs)} {word} in {ended.seconds:.0f} s: {spec.name}", flush=True)
        if problem := self._expected.surprise(spec, outcome):
            details = f"The spec {problem}. Its log is {ended.log}"
            if outcome in (Outcome.FAILED, Outcome.BROKEN):
                details += "\n" + ginkgo.failure(ended.log.read_text(errors="replace"))
            print(details, flush=True)

    def _column(self, spec: Spec) -> str:
        if spec not in self._outcomes:
            return "not run"
        if self._expected.surprise(spec, self._outcomes[spec]):
            return "unexpected"
        return "listed" if self._outcomes[spec] is Outcome.FAILED else self._outcomes[spec]

    @property
    def unexpected(self) -> list[Spec]:
        return [spec for spec in self._specs if self._column(spec) == "unexpected"]

    @property
    def has_passed(self) -> bool:
        return len(self._outcomes) == len(self._specs) and not self.unexpected

    def summary(self) -> str:
        lines = []
        for spec, outcome in self._outcomes.items():
            if problem := self._expected.surprise(spec, outcome):
                lines.append(f"{problem}: {spec.name}")
            elif (entry := self._expected.entry(spec)) and not entry.family and outcome is not Outcome.FAILED:
                lines.append(f"{outcome} on this machine, although it is listed: {spec.name}")
        counts: dict[str, Counter[str]] = defaultdict(Counter)
        for spec in self._specs:
            counts[set_of(spec) or "other"][self._column(spec)] += 1
        lines.append(f"{'SET':12}" + "".join(f"{column.upper():>12}" for column in COLUMNS))
        for name, count in counts.items():
            lines.append(f"{name:12}" + "".join(f"{count[column]:12}" for column in COLUMNS))
        return "\n".join(lines)
