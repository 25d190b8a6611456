"""What holds for all tests: no test fails because the machine was slow; a process has one shared lab."""

import os

import pytest
from hypothesis import settings

from tests.patience import TEST_S

settings.register_profile("steersman", deadline=None)
settings.load_profile("steersman")
os.environ.setdefault("PYTEST_TIMEOUT", f"{TEST_S:.0f}")  # read by pytest-timeout after this file
pytest.register_assert_rewrite("tests.unit.control.store.conformance")


@pytest.fixture(scope="session")
def shared():
    """The lab that tests of `e2e` and `kubectl` share."""
    from tests.e2e.labs import Shared

    labs = Shared()
    yield labs
    labs.close()
