"""A mutant's process can change no file of this machine, and its limits end it."""

import subprocess
import sys
import textwrap

from tests.check.machine import ROOT


def sent_by(job: str) -> str:
    """Run a job in the sandbox of a new process, because this one has threads."""
    program = "\n".join(
        [
            "import os, tempfile, time",
            "from tests.mutation import sandbox",
            "sandbox.IDLE_LIMIT_S = float(os.environ.get('IDLE_S', 600))",
            "def job(send):",
            textwrap.indent(textwrap.dedent(job), "    "),
            "print(sandbox.run(job))",
        ]
    )
    return subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True).strip()


def test_only_the_jobs_own_temporary_directory_is_writable(tmp_path):
    (tmp_path / "data").write_text("mine")
    job = f"""
        send(os.access(tempfile.gettempdir(), os.W_OK))
        try:
            os.remove({str(tmp_path / "data")!r})
        except OSError:
            send("refused")
    """
    assert sent_by(job) == "[True, 'refused']"
    assert (tmp_path / "data").read_text() == "mine"


def test_a_loop_is_ended():
    assert sent_by("sandbox.limit_cpu(0.05); send(1)\nwhile True: pass") == "[1]"


def test_a_hang_is_ended(monkeypatch):
    monkeypatch.setenv("IDLE_S", "0.25")
    assert sent_by("send(1); time.sleep(3600); send(2)") == "[1]"


def test_waiting_for_a_child_that_computes_is_no_hang(monkeypatch):
    monkeypatch.setenv("IDLE_S", "0.5")
    child = "import time\nend = time.monotonic() + 1.5\nwhile time.monotonic() < end: pass"
    assert sent_by(f"os.spawnl(os.P_WAIT, {sys.executable!r}, 'python', '-c', {child!r}); send(1)") == "[1]"
