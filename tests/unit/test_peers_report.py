"""The table of `bench/run peers`."""

import math

from bench.peers import report
from bench.peers.rows.row import FULL, Measure, Row

ROW = Row("work", lambda *_: (), (Measure("start {many_pods} pods", "s", 4), Measure("output", "MB/s", 1.5)))
OUTCOMES = {
    "steersman": {"work": (2.0, 100.0)},
    "kubernetes": {"work": (10.0, 200.0)},
    "nomad": {"work": report.Missing("it has no such feature")},
}


def test_a_ratio_above_one_always_means_that_steersman_is_ahead():
    duration, rate = report.lines([ROW], OUTCOMES, FULL)
    assert (duration["lead"], rate["lead"]) == ({"kubernetes": 5.0}, {"kubernetes": 0.5})


def test_a_figure_of_zero_has_a_lead():
    written = Measure("bytes written", "MB/day")
    assert (report.lead(written, 0, 5), report.lead(written, 5, 0), report.lead(written, 0, 0)) == (math.inf, 0, 1)


def test_the_table_has_the_goals_and_says_why_a_cell_is_empty():
    lines = report.table(report.lines([ROW], OUTCOMES, FULL), list(OUTCOMES)).splitlines()
    duration, rate = ([cell.strip() for cell in line.strip("|").split("|")] for line in lines[2:4])
    assert duration == ["start 50 pods", "s", "2", "10 (5.00)", "none [1]", "4 reached"]
    assert rate == ["output", "MB/s", "100", "200 (0.50)", "none [1]", "1.5 MISSED"]
    assert lines[-1] == "[1] nomad: it has no such feature"
