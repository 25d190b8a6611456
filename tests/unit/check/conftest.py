"""Each test works in a made-up clone, which has the real ./check, pytest's real settings, and no set-up."""

import shutil
import sys
from pathlib import Path

import pytest

from tests.check.machine import ROOT
from tests.unit.check.clone import write


@pytest.fixture(autouse=True)
def clone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # the others take a second to import
    monkeypatch.setenv("PYTEST_ADDOPTS", "-p xdist -p asyncio -p timeout -p rerunfailures -p pytest-split")
    shutil.copytree(ROOT / "tests/check", "tests/check")
    for file in ("check", "pyproject.toml"):
        shutil.copy(ROOT / file, file)
    Path(".venv").symlink_to(sys.prefix)
    Path("tests/unit").mkdir()
    Path("tests/sim").mkdir()
    write(".gitignore", "build\n.venv\n__pycache__\n.pytest_cache\n")
    write("scripts/privileges.sh", "root_is_privileged() { false; }")
    write("scripts/setup", "#!/bin/sh\n").chmod(0o755)
