"""The clone, and the machine that tests it. This is imported before the set-up, so it needs only the standard library."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
WITHOUT_ROOT: Final = ("tests/unit", "tests/sim")  # the tests of all other directories in tests/ need root
NEEDS_PRIVILEGES: Final = (
    "these tests create network namespaces and containers, so they need root, and --privileged in a container"
)
CORES: Final = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1  # macOS
ENDS_WITH_PARENT: Final = ("setpriv", "--pdeathsig", "KILL")  # a prefix for commands


def is_privileged() -> bool:
    probe = ("bash", "-c", ". scripts/privileges.sh && root_is_privileged")
    return os.geteuid() == 0 and subprocess.run(probe, cwd=ROOT, check=False).returncode == 0


def needs_root(path: str) -> bool:
    """Return whether a path or a test's id, relative to the clone, includes tests that need root."""
    directories = path.split("/")[:2]
    return directories[0] in ("tests", ".") and "/".join(directories) not in WITHOUT_ROOT


def source_files(*patterns: str, root: Path = ROOT) -> list[str]:
    """Return the files that .gitignore does not exclude. This works in an archive or another user's clone too."""
    with tempfile.TemporaryDirectory() as empty:
        subprocess.run(["git", "init", "--quiet", "--bare", empty], check=True)
        command = ["git", f"--git-dir={empty}", "--work-tree=.", "ls-files", "-z", "--others", "--exclude-standard"]
        files = subprocess.check_output([*command, *patterns], cwd=root, text=True).split("\0")
    return [file for file in files if (root / file).is_file()]


def say(text: str) -> None:
    print(f"\033[1m==>\033[0m {text}", flush=True)
