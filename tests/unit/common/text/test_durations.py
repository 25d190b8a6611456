"""Every flag, annotation and field reads durations in the same way."""

import pytest

from steersman_cli.framework.units import DURATION
from steersman_common.text.durations import go_duration, parse_duration
from steersman_control.config.member import parse_seconds


@pytest.mark.parametrize(
    ("text", "seconds"), [("0", 0), ("500ms", 0.5), ("1.5s", 1.5), (".5m", 30), ("1h30m", 5400), ("+2m", 120)]
)
def test_the_client_and_the_member_accept_what_go_accepts(text, seconds):
    assert parse_duration(text) == DURATION(text) == parse_seconds("--node-lease", text) == seconds


def test_a_number_needs_no_unit_only_where_there_is_a_default():
    assert (DURATION("90"), DURATION("1m30"), parse_seconds("--node-lease", "2.5")) == (90, 90, 2.5)
    with pytest.raises(ValueError, match="not a duration"):
        parse_duration("90")


def test_a_sign_is_accepted_only_on_request():
    assert parse_duration("-1m30s", signed=True) == -90
    with pytest.raises(ValueError, match="not a duration"):
        parse_duration("-1m30s")


@pytest.mark.parametrize("text", ["", "s", "1d", "1 s", "1s ", "1e3s", "-", "٣s", "1s" * 51, "99999999999h"])
def test_other_text_is_refused(text):
    with pytest.raises(ValueError, match="duration"):
        parse_duration(text, default_unit="s", signed=True)


@pytest.mark.parametrize(("seconds", "text"), [(119.6, "2m0s"), (59.9996, "1m0s"), (0.9996, "1s"), (0.02, "20ms")])
def test_rounding_carries_into_the_next_unit(seconds, text):
    assert go_duration(seconds) == text
