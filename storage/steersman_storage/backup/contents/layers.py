"""Defines the index and the layers of an incremental copy of a volume (ADR 023). Pure functions.

A *layer* is a tar archive of what one backup has read of one volume. It is a restic snapshot of its own, which has the
tags `steersman-layer` and `layer=ID`. It lacks the tags of a backup, so it is not listed as one.

In the backup, `pvc-….tar` then holds the *index*, and its tag `layers` names the layers that it needs:

    layers        a line "ID SIZE SHA256" for each layer, oldest first
    ID.files      the files that the copy takes from that layer, in its order (`steersman_common.volumes.stamps`)
    restore.sh    restores the copy with restic and GNU tar alone

The last layer is the backup's own. The copy takes all of it, which includes every entry that is no regular file.
"""

from __future__ import annotations

import datetime as dt
import tarfile
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_common.volumes import stamps
from steersman_storage.backup.contents.smallarchives import archive_of, files_in

TAG: Final = "steersman-layer"
ID_TAG: Final = "layer"
NEEDED_TAG: Final = "layers"
MAX_AGE: Final = dt.timedelta(days=30)  # so every file is read this often
MAX_LAYERS: Final = 64  # a restore starts restic for each
MAX_WASTE: Final = 2  # how many times a copy's size its reused layers may hold in files that it no longer has
TABLE: Final = "layers"
SCRIPT: Final = rb"""#!/bin/bash
# Restores this volume into a new directory. Run it as root, with restic's variables set: bash restore.sh DIRECTORY
set -euo pipefail
unset RESTIC_HOST  # restic 0.17 would look only at that host's snapshots
index=$(dirname "$0")
last=$(tail -n 1 "$index/layers" | cut -d ' ' -f 1)
mkdir -p -- "${1:?name a new or empty directory}"
extract=(tar --extract --numeric-owner --xattrs --xattrs-include='*' --directory="$1")
for layer in $(cut -d ' ' -f 1 "$index/layers"); do
  restic dump --no-lock --tag "layer=$layer" latest "/$layer.tar" | if [ "$layer" = "$last" ]; then
    "${extract[@]}"
  else
    "${extract[@]}" --same-order --no-recursion --null --no-unquote \
      --files-from=<(cut --zero-terminated -d ' ' -f 3- "$index/$layer.files")
    # The next tar would follow a link that a compromised node has listed as a file.
    [ -z "$(find "$1/" -type l -print -quit)" ] || { echo "layer $layer has a link in place of a file" >&2; exit 1; }
  fi
done
"""


class Layer(NamedTuple):
    """A layer, with the files that one copy takes from it. Its ID begins with that of the backup that made it."""

    id: str
    size: int
    sha256: str
    files: Sequence[stamps.File]

    @property
    def used_bytes(self) -> int:
        return sum(file.size for file in self.files)


def file_of(layer_id: str) -> str:
    return f"{layer_id}.tar"


def needed_tag(index: Sequence[Layer]) -> str:
    return f"{NEEDED_TAG}={'.'.join(layer.id for layer in index)}"


def needed_by(snapshots: Iterable[Document]) -> set[str]:
    """Return the IDs of the layers that the snapshots of some archives need."""
    return {layer_id for snapshot in snapshots for layer_id in needed_in_order(snapshot)}


def needed_in_order(snapshot: Document) -> list[str]:
    """Return the IDs of the layers that an archive needs. The last one is its own."""
    return [layer_id for layer_id in _tag(snapshot, NEEDED_TAG).split(".") if layer_id]


def id_of(snapshot: Document) -> str:
    """Return the ID of the layer that a snapshot holds, or ""."""
    return _tag(snapshot, ID_TAG)


def _tag(snapshot: Document, name: str) -> str:
    return next((tag.partition("=")[2] for tag in snapshot.get("tags") or () if tag.startswith(f"{name}=")), "")


def copy_size(index: Sequence[Layer]) -> int:
    """Estimate the bytes that a plain archive of the same files would have."""
    *reused, own = index
    return own.size + sum(layer.used_bytes for layer in reused)


def worth_reusing(candidates: Sequence[Layer], size: int) -> list[Layer]:
    """Choose the layers that the next copy may build on. `size` is that of the last copy.

    The files of the others are read again. Those that cost least to read are the first to go.
    """
    chosen, waste = set[str](), 0
    for layer in sorted(candidates, key=lambda layer: layer.used_bytes, reverse=True):
        unused = max(0, layer.size - layer.used_bytes)
        if layer.files and len(chosen) < MAX_LAYERS - 1 and waste + unused <= MAX_WASTE * size:
            chosen.add(layer.id)
            waste += unused
    return [layer for layer in candidates if layer.id in chosen]


def beside(earlier: Sequence[Layer], steps: int) -> list[Layer]:
    """Choose the earlier layers that a copy can build on besides those of so many steps."""
    largest = sorted(earlier, key=lambda layer: layer.used_bytes, reverse=True)[: max(0, MAX_LAYERS - 1 - steps)]
    chosen = {layer.id for layer in largest}
    return [layer for layer in earlier if layer.id in chosen]


def index_of(offered: Sequence[Layer], own: Layer) -> list[Layer]:
    """Return a new copy's index. `own` is its new layer, but with all files that the node has listed."""
    present = {file.stamp for file in own.files}
    index, reused = [], set[bytes]()
    for layer in offered:
        if files := [file for file in layer.files if file.stamp in present]:
            index.append(layer._replace(files=files))
            reused.update(file.stamp for file in files)
    return [*index, own._replace(files=[file for file in own.files if file.stamp not in reused])]


def encode(index: Sequence[Layer]) -> bytes:
    table = "".join(f"{layer.id} {layer.size} {layer.sha256}\n" for layer in index)
    lists = {f"{layer.id}.files": stamps.encode(layer.files) for layer in index}
    return archive_of({TABLE: table.encode(), "restore.sh": SCRIPT, **lists})


def decode(content: bytes) -> list[Layer]:
    """Raises ValueError."""
    try:
        files = files_in(content)
        index = []
        for line in files[TABLE].decode().splitlines():
            layer_id, size, sha256 = line.split()
            index.append(Layer(layer_id, int(size), sha256, stamps.decode(files[f"{layer_id}.files"])))
    except (tarfile.TarError, KeyError) as error:
        raise ValueError(f"its index is incomplete: {error}") from None
    if not index:
        raise ValueError("its index names no layer")
    return index
