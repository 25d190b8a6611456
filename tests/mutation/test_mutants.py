"""The tests catch most of a seeded sample of mutants. The output lists those that survive.

Mutants are mutmut's small changes, such as `<` to `<=`. For each one, the tests that cover the statement run until one
fails or 5 seconds of CPU time are spent. `tests/mutation/areas.py` lists the files and the tests. Mutants exist only in
memory, in a process that has no network and can write only to its own temporary directory. Code outside functions is not
mutated.

Add a test for each survivor, unless it changes only a log text or a cache size, for example. No tool can tell these
apart, so there is no list of exceptions. As root, this tries your new tests on one file:

    python -m tests.mutation control/steersman_control/scheduler/queue.py --size 50
"""

from __future__ import annotations

import math

import pytest

from tests.mutation import areas, run
from tests.support import depth
from tests.support.closednetwork import call_in_closed_network

pytestmark = [pytest.mark.unbounded, pytest.mark.timeout(12 * 3600)]

USUAL_SCORE = 0.91  # measured with 300 mutants; some mutants change no behaviour, so no test can catch them
DEVIATIONS = 3.6  # allowed for the chance of a sample, so that 85% of 300 mutants must be caught


def test_the_tests_catch_most_mutants() -> None:
    size = depth.scaled(300)
    score = call_in_closed_network(run.score, areas.source_files(), depth.seed(), size)
    minimum = USUAL_SCORE - DEVIATIONS * math.sqrt(USUAL_SCORE * (1 - USUAL_SCORE) / size)
    assert score >= minimum, "add tests for the survivors"
