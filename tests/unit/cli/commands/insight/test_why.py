"""What `why`, `trace` and `undo` print, and that one command is one change."""

from __future__ import annotations

import asyncio
import datetime as dt
import itertools
from typing import Any

import pytest

from steersman.answers import Answer, Detail, Finding, LogReference
from steersman.clock import ManualClock
from steersman.traces import Span, Trace
from steersman.transport import GrpcTransport
from steersman.types.core import ObjectReference
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.insight import fix, trace, why
from steersman_cli.framework import onechange

NOW = dt.datetime(2026, 1, 1, 12, 0, 10, tzinfo=dt.UTC)


def test_findings_are_a_tree_that_fits_the_terminal() -> None:
    inner = Finding(text="alice changed Deployment web: spec.replicas: 3 -> 1", revision=7, time="2026-01-01T12:00:00Z")
    lines = list(why.tree([Finding(text="the pod was deleted", findings=(inner,)), Finding(text="end")], NOW, 60))
    assert lines == [
        "├─ the pod was deleted",
        "│  └─ alice changed Deployment web: spec.replicas: 3 -> 1",
        "│     (10s ago, revision 7)",
        "└─ end",
    ]


def test_a_waterfall_shows_where_the_time_went() -> None:
    def timestamp(second: float) -> str:
        return (NOW - dt.timedelta(seconds=10 - second)).isoformat()

    pull = Span(name="pull nginx", kind="pull", start=timestamp(2), end=timestamp(8))
    pod = Span(name="pod web", kind="pod", start=timestamp(0), end=timestamp(10), spans=(pull,))
    whole = Span(
        name="alice created Deployment web", kind="change", start=timestamp(0), end=timestamp(10), spans=(pod,)
    )
    found = Trace(revision=7, actor="user:alice", span=whole, seconds=10.0, done=True, shares={"pull": 0.6})
    head, first, second, shares = trace.waterfall(found, NOW, 64)
    assert head == "alice created Deployment web (revision 7): 10.0 s until everything was ready"
    assert first.count("█") == 40
    assert second.count("█") == 24
    assert second.endswith("6.00 s")
    assert shares.endswith("pull 60%")


async def test_all_writes_of_a_command_name_the_first_one(monkeypatch: object) -> None:
    options: list[pb.WriteOptions] = []

    async def unary(_self: object, _service: str, _method: str, request: pb.ApplyRequest, **_: object) -> object:
        options.append(request.options)
        outcome = pb.WriteResponse.UNCHANGED if len(options) == 1 else pb.WriteResponse.CREATED
        return pb.WriteResponse(outcome=outcome, object=pb.Object(revision=10 + len(options)))

    monkeypatch.setattr(GrpcTransport, "unary", unary)  # type: ignore[attr-defined]
    transport = onechange.CommandTransport.__new__(onechange.CommandTransport)
    for _ in range(4):
        await transport.unary("Objects", "Apply", pb.ApplyRequest())
    assert [options.cause.revision for options in options] == [0, 0, 12, 12]


async def test_concurrent_first_writes_are_one_change(monkeypatch: pytest.MonkeyPatch) -> None:
    causes: list[int] = []

    async def unary(_self: object, _service: str, _method: str, request: pb.ApplyRequest, **_: object) -> object:
        causes.append(request.options.cause.revision)
        revision = 10 + len(causes)
        await asyncio.sleep(0)
        return pb.WriteResponse(outcome=pb.WriteResponse.CREATED, object=pb.Object(revision=revision))

    monkeypatch.setattr(GrpcTransport, "unary", unary)
    transport = onechange.CommandTransport.__new__(onechange.CommandTransport)
    await asyncio.gather(*(transport.unary("Objects", "Apply", pb.ApplyRequest()) for _ in range(3)))
    assert causes == [0, 11, 11]


def answer(state: str, **fields: Any) -> Answer:
    return Answer(object=ObjectReference(kind="Pod", name="web"), state=state, answer="", **fields)


@pytest.mark.parametrize(
    ("answers", "is_repaired"),
    [
        ([answer("wrong"), answer("waiting"), *[answer("fine")] * 5], True),
        ([answer("fine"), answer("wrong")], False),  # ready between crashes
        ([answer("fine", cause="it is paused")], False),
        ([answer("unknown")], False),
    ],
)
async def test_a_repair_must_last(answers: list[Answer], is_repaired: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fix, "POLL_S", 0)
    clock, replies = ManualClock(), itertools.cycle(answers)

    async def ask() -> Answer:
        clock.advance(2)
        return next(replies)

    assert (await fix.wait_for_repair(ask, answer("fine", cause="it is paused"), 60, clock))[0] == is_repaired


def test_details_are_printed_once_below_the_fix(capsys: pytest.CaptureFixture[str]) -> None:
    details = (
        Detail(kind="setting", text="Pod web: image=a"),
        Detail(kind="log", text="no a"),
        Detail(kind="new", text="b"),
    )
    findings = tuple(Finding(text=detail.text) for detail in details)
    why.print_answer(answer("wrong", problem="P", cause="C", fix="F", details=details, findings=findings), [])
    assert capsys.readouterr().out.splitlines() == [
        "Problem: P",
        "Cause:   C",
        "Fix:     F",
        "",
        "Log:     no a",
        "Setting: Pod web: image=a",
        "Also:    b",
    ]


def test_evidence_and_notes_are_not_printed_as_causes(capsys: pytest.CaptureFixture[str]) -> None:
    symptom = answer(
        "wrong", severity="critical", problem="0 of 1 pod ready", cause="not known, but it exits", undecided=True
    )
    why.print_answer(symptom, [])
    why.print_answer(answer("wrong", problems=(symptom,), notes=(answer("fine", cause="it is paused"),)), [])
    printed = " ".join(capsys.readouterr().out.split())
    assert "Cause: not known, but it exits" in printed
    assert "critical pod/web cause not known, but it exits note pod/web it is paused" in printed


def test_an_unknown_answer_counts_most_of_what_was_checked(capsys: pytest.CaptureFixture[str]) -> None:
    why.print_answer(answer("unknown", looked_at=tuple("abcdefghij")), [])
    assert capsys.readouterr().out.splitlines()[-1] == "checked: a, b, c, d and 6 more (-o yaml lists all)"


def test_ages_count_from_the_time_that_the_answer_is_about(capsys: pytest.CaptureFixture[str]) -> None:
    change = Finding(text="alice changed Deployment web", time="2026-01-01T12:00:00Z")
    reference = ObjectReference(kind="Deployment", name="web")
    why.print_answer(
        Answer(object=reference, state="fine", answer="It runs.", findings=(change,), time="2026-01-01T12:00:10Z"), []
    )
    assert "alice changed Deployment web (10s ago)" in capsys.readouterr().out


@pytest.mark.parametrize(("line", "is_printed"), [("12:00:00 [emerg]  no plan", False), ("    at a.main()", True)])
def test_log_lines_are_not_repeated_below_their_excerpt(
    line: str, is_printed: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    log = LogReference(pod="web", container="c")
    why.print_answer(answer("wrong", details=(Detail(kind="log", text="no plan"),), log=log), [line])
    assert ("last log lines" in capsys.readouterr().out) == is_printed
