"""install-packages.sh with a stand-in for dnf, which prints plans in the formats of dnf 4 and dnf5."""

import os
import subprocess

import pytest

from steersman_cli.machine import debian

DNF4 = """\
Dependencies resolved.
==================================================
 Package      Architecture  Version  Repository  Size
==================================================
"""
DNF5 = """\
Updating and loading repositories:
 Vendor tools       100% |   1.0 KiB/s |   2.0 KiB |  00m02s
>>> Curl error (6): Could not resolve hostname
Repositories loaded.
Package       Arch    Version  Repository  Size
"""
# Exported functions hide apt-get and replace dnf.
STAND_IN = """
command() { [ "$2" = dnf ]; }
dnf() { case "$*" in *--assumeno*) echo "$PLAN"; return 1 ;; *--assumeyes*) echo INSTALLED >&2 ;; esac; }
export -f command dnf
"$@"
"""


@pytest.fixture(params=[DNF4, DNF5], ids=["dnf4", "dnf5"])
def install(request, tmp_path):
    def run(rows):
        plan = f"{request.param}Installing:\n runc x86_64 1 base 1 M\n{rows}\n\nTransaction Summary:\n Installing: 1"
        environment = os.environ | {"PLAN": plan, "STEERSMAN_INSTALL_JOURNAL": str(tmp_path / "journal")}
        command = ["bash", "-c", STAND_IN, "bash", *debian.INSTALL, "runc"]
        result = subprocess.run(command, env=environment, input="", capture_output=True, text=True, check=False)
        assert ("INSTALLED" in result.stderr) == (result.returncode == 0)
        return result

    return run


@pytest.mark.parametrize(
    ("rows", "code", "message"),
    [
        ("", 0, "Adding these packages with dnf: runc\n"),
        ("Skipping packages with conflicts:\n runc x86_64 2", 0, "dnf: runc\n"),
        ("Upgrading:\n libseccomp x86_64 2\n   replacing libseccomp x86_64 1", 0, "require: libseccomp\n"),
        ("Upgrading:\n curl x86_64 2\n   replacing curl-minimal x86_64 1", 1, "would remove curl-minimal"),
        ("     replacing  containerd.io.x86_64 1", 1, "would remove containerd.io"),
        ("Upgrading:\n firewalld noarch 2", 1, "would upgrade firewalld"),
        (" kernel-core x86_64 7", 1, "would add kernel-core"),
        ("Downgrading:\n libseccomp x86_64 0", 1, "would change libseccomp"),
    ],
)
def test_a_plan_is_accepted_or_refused(install, rows, code, message):
    result = install(rows)
    assert message in result.stderr
    assert result.returncode == code


def test_a_newer_openssl_needs_an_upgrade_of_the_whole_system(install):
    result = install("Upgrading:\n openssl-libs x86_64 3.5")
    assert result.returncode == 1
    assert "sudo dnf upgrade" in result.stderr
    assert "dnf install" not in result.stderr
