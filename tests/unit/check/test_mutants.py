"""The parts of the mutation tests that need no root: the sample, the choice of tests, and the verdict."""

from types import ModuleType

import pytest

from tests.mutation import areas, mutants, reach, trials
from tests.mutation.reach import Reach

FILE = "control/steersman_control/raft/quorum.py"  # a made-up file stands in for it
SOURCE = """\
LIMIT = 1


class Box:
    @property
    def size(self):
        return 3
"""
NEAR = "tests/unit/control/raft/test_a.py::"


@pytest.fixture
def mutant(tmp_path, monkeypatch):
    (tmp_path / FILE).parent.mkdir(parents=True)
    (tmp_path / FILE).write_text(SOURCE)
    monkeypatch.setattr(mutants, "ROOT", tmp_path)
    monkeypatch.chdir(areas.ROOT)  # mutmut reads pyproject.toml
    (only,) = mutants.sample([FILE], seed=1, size=5)
    return only


def test_every_pattern_of_the_areas_matches_a_file():
    assert FILE in areas.source_files()
    assert "tests/unit/control/raft/test_core.py" in areas.modules_with_tests()


def test_a_mutant_changes_one_place_in_a_function(mutant):
    assert (mutant.line, mutant.source) == (7, SOURCE.replace("3", "4"))


def test_a_planted_mutant_reaches_existing_objects(mutant):
    module = ModuleType("made_up")
    exec(SOURCE, vars(module))
    box = module.Box()
    mutant.plant(module)
    assert box.size == 4


def test_a_function_that_an_import_runs_cannot_be_planted(mutant):
    assert trials.can_plant(mutant, {FILE: {1, 4}})
    assert not trials.can_plant(mutant, {FILE: {1, 4, 7}})


def test_the_seed_decides_the_sample():
    def diffs(seed):
        return [mutant.diff() for mutant in mutants.sample([FILE], seed, size=3)]

    assert diffs(1) == diffs(1) != diffs(2)


def test_only_covering_tests_run_the_near_and_cheap_ones_first(mutant):
    lines = {FILE: {7}}
    reaches = [
        Reach("tests/sim/test_a.py::1", 0.1, lines),
        Reach("tests/sim/test_a.py::2", 0.2, lines),
        Reach("tests/sim/test_b.py::3", 0.3, lines),
        Reach(f"{NEAR}4", 2.0, lines),
        Reach(f"{NEAR}5", 1.0, lines),
        Reach(f"{NEAR}6", 0.0, {FILE: {1}}),
    ]
    covering = reach.covering(mutant, reaches, {})
    assert "".join(chosen.test[-1] for chosen in covering) == "54132"
    assert "".join(chosen.test[-1] for chosen in reach.within(covering, 1.45)) == "513"


@pytest.mark.parametrize(
    ("with_mutant", "without", "catcher"),
    [
        ([False, False], [True], "a"),
        ([True, True], [], ""),
        ([False, True, True], [True], ""),
        ([False, False, False], [False, True], "b"),
    ],
    ids=["caught", "survived", "a flaky failure", "a broken test"],
)
def test_a_test_catches_a_mutant_only_if_it_fails_twice_and_passes_without(with_mutant, without, catcher):
    results = {"mutant": iter(with_mutant), None: iter(without)}

    def attempt(mutant, tests):
        return next((passed for passed in range(len(tests)) if not next(results[mutant])), len(tests))

    assert trials.catcher("mutant", [Reach("a", 0, {}), Reach("b", 0, {})], attempt) == catcher
