"""For all tests: time limits that suit the machine, the order of the tests, and the one lab that a process shares.

These settings differ from what users have, in all tests or in labs that many tests share. A test with a lab of its own
states its flags.

- `STEERSMAN_OFFLINE` is set, except in the test world, because no test may reach the internet.
- `STEERSMAN_BUILDER` is buildah, because a Docker daemon is outside the test world. Some tests have the
  other builders as parameters.
- `GOGC` and `OPENBLAS_NUM_THREADS` are set and inherited by labs, to save CPU time.
- `--metrics-interval` and `--autoscaler-sync-period` are 1 or 2 seconds in the labs for metrics and kubectl. Otherwise
  each test would wait for several periods of 15 seconds.
- `--follower-sessions-from` is 0 in the shared lab with three members, because no lab is large enough for the default.
- Tests run as root, except in the test world, because they create namespaces.
- `steer` is usually forked from a process that has imported it, to save CPU time.
- Public images are made from this machine's programs. Grafana's only answers health checks.
"""

import gc
import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests import groups
from tests.check.machine import ROOT
from tests.support.patience import TEST_S

# Unit tests are not retried, so neither chance nor a busy machine may decide their result.
settings.register_profile("steersman", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("steersman")
os.environ.setdefault("PYTEST_TIMEOUT", f"{TEST_S:.0f}")  # read by pytest-timeout after this file
os.environ["STEERSMAN_OFFLINE"] = "1"  # only labs inside a test world (tests/world) are online
os.environ.setdefault("STEERSMAN_BUILDER", "buildah")  # a Docker daemon is outside the test world
os.environ.setdefault("GOGC", "400")  # a short command in Go otherwise spends a quarter of its time on garbage
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # NumPy's idle threads spin after each import
os.environ["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"  # tests run `steer`
os.environ["PATH"] += f":{ROOT}/.tools/kubectl/usr/bin"  # scripts/setup unpacks it on a machine without kubectl
pytest.register_assert_rewrite(
    "tests.unit.control.store.conformance",
    "tests.e2e.labs",
    "tests.e2e.network.mesh",
    "tests.peers.kubectl.player",
    "tests.provisioning.commands",
    "tests.support.kinds",
)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Modules and tests live until the process ends. Each full round of the garbage collector over them takes a second."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)  # Python's 700 spend much time on the many objects of large tests
        gc.enable()


@pytest.hookimpl(trylast=True)  # after -k and -m have chosen the tests
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    groups.arrange(items)


@pytest.fixture(scope="session")
def shared():
    """The lab that tests of `e2e` and `kubectl` share."""
    from tests.e2e.labs import Shared

    labs = Shared()
    yield labs
    labs.close()


@pytest.fixture(scope="module", autouse=True)
def no_idle_lab(request: pytest.FixtureRequest) -> None:
    """An idle lab still uses CPU time, so the shared one is taken down before a module that does not use it."""
    if not request.node.stash.get(groups.USES_SHARED_LAB, True):
        request.getfixturevalue("shared").take_down()
