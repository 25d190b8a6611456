"""The model of a history, and the invariants that are checked after every command.

1. No bytes disappear from the volumes and the trash, unless the user asked for that or was told.
2. After exit code 0, each claim in the command's scope has the requested bytes. After a failure or a kill, it has its
   old bytes or the requested bytes, or it keeps pods waiting.
3. No other claim changes, and a new claim is empty. So nobody gets another claim's data.
4. No pod can start on a mix of overwritten and old claims (`History.restore`).

A violation is recorded, and the model continues from the observed state, so one run can find several faults.
"""

from __future__ import annotations

import shlex
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from textwrap import indent

from tests.e2e.datahistories.cluster import GONE, NO_DATA, WAITING, SmallDiskLab
from tests.e2e.raised import eventually
from tests.interruptions import Result, run
from tests.support.patience import PATIENCE_S


@dataclass
class Report:
    """The results of all histories. `outcomes` shows whether the commands did more than refuse."""

    steps: int = 0
    outcomes: dict[str, Counter[str]] = field(default_factory=lambda: defaultdict(Counter))
    faults: list[str] = field(default_factory=list)


class Model:
    """Which bytes each claim may have, and which must stay recoverable."""

    def __init__(self, cluster: SmallDiskLab, environment: Mapping[str, str], report: Report) -> None:
        self._cluster, self._environment, self._report = cluster, environment, report
        self._last_step = ""
        self.seen = cluster.observe()
        self.allowed: dict[str, set[str]] = defaultdict(lambda: {GONE})  # several after a kill: the node may continue
        self.previous: dict[str, str] = {}  # each claim's latest contents, which outlive the claim
        self.expendable: set[str] = set()  # the contents that the user has given up

    def contents(self, key: str) -> str:
        return self.seen.claims.get(key, GONE)

    def log(self, step: str) -> None:
        self._last_step = step
        print(f"[{self._report.steps}] {step}", flush=True)

    def require(self, condition: object, fault: str) -> None:
        if not condition:
            self._report.faults.append(f"step {self._report.steps}, {self._last_step}: {fault}")
            print(f"FAULT: {self._report.faults[-1]}", flush=True)

    def execute(self, words: Sequence[str], kill: int | str = 0) -> Result:
        """Run `steer`, and kill it before the write with this number or name. The caller must then call `judge`."""
        self.log(f"steer {shlex.join(words)}")
        result = run(words, self._environment, target=f"kill #{kill}" if isinstance(kill, int) else f"kill at {kill}")
        outcome = "killed" if result.status < 0 else "failed" if result.status else "succeeded"
        self._report.outcomes[" ".join([word for word in words if word.isalpha()][:2])][outcome] += 1
        place = f": {result.points[-1].id}" if result.status < 0 else ""
        print(indent(f"{result.output[-1200:]}({outcome}{place})", "      "), flush=True)
        self.require("Traceback" not in result.output, "the command crashed")
        return result

    def judge(self, status: int, wants: Mapping[str, str], may: Mapping[str, Collection[str]] | None = None) -> None:
        """Check the invariants. `wants` is what the user asked for, and `may` has other acceptable results."""
        for key, contents in wants.items():
            self.allowed[key] = self.allowed[key] | {contents, WAITING} if status else {contents}
        for key, alternatives in (may or {}).items():
            self.allowed[key] |= {*alternatives}
        kept, violations = self.seen.stored - self.expendable, []

        def holds() -> bool:
            self.seen = self._cluster.observe()
            violations[:] = [f"{label} was erased" for label in kept - self.seen.stored] + [
                f"{key} has {self.contents(key)} instead of {' or '.join(sorted(self.allowed[key]))}"
                for key in self.allowed.keys() | self.seen.claims.keys()
                if self.contents(key) not in self.allowed[key]
            ]
            return not violations

        try:  # an observation is not atomic, and controllers may still be binding a claim
            eventually(holds, "the invariants hold", within=PATIENCE_S / 30, every=1)
        except AssertionError:
            if not violations:
                raise
        self.require(not violations, f"after exit code {status}, {'; '.join(violations)}")
        for key, allowed in self.allowed.items():
            is_settled = not status and key in (may or ()) and self.contents(key) != WAITING
            if is_settled or self.contents(key) not in allowed:
                self.allowed[key] = {self.contents(key)}
        self.previous |= self.seen.claims

    def with_data(self) -> dict[str, str]:
        return {key: contents for key, contents in self.seen.claims.items() if contents not in NO_DATA}
