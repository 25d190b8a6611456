"""Helpers for the tests that run pytest or `./check` on a made-up clone in the current directory."""

import subprocess
import sys
from pathlib import Path

PASSES = "def test_well(): pass\n"
MARKED = """
import pytest
def test_commit(): pass
@pytest.mark.release
def test_release(): pass
@pytest.mark.unbounded
def test_unbounded(): pass
"""


def write(file: str, text: str) -> Path:
    path = Path(file)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def run_pytest(*arguments: str) -> subprocess.CompletedProcess[str]:
    return run(sys.executable, "-m", "pytest", *arguments)


def collected(*arguments: str) -> list[str]:
    result = run_pytest("--collect-only", "--quiet", *arguments)
    assert result.returncode == 0, result.stdout
    return [line.partition("::")[2] for line in result.stdout.splitlines() if "::" in line]


def lines_with(prefix: str, result: subprocess.CompletedProcess[str]) -> list[str]:
    return [line.removeprefix(prefix) for line in result.stdout.splitlines() if line.startswith(prefix)]
