"""Lists and fetches the files of a saved volume. This needs no cluster.

The index names the layer of every regular file that had not just changed. All other entries are in the backup's own
layer. So only the layers that can have a path are read, and each only as far as that path.
"""

from __future__ import annotations

import tarfile
from collections import defaultdict
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import PurePosixPath
from types import SimpleNamespace
from typing import IO, cast

import msgspec

from steersman_storage.backup.contents.catalog import Backup, SavedVolume, Stream
from steersman_storage.backup.contents.extraction import name_of
from steersman_storage.backup.fetching.localfiles import Staging
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.salvaging.salvage import Loss, path_of
from steersman_storage.volumes.transfer import Progress


class SavedFile(msgspec.Struct, frozen=True, omit_defaults=True):
    """An entry of a saved volume. `type` is file, directory, symlink or special. `target` is that of a symlink."""

    path: str
    type: str
    target: str = ""


def find_volume(backup: Backup, claim: str, namespace: str = "") -> SavedVolume:
    """Return the saved volume of a claim, which is "NAME" or "NAMESPACE/NAME". NAME may be a volume's too."""
    given_namespace, _, name = claim.rpartition("/")
    namespace = given_namespace or namespace
    matches = []
    for saved in backup.manifest.volumes:
        saved_namespace, _, saved_name = saved.claim.partition("/")
        if name in (saved_name, saved.name) and namespace in ("", saved_namespace):
            matches.append(saved)
    if len(matches) == 1:
        return matches[0]
    if matches:
        choices = ", ".join(f"{saved.name} (claim {saved.claim})" for saved in matches)
        raise BackupError(f"backup {backup.manifest.id} has several volumes of {claim}: give --claim one of {choices}")
    claims = ", ".join(sorted(saved.claim or saved.name for saved in backup.manifest.volumes)) or "none"
    raise BackupError(
        f"backup {backup.manifest.id} has no data of the claim {claim}: choose another backup from `steer backup "
        f"list`, or one of its claims: {claims}"
    )


def normalized(path: str) -> str:
    """Return a user's path in a volume as listings show it. Raises BackupError."""
    parts = PurePosixPath(path.lstrip("/")).parts
    if ".." in parts:
        raise BackupError(f'the path {path} has "..": give it from the top directory of the volume')
    return "/".join(parts) or "."


def is_within(path: str, top: str) -> bool:
    return top in (".", path) or path.startswith(f"{top}/")


def _path(name: str) -> str:
    return name.removeprefix("./").rstrip("/") or "."


@dataclass(frozen=True)
class SavedFiles:
    """The files of one copy, whose layers `read` yields. Its methods block, and raise BackupError."""

    streams: Sequence[Stream]
    read: Callable[[Stream], Generator[bytes, None, None]]
    progress: Progress

    @contextmanager
    def _opened(self, stream: Stream) -> Iterator[tarfile.TarFile]:
        with closing(self.read(stream)) as chunks:

            def next_chunk(_size: int) -> bytes:  # tarfile buffers any excess
                chunk = next(chunks, b"")
                self.progress.advance(len(chunk))
                return chunk

            self.progress.begin(f"reading {stream.file}", stream.size or None)
            try:
                with tarfile.open(fileobj=cast("IO[bytes]", SimpleNamespace(read=next_chunk)), mode="r|") as archive:
                    yield archive
            except tarfile.TarError as error:
                _drain(chunks)  # damage is the better explanation
                raise BackupError(f"{stream.file} is not a valid archive: {error}") from None

    def _entries(self, stream: Stream, top: str) -> Generator[tuple[tarfile.TarFile, tarfile.TarInfo], None, None]:
        """Yield the entries at and below a path that the copy takes from a layer. They follow each other."""
        listed = {path for path in map(path_of, stream.names) if is_within(path, top)}
        if not stream.is_whole and not listed:
            return
        has_begun = False
        with self._opened(stream) as archive:
            while entry := archive.next():
                archive.members.clear()  # type: ignore[attr-defined]  # a volume may have millions of files
                path = _path(name_of(entry))
                if not is_within(path, top):
                    if has_begun:
                        return
                    continue
                has_begun = True
                if stream.is_whole or path in listed:
                    yield archive, entry
                listed.discard(path)
                if (path == top and not entry.isdir()) or not (stream.is_whole or listed):
                    return
            while archive.fileobj.read(tarfile.RECORDSIZE):  # the checksum is verified at the end
                pass

    def _layer_of(self, path: str) -> Stream | None:
        return next((stream for stream in self.streams if path in map(path_of, stream.names)), None)

    def listing(self, top: str) -> Iterator[SavedFile]:
        """Yield the entries at and below a path, unsorted. Those in the index come first, so damage cannot hide them."""
        indexed = set[str]()
        for stream in self.streams:
            indexed.update(path for path in map(path_of, stream.names) if is_within(path, top))
        for path in indexed:
            yield SavedFile(path, "file")
        if top in indexed:
            return
        symlinks: dict[str, str] = {}
        with closing(self._entries(self.streams[-1], top)) as entries:
            for _, entry in entries:
                path = _path(name_of(entry))
                target = symlinks.get(_path(entry.linkname)) if entry.islnk() else None
                if entry.issym() or target is not None:
                    symlinks[path] = target or entry.linkname
                    yield SavedFile(path, "symlink", symlinks[path])
                elif entry.isdir():
                    yield SavedFile(path, "directory")
                elif path not in indexed:
                    yield SavedFile(path, "file" if entry.isreg() or entry.islnk() else "special")

    def fetch(self, top: str, staging: Staging) -> None:
        """Give `staging` the entries at and below a path."""
        layer = self._layer_of(top)
        for stream in [layer] if layer else self.streams:
            outside = defaultdict[str, list[str]](list)  # the hard links to each file that is not below the path
            with closing(self._entries(stream, top)) as entries:
                for archive, entry in entries:
                    path = _path(name_of(entry))
                    if not entry.islnk():
                        staging.add(path, archive, entry)
                    elif is_within(_path(entry.linkname), top):
                        staging.add_link(path, _path(entry.linkname))
                    else:
                        outside[_path(entry.linkname)].append(path)
            if outside:
                self._fetch_linked(stream, outside, staging)

    def _fetch_linked(self, stream: Stream, links: dict[str, list[str]], staging: Staging) -> None:
        """An archive has the contents of hard links only under their first name, so this reads it again."""
        with closing(self._entries(stream._replace(is_whole=True), ".")) as entries:
            for archive, entry in entries:
                if paths := links.pop(_path(name_of(entry)), None):
                    staging.add(paths[0], archive, entry)
                    for path in paths[1:]:
                        staging.add_link(path, paths[0])
                if not links:
                    return
        for target, paths in links.items():
            staging.skipped += [Loss(path, f"the backup lacks {target}, to which it is a hard link") for path in paths]


def _drain(chunks: Iterator[bytes]) -> None:
    for _ in chunks:
        pass
