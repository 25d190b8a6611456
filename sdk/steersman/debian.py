"""Debian's packages that are installed when they are first needed."""

from __future__ import annotations

import os
import shutil
import subprocess
from typing import Final

INSTALL: Final = ("apt-get", "-qq", "-o", "DPkg::Lock::Timeout=600", "install", "-y", "--no-install-recommends")


def can_install() -> bool:
    """Whether this user may install packages here."""
    return os.geteuid() == 0 and shutil.which("apt-get") is not None


def install(*packages: str) -> str:
    """Install packages; return why that failed, "" when it did not."""
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    command = (*INSTALL, *packages)
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if done.returncode and subprocess.run(("apt-get", "-qq", "update"), check=False, env=environment).returncode == 0:
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    return done.stderr.strip()[-500:] or f"exit code {done.returncode}" if done.returncode else ""
