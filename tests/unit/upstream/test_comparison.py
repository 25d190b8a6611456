"""The comparison of outcomes with the list of expected failures, in one run and after an earlier run."""

import json

import pytest

from tests.peers.upstream import expected, journal
from tests.peers.upstream.expected import Cause, Entry, Expected, Outcome
from tests.peers.upstream.journal import Record
from tests.peers.upstream.report import Report
from tests.peers.upstream.running import Ended
from tests.peers.upstream.specs import Spec

PASSED, SKIPPED, FAILED, BROKEN = Outcome
PLAIN, CONFORMANCE, DIFFERENT, MACHINE = map(Spec, ("plain", "it [Conformance]", "different", "machine"))


@pytest.fixture
def listed(tmp_path):
    entries = [
        Entry("different", Cause.DIFFERENCE, "a reason", "last words"),
        Entry("machine", Cause.MACHINE, "a reason", "last words"),
    ]
    for spec in (DIFFERENT, MACHINE):
        spec.log(tmp_path).write_text("the last words")
    return Expected(entries, tmp_path)


@pytest.fixture
def report_of(tmp_path, listed):
    def report_of(outcomes: dict[Spec, Outcome | None]) -> Report:
        (tmp_path / "log").write_text("the last words")
        report = Report(list(outcomes), listed)
        for spec, outcome in outcomes.items():
            if outcome:
                report.add(Ended(spec, outcome, 1.0, tmp_path / "log"))
        return report

    return report_of


@pytest.mark.parametrize(
    ("spec", "accepted"),
    [(PLAIN, {PASSED, SKIPPED}), (CONFORMANCE, {PASSED}), (DIFFERENT, {FAILED}), (MACHINE, set(Outcome) - {BROKEN})],
)
def test_only_the_expected_outcomes_are_accepted(listed, spec, accepted):
    assert {outcome for outcome in Outcome if not listed.surprise(spec, outcome)} == accepted


@pytest.mark.parametrize(
    ("name", "log", "is_accepted"),
    [
        ("resize up", "no capability", True),
        ("resize up", "wrong size", False),
        ("resize up", "no capability\n  [FAILED] in [It]\n  [FAILED] in [AfterEach]", False),
        ("resize up", None, False),
        ("restart", "no capability", False),
        ("resize up [Conformance]", "no capability", False),
    ],
)
def test_a_family_may_fail_only_in_the_listed_way(tmp_path, name, log, is_accepted):
    if log:
        Spec(name).log(tmp_path).write_text(log)
    family = Expected([Entry("resize", Cause.MACHINE, "a reason", "no capa", family=True)], tmp_path)
    assert (not family.surprise(Spec(name), FAILED)) is is_accepted


def test_an_entry_applies_only_where_its_condition_holds(tmp_path):
    entry = {"cause": "machine", "reason": "why", "failure": "x"}
    (tmp_path / "list").write_text(json.dumps([entry | {"spec": name, "only_if": name} for name in ("true", "false")]))
    assert [entry.spec for entry in expected.load(tmp_path / "list")] == ["true"]


def test_the_list_of_expected_failures_is_short():
    assert 0 < len(expected.load()) <= 25


@pytest.mark.parametrize(
    ("entries", "message"),
    [([("a", "why"), ("a", "why")], "twice"), ([("a", " ")], "no reason"), ([(CONFORMANCE.name, "why")], "must pass")],
)
def test_a_faulty_list_is_refused(tmp_path, entries, message):
    documents = [{"spec": spec, "cause": "difference", "reason": reason, "failure": "x"} for spec, reason in entries]
    (tmp_path / "list").write_text(json.dumps(documents))
    with pytest.raises(ValueError, match=message):
        expected.load(tmp_path / "list")


@pytest.mark.parametrize(
    ("outcomes", "has_passed"),
    [({PLAIN: PASSED, DIFFERENT: FAILED}, True), ({DIFFERENT: PASSED}, False), ({PLAIN: PASSED, MACHINE: None}, False)],
)
def test_a_run_passes_only_if_every_spec_ended_as_expected(report_of, outcomes, has_passed):
    assert report_of(outcomes).has_passed is has_passed


def test_a_failure_is_printed_when_it_happens(report_of, capsys):
    report_of({PLAIN: FAILED, MACHINE: None})
    assert "the last words" in capsys.readouterr().out


def test_the_summary_names_a_gap_of_the_machine_that_has_closed(report_of):
    assert "although it is listed: machine" in report_of({MACHINE: PASSED}).summary()


def test_a_resumed_run_repeats_specs_whose_last_outcome_was_unexpected(tmp_path, listed):
    for spec, outcome in ((PLAIN, PASSED), (DIFFERENT, FAILED), (PLAIN, FAILED)):
        journal.append(tmp_path / "journal", Record(spec.name, outcome, 1.0))
    assert list(journal.reusable(tmp_path / "journal", [PLAIN, DIFFERENT, MACHINE], listed)) == [DIFFERENT]


def test_half_a_record_does_not_damage_the_next(tmp_path, listed):
    (tmp_path / "journal").write_text('{"spec": "diff')
    journal.append(tmp_path / "journal", Record(PLAIN.name, PASSED, 1.0))
    assert list(journal.reusable(tmp_path / "journal", [PLAIN], listed)) == [PLAIN]
