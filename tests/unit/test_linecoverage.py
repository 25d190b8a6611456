"""Coverage includes processes that never get to save anything."""

import signal
import subprocess
import sys

from tests.support.linecoverage import Recorder

PROGRAM = '''"""The docstring."""
from __future__ import annotations
import os, sys
assert __doc__ == "The docstring."
if sys.argv[1:]:
    os.kill(os.getpid(), 9)
    print("never")
elif os.fork() == 0:
    os._exit(0)
try:
    os.wait(), os.wait()
except ChildProcessError:
    os.execve(sys.executable, [sys.executable, "-S", "-m", "program", "again"], {})
print("never")
'''


def test_exactly_the_lines_that_ran_are_recorded_after_fork_exec_and_kill(tmp_path):
    source = tmp_path / "program.py"
    source.write_text(PROGRAM)
    recorder = Recorder(tmp_path / "hits")
    recorder.instrument(source)
    assert subprocess.call([sys.executable, "-S", "-m", "program"], cwd=tmp_path) == -signal.SIGKILL
    expected = {number for number, line in enumerate(PROGRAM.splitlines(), 1) if "never" not in line}
    assert recorder.lines() == {str(source): expected}
