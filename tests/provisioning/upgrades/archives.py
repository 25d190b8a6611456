"""Release archives for upgrades. Each release is built once from Git's history, with its own scripts, in build/released."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from steersman_installer import hostfacts
from tests.provisioning.plays import RELEASE, ROOT
from tests.support.releases import RELEASES

ARCHIVE = RELEASE.relative_to(ROOT)
# As on a workstation whose Python is not the target's, so that the result has no bytecode on any machine.
CONVERT = """
from {} import packing
packing.Platform.native = lambda: packing.Platform("other", "other")
packing.main()
"""


def released(version: str) -> Path:
    """Return a checkout of a released version, with its archive built."""
    checkout = ROOT / "build/released" / RELEASES[version]
    if not (checkout / ARCHIVE).exists():
        shutil.rmtree(checkout, ignore_errors=True)
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, checkout], check=True)
        subprocess.run(["git", "-C", checkout, "checkout", "--quiet", checkout.name], check=True)
        subprocess.run([checkout / "scripts/build-release"], check=True)
    return checkout


def for_another_python(checkout: Path) -> Path:
    """Return a checkout's archive for a Python that the hosts lack."""
    python = next(version for version in hostfacts.PYTHONS if version not in hostfacts.pythons())
    return _convert(checkout / ARCHIVE, python, checkout)


def converted(archive: Path, directory: Path, *, by: Path) -> Path:
    """Link to an archive in `directory`, and let the checkout `by` convert it there for the hosts. Return the link.

    The installers then find the result, for which they could not download packages in the hosts' network.
    """
    link = directory / ARCHIVE.name
    link.symlink_to(archive)
    _convert(link, hostfacts.pythons()[0], by)
    return link


def _convert(archive: Path, python: str, checkout: Path) -> Path:
    package = "steersman_installer" if checkout == ROOT else "installer"  # Serves 0.9.0: its package's name
    command = [checkout / ".venv/bin/python", "-P", "-c", CONVERT.format(package), archive, "--convert"]
    output = subprocess.check_output([*command, "--python", python], text=True)
    return Path(output.splitlines()[-1])
