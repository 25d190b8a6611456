"""The sparse ext4 images that 0.9.0 made for the default class. Later versions keep them, and make no new ones."""

from __future__ import annotations

import subprocess
from pathlib import Path

from steersman.document import Document

CLAIM_SIZE = "2Gi"  # 0.9.0 reserved an image of up to 1 GiB
IMAGE_BYTES = 2_403_991_552
MKFS_FLAGS = "-q -m 0 -b 4096 -i 4096 -I 256 -O ^fast_commit -J size=64 -E lazy_itable_init=0,lazy_journal_init=1"


def create(parent: Path, claim: Document) -> str:
    """Give a new claim its image, and return the name of its directory. Its first pod must run on the node of `parent`."""
    name = f"pvc-{claim['metadata']['uid']}"
    unfinished = parent / "unfinished-image"
    unfinished.touch(0o600)
    with unfinished.open("wb") as file:
        file.truncate(IMAGE_BYTES)
    subprocess.run(["/sbin/mkfs.ext4", *MKFS_FLAGS.split(), unfinished], check=True)
    unfinished.rename(parent / f"{name}.img")
    return name
