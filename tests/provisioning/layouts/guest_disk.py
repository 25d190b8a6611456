"""Prepares at native speed what an emulated guest would take many minutes for.

    python -m tests.provisioning.layouts.guest_disk FILE

FILE becomes the guest's /var/lib/steersman, with an unpacked release and the packages of bare hosts.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.provisioning.bare_hosts import LAYERS, packages_layer
from tests.provisioning.layouts.layout import unpacked_release

PACKAGES = ("ufw",)  # as in the modules test_guest_*.py
SIZE = "24G"  # sparse


def main(disk: str) -> None:
    layer = packages_layer(PACKAGES)
    with tempfile.TemporaryDirectory(dir=LAYERS.parent) as directory:
        contents = Path(directory, "contents")
        cached_layer = contents / "cache" / layer.relative_to(LAYERS.parent)
        cached_layer.parent.mkdir(parents=True)
        release = unpacked_release(Path(directory, "release"))
        for source, target in ((layer, cached_layer), (release, contents / "release")):
            subprocess.run(["cp", "--archive", "--link", source, target], check=True)
        contents.chmod(0o755)
        Path(disk).unlink(missing_ok=True)
        options = ("-q", "-t", "ext4", "-O", "^has_journal", "-m", "0")
        subprocess.run(["mke2fs", *options, "-d", contents, disk, SIZE], check=True)
    # Importing the tests leaves their bytecode.
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
    subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "--collect-only", *Path(__file__).parent.glob("test_guest_*.py")],
        env=environment,
        check=True,
    )


if __name__ == "__main__":
    main(sys.argv[1])
