"""`steer why` states the true cause of each fault in diagnoses/known, with real pods, and `--fix` repairs some."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.diagnoses import faults
from tests.e2e.diagnoses.faults import Fault
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually
from tests.unit.control.insight.why.glance import assert_readable

pytestmark = pytest.mark.release

FAULTS = [*faults.load("common"), *faults.load("further"), *faults.load("repairs")]


@pytest.fixture(scope="module")
def broken_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("j", 1, 1, tmp_path_factory.mktemp("faults"), "--offline") as lab:
        faults.install(lab, FAULTS)
        yield lab


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name)
def test_the_cause_is_stated_plainly(broken_lab: Lab, fault: Fault) -> None:
    assert_readable(faults.wait_until_explained(broken_lab, fault))


@pytest.mark.parametrize("fault", [fault for fault in FAULTS if fault.is_repaired], ids=lambda fault: fault.name)
def test_the_fix_repairs_the_application(broken_lab: Lab, fault: Fault) -> None:
    eventually(lambda: broken_lab.client.why(*fault.question).patch, "a fix is offered", every=1)
    output = broken_lab.steer("-n", fault.namespace, "why", fault.ask, "--fix", "--yes")
    assert output.endswith("The problem is gone.\n")
    assert any(pod.ready and not pod.deleting for pod in broken_lab.pods(fault.namespace))
