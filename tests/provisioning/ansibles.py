"""The oldest and the newest supported ansible-core, as a parameter of the tests that run playbooks."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

VERSIONS = {"oldest": ("python3.11", "ansible-core==2.14.*"), "newest": (sys.executable, "ansible-core")}
_PARAMETERS = (
    pytest.param("oldest", id="oldest-ansible", marks=[pytest.mark.release, pytest.mark.needs("python3.11")]),
    pytest.param("newest", id="newest-ansible", marks=pytest.mark.release),
)
each_ansible = pytest.mark.parametrize("ansible", _PARAMETERS, indirect=True)
also_other_ansibles = pytest.mark.parametrize(
    "ansible", [pytest.param(None, id="installed-ansible"), *_PARAMETERS], indirect=True
)


@cache
def install(python: str, requirement: str, directory: Path) -> Path:
    """Install a package into a new environment, and return the directory of its programs."""
    subprocess.run([python, "-m", "venv", "--without-pip", directory], check=True)
    subprocess.run([sys.executable, "-m", "pip", "--python", directory, "install", "--quiet", requirement], check=True)
    return directory / "bin"


@pytest.fixture(scope="module")
def ansible(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Put the parameter's ansible-core first on the PATH. Without a parameter, this machine's own is used."""
    with pytest.MonkeyPatch.context() as patch:
        if version := getattr(request, "param", None):
            programs = install(*VERSIONS[version], tmp_path_factory.getbasetemp() / f"ansible-{version}")
            patch.setenv("PATH", str(programs), prepend=os.pathsep)
        yield
