"""The most-asked faults get a plain cause and a fix, and are in the list. tests/e2e/insight/test_why_faults.py has real pods."""

import pytest

from steersman_control.insight.why.answer import overview
from tests.e2e.diagnoses import faults
from tests.unit.control.insight.why import replay

RECORDED = replay.load(faults.RECORDING)


@pytest.mark.parametrize("fault", faults.load("common"), ids=lambda fault: fault.name)
def test_both_forms_state_the_cause(fault):
    scene = replay.scene_of(RECORDED, fault.namespace)
    answer = scene.why(*fault.question)
    assert fault.is_explained_by(answer), answer.answer
    assert "…" not in answer.cause
    problems = overview.answer(scene.view(), fault.namespace, lambda: False).problems
    assert any(map(fault.is_explained_by, problems)), problems
