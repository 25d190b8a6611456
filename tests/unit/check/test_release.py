"""The parts of a release have every module once, and fit their time."""

import json

from tests.check import release
from tests.check.machine import ROOT, WITHOUT_ROOT
from tests.unit.check.clone import write


def test_each_module_with_servers_is_in_exactly_one_part():
    modules = {path.relative_to(ROOT).as_posix() for path in ROOT.glob("tests/**/test_*.py")}
    expected = sorted(module for module in modules if "/".join(module.split("/")[:2]) not in WITHOUT_ROOT)
    assert sorted(module for part in release.parts() for module in part) == expected


def test_no_module_is_longer_than_a_part():
    durations = json.loads(release.DURATIONS.read_text())
    too_long = [module for module, seconds in durations.items() if seconds > 30 * 60]
    assert too_long == [], "divide these modules, or mark their longest tests as unbounded"


def test_a_very_long_module_causes_no_empty_part(monkeypatch):
    monkeypatch.setattr(release, "_modules", lambda: ["long.py", "short.py"])
    monkeypatch.setattr(release, "_durations", lambda: {"long.py": 20_000})
    assert release.parts() == [["long.py", "short.py"]]


def test_recording_sums_the_tests_of_a_module_and_keeps_what_was_not_measured(monkeypatch):
    monkeypatch.setattr(release, "_modules", lambda: ["measured.py", "other.py", "short.py"])
    monkeypatch.setattr(release, "_durations", lambda: {"measured.py": 500, "other.py": 70, "deleted.py": 80})
    monkeypatch.setattr(release, "DURATIONS", write("committed.json", ""))
    tests = {"measured.py::test_a": 20.2, "measured.py::test_b[::]": 40, "short.py::test_a": 1}
    monkeypatch.setattr(release, "MEASURED", write("measured.json", json.dumps(tests)))
    release.record()
    assert json.loads(release.DURATIONS.read_text()) == {"measured.py": 60, "other.py": 70}
