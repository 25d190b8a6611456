"""What a visitor's lines tell."""

from __future__ import annotations

from steersman_lab.drill import requests, verdict

LINES = [
    "ok 10.0 9.9 1 0 Hello",
    "FAILED 12.5 10.5 2 1 wget: can't connect",
    "Terminated",
    "ok 12.72026-12-22T11:50:47.667Z stdout F ok 12.8 12.7 3 1 Hello",
    "ok 13.0 12.9 3 1 Hello",
    "ok 21.5 13.5 9 3 Hello",  # a full disk took none of the lines between
]


def test_requests_are_counted_from_a_moment_on_though_lines_are_missing() -> None:
    found = requests.since(LINES, 11.0)
    assert found is not None
    assert (found.sent, found.failed, found.longest_s) == (8, 3, 8.0)
    assert [(answer.began, answer.words) for answer in found.failures] == [(10.5, "wget: can't connect")]


def test_a_visitor_that_reports_nothing_is_not_one_without_failures() -> None:
    assert requests.since(LINES, 30.0) is None


def test_a_promise_is_broken_by_what_the_fault_does_not_explain() -> None:
    assert verdict.service(sent=100, explained=7, failed=0, longest_s=0.2).kept
    assert not verdict.service(sent=100, explained=0, failed=1, longest_s=0.2).kept
    assert not verdict.service(sent=0, explained=0, failed=0, longest_s=0.0).kept
    assert not verdict.writes(acknowledged=10, lost=1, stood_still_s=0.1).kept
    assert not verdict.places(2).kept
