"""A volume as a GNU tar archive: its files below `./`, or for a block volume the one sparse file `block.img`.

Owners, modes, times, links, extended attributes (which include ACLs) and holes are kept. Unchanged files give the same
bytes each time, apart from the headers of sparse files, which lets restic store them once.
"""

from __future__ import annotations

import os
from pathlib import PurePath
from typing import Final

BLOCK_FILE: Final = "block.img"
FILES_CHANGED: Final = 1  # tar's exit code if a file changed or vanished while it was read
_METADATA: Final = ("--numeric-owner", "--xattrs", "--xattrs-include=*", "--xattrs-exclude=security.selinux")
_REPRODUCIBLE: Final = ("--sort=name", "--pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime")
_CREATE: Final = ("tar", "--create", "--file=-", "--format=posix", "--sparse", *_METADATA, *_REPRODUCIBLE)
# tar writes files record by record, which takes twice the CPU time with the default of 10 KiB. Archives are created with
# that default, because they are padded to whole records.
_LARGE_RECORDS: Final = ("--record-size=256K", "--read-full-records")
_EXTRACT: Final = ("tar", "--extract", "--file=-", "--same-owner", "--same-permissions", *_METADATA, *_LARGE_RECORDS)


def environment() -> dict[str, str]:
    """Return tar's environment. The locale is fixed, so that the host's cannot change file names or messages."""
    return {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C.UTF-8"}


def create_command(source: PurePath, *, block: bool) -> list[str]:
    """The command that writes the archive of a directory, or of a block volume's image, to standard output."""
    if block:
        return [*_CREATE, f"--directory={source.parent}", f"--transform=s,.*,{BLOCK_FILE},", "--", source.name]
    return [*_CREATE, f"--directory={source}", "."]


def create_listed_command(source: PurePath) -> list[str]:
    """The command that archives only the entries of a directory whose names it reads, each ended by a null byte."""
    return [*_CREATE, f"--directory={source}", "--no-recursion", "--null", "--no-unquote", "--files-from=-"]


def extract_command(directory: PurePath, *, block: bool) -> list[str]:
    """The command that unpacks an archive from standard input into an empty directory."""
    return [*_EXTRACT, f"--directory={directory}", *([BLOCK_FILE] if block else [])]
