"""Hashes the state of a directory tree, in a way that may be stored and compared months later."""

from __future__ import annotations

import hashlib
import subprocess
from pathlib import Path
from typing import Final

from steersman_common.volumes.archives import environment

# Inode numbers, ctimes, the sizes of directories and the order of entries can change with a reboot or a new disk.
_FIND: Final = ("find", ".", "-type", "d", "-printf", r"%m %U:%G %p\0", "-o", "-printf", r"%m %U:%G %y %s %T@ %p\0")
_BYTES: Final = 16


def lasting_fingerprint(directory: Path) -> str:
    """Return a hash of all names, owners, modes, sizes and modification times. Blocks, and raises OSError.

    An entry that cannot be listed, or that vanishes meanwhile, changes the hash.
    """
    total, rest = 0, b""
    none = subprocess.DEVNULL
    with subprocess.Popen(
        _FIND, cwd=directory, stdin=none, stdout=subprocess.PIPE, stderr=none, env=environment()
    ) as find:
        assert find.stdout is not None
        while output := find.stdout.read(1 << 20):
            *records, rest = (rest + output).split(b"\0")
            for record in records:
                total ^= int.from_bytes(hashlib.blake2b(record, digest_size=_BYTES).digest())
    return total.to_bytes(_BYTES).hex()
