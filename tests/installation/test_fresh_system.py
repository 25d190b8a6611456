"""The README's first command on a minimal Debian 12 that lacks its updates. It uses this machine's resolver and CAs."""

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman_lab import cgroups
from steersman_lab.topology import Topology
from tests.check.machine import ROOT
from tests.installation.trial import copy_checkout, run

pytestmark = [pytest.mark.release, pytest.mark.needs("mmdebstrap"), pytest.mark.timeout(1800)]

MIRROR = "http://deb.debian.org"
UPDATES = f"deb {MIRROR}/debian bookworm-updates main\ndeb {MIRROR}/debian-security bookworm-security main\n"
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C.UTF-8"}
# pivot_root instead of chroot, because a process that enters a mount namespace gets that namespace's root.
QUICKSTART = """
mount --bind "$0" "$0"
cd "$0"
mount -t proc proc proc
mount -t tmpfs -o mode=755 run run
mount --rbind /sys sys
mount --rbind /dev dev
pivot_root . mnt
umount --lazy /mnt
update-ca-certificates
cd /srv/steersman
status=0
./quickstart --offline || status=$?
.venv/bin/steer lab down --name lab --yes
exit "$status"
"""


@pytest.fixture
def system() -> Iterator[Path]:
    """A root file system with a clone in /srv/steersman."""
    root = Path(tempfile.mkdtemp(prefix="steersman-fresh.", dir="/var/tmp"))
    try:
        root.chmod(0o755)
        source = f"deb {MIRROR}/debian bookworm main"
        run("mmdebstrap", "--variant=minbase", "--include=ca-certificates,git", "bookworm", root, source)
        with (root / "etc/apt/sources.list").open("a") as sources:
            sources.write(UPDATES)
        shutil.copy("/etc/hosts", root / "etc")
        run("cp", "-rL", "/usr/local/share/ca-certificates", root / "usr/local/share")
        clone = root / "srv/steersman"
        run("git", "clone", "--quiet", "--no-hardlinks", "--no-checkout", ROOT, clone)
        copy_checkout(clone)
        run("git", "reset", "--quiet", cwd=clone)
        yield root
    finally:
        run("rm", "-rf", "--one-file-system", root)


def test_the_quick_start_passes(system: Path) -> None:
    # The cgroups are shared with this machine, and ./quickstart always calls its lab "lab".
    assert not cgroups.processes(Topology("lab").cgroup), "stop the lab named 'lab' first: `steer lab stop`"
    namespaces = ("unshare", "--mount", "--pid", "--fork", "--kill-child")

    done = subprocess.run([*namespaces, "bash", "-ec", QUICKSTART, system], env=ENVIRONMENT, check=False)

    assert done.returncode == 0
