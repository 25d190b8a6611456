"""The released versions. Tests build them from Git's history, to check upgrades, rollbacks and stored data."""

from __future__ import annotations

import fcntl
import subprocess
import sys
from pathlib import Path
from typing import Final

from steersman_common.cluster import versions

ROOT: Final = Path(__file__).resolve().parents[2]
# The releases' own set-up prefers it. On a Python without os.memfd_create, 0.8.0 and 0.9.0 cannot back up a volume.
SYSTEM_PYTHON: Final = Path("/usr/bin/python3")
# The commit of each version, the newest first.
RELEASES: Final = {
    "0.9.0": "3e8cc26d1",
    "0.8.0": "96dc7685",
    "0.7.0": "4fc744590",
    "0.6.0": "108bb344",
    "0.5.0": "28dce8f1",
    "0.4.0": "2e121bd1",
    "0.3.0": "9639cb6",
    "0.2.0": "819019e",
    "0.1.0": "bd6e19d",
}


def releases_since(oldest: str) -> list[str]:
    """Return a released version and all later ones, the newest first."""
    return [version for version in RELEASES if versions.parse(version) >= versions.parse(oldest)]


def released_steer(commit: str, python: Path = SYSTEM_PYTHON) -> Path:
    """Install a commit in a checkout and a virtual environment of its own, and return its `steer`."""
    checkout = ROOT / "build/released" / f"{commit}-{python.resolve().name}"
    checkout.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{checkout}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # other workers may need the same release
        if not checkout.exists():
            subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, checkout], check=True)
        subprocess.run(["git", "-C", checkout, "checkout", "--quiet", commit], check=True)
        if (checkout / "scripts/setup_venv.py").exists():
            subprocess.run([python.resolve(), checkout / "scripts/setup_venv.py", "base"], check=True)
        elif not (checkout / ".venv/bin/steer").exists():
            _install_early_release(checkout, python)
    return checkout / ".venv/bin/steer"


def _install_early_release(checkout: Path, python: Path) -> None:
    """Install 0.1.0 or 0.2.0 as their scripts/setup does, which would also change this machine's packages."""
    uv = Path(sys.executable).with_name("uv")
    install = [uv, "pip", "install", "--quiet", "--python", ".venv/bin/python"]
    has_separate_sdk = '"steersman==' in (checkout / "pyproject.toml").read_text()
    for command in (
        [python.resolve(), "-m", "venv", "--clear", "--without-pip", ".venv"],
        [*install, "hatchling", "editables", "grpcio-tools", "mypy-protobuf", "kubernetes-validate==1.37.0"],
        [*install, "--no-build-isolation", *(("-e", "sdk") if has_separate_sdk else ()), "-e", "."],
    ):
        subprocess.run(command, cwd=checkout, check=True)
