"""The playbooks pass the newest ansible-lint."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.provisioning.ansibles import install
from tests.provisioning.plays import ROOT

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]


def test_ansible_lint_finds_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(install(sys.executable, "ansible-lint", tmp_path / "lint")), prepend=os.pathsep)
    command = ["ansible-lint", "--offline", "--nocolor"]
    result = subprocess.run(command, cwd=ROOT / "ansible", capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
