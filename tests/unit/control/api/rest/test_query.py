"""Query strings, compared with the standard library's parser."""

from __future__ import annotations

from urllib.parse import parse_qsl

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman.errors import ApiError
from steersman_control.api.rest import query

PARTS = ("a", "b", "=", "&", "+", ";", "%", "%26", "%3D", "%2B", "%C3%A9", "%ff", "é")


@given(st.lists(st.sampled_from(PARTS), max_size=20).map("".join))
def test_each_parameter_has_its_first_value(text):
    assert query.parse(text) == dict(reversed(parse_qsl(text, keep_blank_values=True)))


def test_too_many_parameters_are_refused():
    assert query.parse("&".join(["a=1"] * query.MAX_PARAMETERS)) == {"a": "1"}
    with pytest.raises(ApiError, match="more than 1000 parameters"):
        query.parse("a=1&" * query.MAX_PARAMETERS)
