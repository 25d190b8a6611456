"""A check that is killed leaves nothing behind."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.check.machine import ROOT
from tests.support.patience import wait_until

CHECK = """
import os
import sys
from tests.check.running import Kind, Step, run
os.chdir("{folder}")
run([Step("sample", [sys.executable, "test_sample.py"], Kind.SERVERS)])
"""


def test_what_a_killed_check_started_ends_with_it(tmp_path: Path) -> None:
    file = tmp_path / "followed"
    file.touch()
    (tmp_path / "test_sample.py").write_text(f"import os; os.system('setsid tail -f {file} & wait')")

    def runs() -> bool:
        commands = []
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            try:
                commands.append(path.read_bytes().split(b"\0"))
            except OSError:
                continue
        return any(command[0] == b"tail" and str(file).encode() in command for command in commands)

    with subprocess.Popen([sys.executable, "-c", CHECK.format(folder=tmp_path)], cwd=ROOT) as check:
        wait_until(runs, "the run has begun")
        check.kill()
    wait_until(lambda: not runs(), "the run has ended")
