"""Prepares at native speed what an emulated guest would take many minutes for."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.provisioning.bare_hosts import LAYERS, packages_layer
from tests.provisioning.layouts.layout import unpacked_release

MODULES = sorted(Path(__file__).parent.glob("test_guest_*.py"))
PACKAGES = ("ufw",)  # as in these modules
SIZE = "24G"  # sparse


def create(disk: Path) -> None:
    """Write the guest's /var/lib/steersman, with an unpacked release and the packages of bare hosts."""
    layer = packages_layer(PACKAGES)
    with tempfile.TemporaryDirectory(dir=LAYERS.parent) as directory:
        contents = Path(directory, "contents")
        cached_layer = contents / "cache" / layer.relative_to(LAYERS.parent)
        cached_layer.parent.mkdir(parents=True)
        release = unpacked_release(Path(directory, "release"))
        for source, target in ((layer, cached_layer), (release, contents / "release")):
            subprocess.run(["cp", "--archive", "--link", source, target], check=True)
        contents.chmod(0o755)
        options = ("-q", "-t", "ext4", "-O", "^has_journal", "-m", "0")
        subprocess.run(["mke2fs", *options, "-d", contents, disk, SIZE], check=True)
    # Importing the tests leaves their bytecode.
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
    subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "--collect-only", *MODULES],
        env=environment,
        check=True,
    )
