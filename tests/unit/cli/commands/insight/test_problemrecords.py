"""How `steer why --since` prints the records of problems."""

from __future__ import annotations

from steersman.answers import ProblemRecord, ProblemRecords, RecordedChange
from steersman.types.core import ObjectReference
from steersman_cli.commands.insight.problemrecords import print_records, warn_if_full

WEB = ObjectReference(kind="Deployment", namespace="shop", name="web")
NODE = ObjectReference(kind="Node", name="node-2")


def at(time):
    return f"2026-01-01T{time}:00Z"


def test_each_record_has_a_row_and_its_details(capsys):
    release = ProblemRecord(
        object=WEB,
        namespace="shop",
        first_start=at("01:00"),
        start=at("02:10"),
        end=at("02:14"),
        count=2,
        reasons=("CrashLooping", "NoBackends"),
        warnings=("BackOff",),
        change=RecordedChange(author="\x1b[2Jbob", verb="changed", object=WEB, time=at("02:09")),
        command="steer logs web-1 -c app --deleted -n shop",
    )
    outage = {
        "object": NODE,
        "first_start": at("07:00"),
        "start": at("07:00"),
        "count": 1,
        "reasons": ("NodeNotReady",),
    }
    effects = tuple(ProblemRecord(**outage, namespace=f"team-{number}", affected=("job/a",)) for number in range(7))
    print_records(ProblemRecords(time=at("07:05"), records=(ProblemRecord(**outage, effects=effects), release)))
    output = capsys.readouterr().out
    lines = [" ".join(line.split()) for line in output.splitlines()]
    assert lines[1:3] == [
        f"{at('07:00')} 5m, ongoing 1 node/node-2 NodeNotReady",
        "Affected: job/a in namespace team-0",
    ]
    assert lines[7:11] == [
        "Affected: 2 more namespaces (-o yaml lists all)",
        f"{at('02:10')} 4m 2 shop deployment/web CrashLooping, NoBackends",
        f"First: {at('01:00')}",
        "Warnings: BackOff",
    ]
    assert lines[11].endswith(f"bob changed deployment/web at {at('02:09')}")
    assert lines[12:] == ["Log: steer logs web-1 -c app --deleted -n shop"]
    assert "\x1b" not in output


def test_a_list_that_may_be_incomplete_says_so(capsys):
    warn_if_full(ProblemRecords(time=at("07:05"), full=("", "shop")))
    assert "at their limit for cluster-scoped objects, namespace shop" in capsys.readouterr().err
