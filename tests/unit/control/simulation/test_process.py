"""The limits of a simulation's process."""

import subprocess
import sys

import pytest

SCRIPT = """
import datetime, resource, sys
from steersman_control.api.simulations import Start
from steersman_control.ca.identity import Caller
from steersman_control.simulation.process import _limit

limit, value = getattr(resource, sys.argv[1]), int(sys.argv[2])
resource.setrlimit(limit, (value, value))
_limit(Start(Caller("admin", frozenset()), datetime.datetime.now(datetime.UTC), 0))
print(*resource.getrlimit(limit))
"""


@pytest.mark.release
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux gets a memory limit")
@pytest.mark.parametrize(
    ("limit", "inherited", "expected"),
    [
        ("RLIMIT_DATA", 700 << 20, 700 << 20),
        ("RLIMIT_DATA", 4 << 30, 1 << 30),
        ("RLIMIT_CPU", 100, 100),
    ],
)
def test_a_lower_limit_of_the_member_stays(limit, inherited, expected):
    output = subprocess.check_output([sys.executable, "-c", SCRIPT, limit, str(inherited)], text=True)

    assert output.split() == [str(expected)] * 2
