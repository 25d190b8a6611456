"""Every answer that a test in this directory produces must be readable at a glance."""

import pytest

from steersman.answers import Answer
from steersman_control.insight.why.answer import offers
from tests.unit.control.insight.why.glance import assert_readable


@pytest.fixture(autouse=True)
def every_answer_is_readable(monkeypatch):
    def checked(**fields):
        answer = Answer(**fields)
        assert_readable(answer)
        return answer

    monkeypatch.setattr(offers, "Answer", checked)
