"""What `scripts/setup --base` says on a Mac. Shell functions stand in for its programs."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
MAC = """
uname() { if [ "$1" = -s ]; then echo Darwin; else echo "$architecture"; fi; }
for python in /usr/bin/python3 python3 python3.{11..15}; do eval "$python() { return 1; }"; done
sudo() { echo "asked for root"; }
bash() { echo "installed packages"; }
command() { [ "$2" != cargo ] && builtin command "$@"; }
. scripts/setup --base
"""


@pytest.mark.parametrize(
    ("architecture", "advice"),
    [("arm64", "Python 3.11 or newer is needed"), ("x86_64", "cryptography has no wheels for Intel Macs")],
)
def test_setup_gives_advice_and_installs_nothing(architecture: str, advice: str, tmp_path: Path) -> None:
    (tmp_path / "scripts").mkdir()
    for name in ("setup", "privileges.sh"):
        shutil.copy(ROOT / "scripts" / name, tmp_path / "scripts")
    shutil.copy(ROOT / ".python-version", tmp_path)
    command = ["bash", "-c", f"unset STEERSMAN_PYTHON; architecture={architecture}{MAC}", "scripts/setup"]

    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    assert (done.returncode, done.stdout) == (1, "")
    assert advice in done.stderr
