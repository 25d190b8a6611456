"""Servers start their children without fork(). While gRPC is busy, its fork handlers crash about one child in ten."""

import subprocess
import sys

import pytest

from tests.check.machine import ROOT

ABORT_AT_FORK = """
import ctypes
libc = ctypes.CDLL(None)
assert libc.__register_atfork(libc.abort, None, None, None) == 0
"""
EVENT_LOOP = """
import asyncio
from steersman_common.process.eventloop import EventLoop
loop = EventLoop()
child = loop.run_until_complete(asyncio.create_subprocess_exec("true", start_new_session=True))
assert loop.run_until_complete(child.wait()) == 0
"""
SYSCTL = """
import pytest
from unittest import mock
from steersman_node.host import sysctls
with mock.patch("pathlib.Path.write_text", side_effect=PermissionError), pytest.raises(OSError, match="does not let"):
    sysctls.write([("kernel.no_such_parameter", "1")], ["ipc"], root_id=65534)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="servers run only on Linux")
@pytest.mark.parametrize("script", [EVENT_LOOP, SYSCTL], ids=["event loop", "sysctl"])
def test_no_fork_handler_runs(script):
    assert subprocess.run([sys.executable, "-c", ABORT_AT_FORK + script], cwd=ROOT, check=False).returncode == 0
