"""When all members are known to have a version."""

import pytest

from control.member.peerversions import all_have


@pytest.mark.parametrize(
    ("answers", "earlier", "expected"),
    [
        ({}, False, True),
        ({"a": "0.8.0", "b": "0.10.0"}, False, True),
        ({"a": "0.8.0", "b": ""}, False, False),
        ({"a": "0.8.0", "b": ""}, True, True),
        ({"a": "0.7.0", "b": ""}, True, False),
    ],
)
def test_a_silent_member_keeps_the_earlier_answer(answers, earlier, expected):
    assert all_have("0.8.0", answers, if_unknown=earlier) == expected
