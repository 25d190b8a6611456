"""Claims keep their data in generated histories of real commands. `datahistories.model` has the invariants.

STEERSMAN_DATA_STEPS is the least number of steps, and STEERSMAN_DATA_SEED the seed of the first history.
STEERSMAN_DATA_ACTIONS is a regular expression that selects the actions.
"""

from __future__ import annotations

import os
from itertools import count

import hypothesis
import pytest
from hypothesis.stateful import run_state_machine_as_test

from tests.e2e.datahistories.cluster import LAB_FLAGS, SmallDiskLab
from tests.e2e.datahistories.model import Report
from tests.e2e.datahistories.steps import History
from tests.e2e.labs import raised

STEPS = int(os.environ.get("STEERSMAN_DATA_STEPS", "16"))
FIRST_SEED = int(os.environ.get("STEERSMAN_DATA_SEED", "1"))
# One history for each seed, without shrinking: every attempt would take minutes. A rule runs about two steps.
SETTINGS = hypothesis.settings(
    max_examples=1,
    stateful_step_count=min(STEPS // 2, 25),
    phases=[hypothesis.Phase.generate],
    suppress_health_check=list(hypothesis.HealthCheck),
)


def test_no_history_of_commands_loses_or_mixes_up_data(tmp_path_factory: pytest.TempPathFactory) -> None:
    report, seeds = Report(), count(FIRST_SEED)
    with raised("j", 1, 2, tmp_path_factory.mktemp("lab"), *LAB_FLAGS) as lab:
        cluster = SmallDiskLab(lab)
        while report.steps < STEPS:
            seed = next(seeds)
            print(f"=== STEERSMAN_DATA_SEED={seed}")

            @hypothesis.seed(seed)
            def history(seed: int = seed) -> History:
                cluster.clear()
                return History(cluster, tmp_path_factory.mktemp("history"), seed, report)

            run_state_machine_as_test(history, settings=SETTINGS)
    print(*(f"{command}: {dict(outcomes)}" for command, outcomes in sorted(report.outcomes.items())), sep="\n")
    assert not report.faults, "\n".join(report.faults)
