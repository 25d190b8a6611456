"""The steps of a set-up."""

from __future__ import annotations

import os
import subprocess
import sys


def test_the_work_goes_on_when_nobody_reads_its_steps():
    reader, writer = os.pipe()
    os.close(reader)
    script = "from steersman_cli.machine.progress import timed; timed()('going back'); print('reverted')"
    with os.fdopen(writer, "w") as closed:
        done = subprocess.run([sys.executable, "-c", script], stdout=subprocess.PIPE, stderr=closed, check=False)
    assert done.stdout == b"reverted\n"
