"""The decisive error is found in any form of log, is quoted with its reason, and comes with what changed."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from steersman_control.insight.why.clues import errors
from steersman_control.insight.why.wording import abridged
from tests.unit.control.insight.why.situations import OWNED, SECRET, failing, running
from tests.unit.control.insight.why.world import crashed, pod

TRACEBACK = 'Traceback (most recent call last):\n  File "a.py", line 1\n    load()\nplans.Gone: no plan gold'
PARTS = [
    "error: ",
    "FATAL ",
    "\n",
    "    at a",
    "{",
    '{"msg":',
    '"',
    "}",
    "a=",
    "^",
    "Caused by: ",
    "12:30:45 ",
    "Usage:",
    " ",
]


@pytest.mark.parametrize(
    "log",
    [
        TRACEBACK,
        f"WARNING cannot send metrics\n{TRACEBACK.replace('plan', 'peer')}\nfatal: no plan gold",
        json.dumps({"levelname": "ERROR", "message": "crashed", "exc_info": TRACEBACK}),
        json.dumps({"level": 60, "msg": "crashed", "err": {"message": "no plan gold"}}),
        json.dumps({"s": "E", "msg": "crashed", "attr": {"error": "no plan gold"}}),
        "ModuleNotFoundError: no plan gold",
        "error: no plan gold\nFATAL: the migration failed",
        "FATA[0000] no plan gold",
        "12:00:00 ERROR Reporter :\n\n*****\nAPPLICATION FAILED TO START\n*****\n\nDescription:\n\nno plan gold",
        "Error: the settings are wrong\n\nCaused by:\n    0: no plan gold",
        "12:00:00 ERROR invalid value: no plan gold\n12:00:00 FATAL cannot load the settings",
        "F0101 12:00:00.123456       1 main.go:45] no plan gold",
        "\x1b[31mERROR\x1b[0m no plan gold\nINFO stopping\nINFO closed the pool\nERROR exited with code 1",
        "Unhandled exception. System.AggregateException: One failed.\n ---> Shop.Gone: no plan gold\n   at Shop.Main()",
        f"12:00:00 ERROR the worker has raised an exception\n{TRACEBACK}",
        f"12:00:00 ERROR no plan gold\n12:00:00 ERROR the worker has raised\n{TRACEBACK.replace('plan', 'peer')}",
        "12:00:00 ERROR no plan gold\nRuntimeError: startup failed",
        "12:00:00 ERROR cannot find 'gold' so no plan gold\n12:00:00 ERROR the list of plans is empty",
        "12:00:00 ERROR the worker has raised an exception\nImportError: cannot import no plan gold",
        "12:00:00 ERROR no plan gold\n12:00:01 INFO releasing the lock\n12:00:02 FATAL startup failed",
        f"{TRACEBACK}\n12:00:01 INFO worker 7 is gone\n12:00:02 ERROR worker failed to boot",
        "12:00:00 ERROR no metrics server\n" + "12:00:01 INFO working\n" * 8 + "12:00:02 ERROR no plan gold",
    ],
)
def test_the_decisive_error_is_the_cause(log):
    answer = failing(log).why("Pod", "web")
    assert (answer.code, "no plan gold" in answer.cause) == ("program-error", True), answer.cause


@pytest.mark.parametrize("last", ["12:00:02 ERROR no plan gold", TRACEBACK])
def test_no_error_is_quoted_if_either_may_have_ended_the_program(last):
    answer = failing(f"12:00:00 ERROR /etc/plans is empty\n12:00:01 INFO loading plans\n{last}").why("Pod", "web")
    assert answer.undecided
    assert answer.cause.endswith("exits with code 1 after several errors")
    excerpt = [detail.text for detail in answer.details if detail.kind == "log"]
    assert (excerpt[0], excerpt[-1].endswith("no plan gold")) == ("/etc/plans is empty", True)


def test_an_error_that_the_program_has_survived_is_not_quoted_as_its_end():
    answer = failing("12:00:00 ERROR bad token for metrics\n12:00:01 INFO loading plans\nno plan gold").why(
        "Pod", "web"
    )
    assert (answer.code, answer.cause.endswith('"no plan gold"')) == ("container-exits", True)


@pytest.mark.parametrize(("has_exited", "times"), [(True, 1), (False, 9)])
def test_connections_that_failed_while_the_server_started_do_not_hide_a_later_error(has_exited, times):
    log = ["error: db:5432: connection refused"] * 3 + ["error: no plan gold"] * times
    assert errors.read(log, has_exited=has_exited).errors[0] == "error: no plan gold"


@pytest.mark.parametrize("last", ["error: cannot open the database", "error: giving up after 3 attempts"])
def test_connections_that_fail_until_the_end_are_decisive(last):
    assert "refused" in errors.last_errors(["error: db:5432: connection refused"] * 3 + [last])[0]


def test_a_broken_service_in_an_earlier_error_is_not_blamed_for_an_exception():
    world = failing(f"error: cannot connect to db:9999\n{TRACEBACK}")
    assert world.why("Pod", "web").code == "program-error"


@pytest.mark.parametrize("words", range(0, 200, 7))
def test_a_long_error_keeps_its_reason(words):
    answer = failing(f"error: {'while loading ' * words}/etc/plans: permission denied").why("Pod", "web")
    assert answer.cause.endswith('permission denied"')


def rollout(healthy, failed):
    world = running()
    world.later(60)
    world.put(SECRET % "Yg==")
    world.later(5)
    world.put(pod("web-1-b", crashed(1), container={"envFrom": [{"secretRef": {"name": "db"}}]}, **OWNED))
    world.logs = {"web-1-a": healthy, "web-1-b": failed}
    return world.why("Pod", "web-1-b")


@pytest.mark.parametrize("last", ["plan gold has no price", "error: plan gold has no price"])
def test_an_error_that_a_healthy_replica_logs_too_is_passed_over(last):
    answer = rollout(["FATAL: collector 1 is gone", "serving"], ["FATAL: collector 2 is gone", last])
    assert last in answer.cause


@pytest.mark.parametrize("last", ["plan gold has no price", "error: plan gold has no price"])
def test_the_error_is_shown_with_the_change_before_it(last):
    answer = rollout([], [last])
    assert last in answer.cause
    assert any(detail.kind == "change" and "Secret db" in detail.text for detail in answer.details)


@pytest.mark.parametrize("name", ["/errors", "/v1/failed/jobs", "error-pages", "'unknown'", "http://fail.test/denied"])
def test_a_name_makes_no_error(name):
    assert errors.last_errors([f"serving {name} now"]) == []


@settings(derandomize=True, max_examples=300)
@given(st.lists(st.sampled_from([*PARTS, TRACEBACK]), max_size=30).map("".join), st.booleans(), st.integers(40, 160))
def test_any_log_can_be_read_and_quoted_within_the_limit(log, has_exited, limit):
    reading = errors.read(log.splitlines(), has_exited=has_exited)
    assert all(0 < len(abridged(error, limit)) <= limit for error in reading.errors)
