"""Only a PID 1 that neither catches, blocks nor waits for a signal is certain to ignore it."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from steersman_node.runtime.containers import signals
from tests.support.patience import PATIENCE_S

BLOCK = "signal.pthread_sigmask(signal.SIG_BLOCK, [15])"


@pytest.mark.parametrize(
    ("prepare", "wait", "is_ignored"),
    [
        ("pass", "time.sleep(600)", True),
        ("signal.signal(15, print)", "time.sleep(600)", False),
        (BLOCK, "time.sleep(600)", False),
        (BLOCK, "signal.sigtimedwait([15], 600)", False),
    ],
)
def test_a_pid_1_ignores_a_signal_only_without_any_means_to_notice_it(
    prepare: str, wait: str, is_ignored: bool
) -> None:
    script = f"import signal, time; {prepare}; print(flush=True); {wait}"
    command = ["unshare", "--user", "--pid", "--kill-child", sys.executable, "-S", "-c", script]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as parent:
        try:
            if not parent.stdout.readline():
                pytest.skip("this user cannot create a PID namespace")
            pid = int(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text())
            deadline = time.monotonic() + PATIENCE_S
            while Path(f"/proc/{pid}/wchan").read_text() == "0":
                assert time.monotonic() < deadline, "the kernel does not say where a process sleeps"
                time.sleep(0.01)
            assert signals.is_ignored(pid, signal.SIGTERM) is is_ignored
            assert not signals.is_ignored(parent.pid, signal.SIGUSR1)
        finally:
            parent.kill()
