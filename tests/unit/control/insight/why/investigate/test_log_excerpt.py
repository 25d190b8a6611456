"""For a container that exits, the answer shows an excerpt of the log, and calls only a marked line an error."""

import pytest

from tests.unit.control.insight.why.situations import RUNNING, failing
from tests.unit.control.insight.why.world import crashed

TRACEBACK = 'Traceback (most recent call last):\n  File "a.py", line 1\nplans.Gone: no plan gold'
STEPS = [f"12:00:01 INFO step {number}" for number in range(20)]


def why(*lines, **options):
    return failing("\n".join(lines), **options).why("Pod", "web")


def excerpt(answer):
    return [detail.text for detail in answer.details if detail.kind == "log"]


@pytest.mark.parametrize(
    "earlier",
    [
        "1:M 04 Jan 2027 05:16:13.368 * Done loading, keys expired: 0, cannot be stale.",
        "cannot send metrics",
        "12:00:00 ERROR cannot send metrics",
        "12:00:00 FATAL cannot send metrics\n12:00:00 INFO loading plans",
        "java.io.IOException: cannot send metrics\n\tat a.main()",
    ],
)
@pytest.mark.parametrize("last", ["plan gold has no price", "cannot find plan gold"])
def test_an_unmarked_last_line_is_quoted_as_last_words(earlier, last):
    answer = why(earlier, f"12:00:01 {last}")
    assert answer.cause == f'not known, but container c exits with code 1, and its last words are "{last}"'
    assert answer.code == "container-exits"


@pytest.mark.parametrize(
    "warning",
    [
        "12:00:00 [Warning] cannot raise the limit: Permission denied",
        "OpenJDK 64-Bit Server VM warning: cannot open gc.log: Permission denied",
        "(node:1) [DEP0005] DeprecationWarning: Buffer() is unsupported",
        "/app/settings.py:3: RuntimeWarning: ERROR reports cannot be sent",
        "2027-01-04 10:00:00.123 UTC [1] LOG:  could not open the statistics: Permission denied",
    ],
)
def test_a_warning_is_no_error(warning):
    assert "last words" in why(warning).cause
    assert "logs errors" not in why(*[warning] * 5, state=RUNNING, ready=True).answer


@pytest.mark.parametrize(
    "last",
    [
        "WARN the licence is for another host",
        "WARN stopping without a licence",
        "the licence is for another host, exiting",
        "exiting because the licence is missing",
    ],
)
def test_an_error_before_another_reason_is_not_the_cause(last):
    answer = why("12:00:00 ERROR cannot send metrics", f"12:00:01 {last}")
    assert answer.cause.endswith(f'last words are "{last}"')


def test_last_words_are_quoted_for_the_exit_code_that_a_runtime_uses_too():
    assert "last words" in why("plan gold has no price", state=crashed(128)).cause


@pytest.mark.parametrize("line", ["log level: ERROR", "writing lines of level ERROR to the console"])
def test_the_name_of_a_level_in_a_sentence_marks_nothing(line):
    assert "last words" in why(line).cause


@pytest.mark.parametrize("error", ["12:00:00 ERROR no plan gold", "shop[7]: fatal: no plan gold", TRACEBACK])
def test_a_marked_error_before_the_shutdown_is_the_cause(error):
    answer = why(error, "12:00:01 INFO shutting down")
    assert answer.cause.startswith("container c exits with the error")
    assert answer.cause.endswith('no plan gold"')


@pytest.mark.parametrize("stamp", ["2027/01/04 10:37:18|", "[1799059027]"])
def test_an_error_is_quoted_without_its_time(stamp):
    assert why(f"{stamp} fatal error: no plan").cause == 'container c exits with the error "fatal error: no plan"'


@pytest.mark.parametrize("exit_code", [0, 134])
def test_a_complaint_before_a_normal_exit_or_an_abort_is_quoted(exit_code):
    answer = why("variable REGION is undefined", state=crashed(exit_code))
    assert answer.cause.endswith('its last words are "variable REGION is undefined"')
    assert answer.fix == "read the whole log"


def test_buffered_output_does_not_hide_a_fatal_error():
    assert why("FATAL: no plan gold", "starting").cause == 'container c exits with the error "FATAL: no plan gold"'


def test_one_of_several_errors_is_not_called_the_error():
    answer = why("12:00:00 ERROR no metrics server", "12:00:00 ERROR no plan gold. Exiting")
    assert answer.cause == 'container c exits with 2 errors, starting with "no metrics server"'


@pytest.mark.parametrize("exit_code", [0, 1, 137, 139])
def test_the_excerpt_has_the_first_error_and_the_last_lines(exit_code):
    answer = why("starting", "12:00:00 ERROR no plan gold", *STEPS, state=crashed(exit_code))
    assert excerpt(answer) == ["no plan gold", "…", "step 15", "step 16", "step 17", "step 18", "step 19"]


def test_the_excerpt_is_also_shown_below_a_cause_that_needs_no_log():
    answer = why("12:00:00 ERROR the cache is too large", "growing", state=crashed(137, "OOMKilled"))
    assert answer.code == "out-of-memory"
    assert excerpt(answer)[0].startswith("the cache is too large")


def test_the_excerpt_stays_short_when_every_line_is_an_error():
    assert len(excerpt(why(*(f"error: no plan {'x' * length}" for length in range(1, 99))))) <= 9
