"""Reads and writes image archives, such as those of `docker save`, `podman save` and `skopeo copy`.

    manifest.json            docker-archive: names, configuration and layers of each image
    index.json, blobs/       OCI layout: a directory, or an archive of it

Archives may be compressed (gzip, bzip2, xz, zstd) and may come from a pipe. Layers keep their compression. Written
archives contain both formats, so Docker, Podman and containerd can all read them.
"""

from __future__ import annotations

import hashlib
import io
import json
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, Final

from steersman_common.images import expansion, reference
from steersman_common.images import manifests as image_manifests
from steersman_common.images.packing import unpacked
from steersman_common.images.reference import Reference
from steersman_common.process import scratch

OCI_MANIFEST: Final = "application/vnd.oci.image.manifest.v1+json"
OCI_INDEX: Final = "application/vnd.oci.image.index.v1+json"
OCI_CONFIG: Final = "application/vnd.oci.image.config.v1+json"
LAYER: Final = "application/vnd.oci.image.layer.v1.tar"
INDEXES: Final = (OCI_INDEX, "application/vnd.docker.distribution.manifest.list.v2+json")
NAME_ANNOTATIONS: Final = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
PACKED: Final = {b"\x1f\x8b": "+gzip", b"\x28\xb5\x2f\xfd": "+zstd"}
_DOCUMENT_LIMIT: Final = 16 << 20  # bytes of a manifest or a configuration; registries accept 4 MiB
_DOCUMENTS_LIMIT: Final = 256 << 20  # bytes of all manifests that are read
_DOCUMENT_COST: Final = 16 << 10  # the minimum that each manifest counts towards that limit
PIECE: Final = 1 << 20


class ArchiveError(ValueError):
    """The archive contains no readable image. The message says why."""


@dataclass(frozen=True, slots=True)
class Blob:
    """A layer or configuration, and its path in the archive."""

    digest: str
    size: int
    place: str


@dataclass(frozen=True, slots=True)
class Image:
    """One image in an archive.

    Attributes:
        names: the image's names in the archive.
        manifests: (media type, bytes) pairs. Platform manifests precede their index, so the top-level manifest is last.
    """

    names: tuple[Reference, ...]
    blobs: tuple[Blob, ...]
    manifests: tuple[tuple[str, bytes], ...]


class Archive:
    """An open image archive or OCI layout directory."""

    def __init__(self, root: Path | tarfile.TarFile) -> None:
        self._root = root
        self._documents_size = 0
        self._blobs: dict[str, Blob] = {}  # already hashed, by path
        members = [] if isinstance(root, Path) else root.getmembers()
        if sum(member.size for member in members if member.issparse()) > expansion.ALWAYS_ALLOWED:
            raise ArchiveError(f"its sparse files expand to more than {expansion.ALWAYS_ALLOWED >> 20} MiB")
        self._members = {member.name.removeprefix("./").rstrip("/"): member for member in members}

    def has(self, place: str) -> bool:
        """Whether the archive has a file at this path."""
        return (self._root / place).is_file() if isinstance(self._root, Path) else place in self._members

    def open(self, place: str) -> IO[bytes]:
        """Open a file in the archive. Raises ArchiveError."""
        try:
            if isinstance(self._root, Path):
                return (self._root / place).open("rb")
            file = self._root.extractfile(self._members[place])  # follows links, which old `docker save` makes
        except (KeyError, OSError) as error:
            raise ArchiveError(
                f"{place} is listed in its manifest but missing: the archive may be truncated ({error})"
            ) from None
        if file is None:
            raise ArchiveError(f"its {place} is not a regular file")
        return file

    def read(self, place: str) -> Any:
        """Parse a JSON file in the archive. Raises ArchiveError."""
        try:
            return json.loads(self._document(place))
        except (ValueError, RecursionError) as error:
            raise ArchiveError(f"its {place} is corrupt: {error}") from None

    def _document(self, path: str) -> bytes:
        """Read the bytes of a manifest.

        Every read counts towards `_DOCUMENTS_LIMIT`, because indexes can refer to each other many times over.
        """
        with self.open(path) as file:
            data = file.read(_DOCUMENT_LIMIT + 1)
        if len(data) > _DOCUMENT_LIMIT:
            raise ArchiveError(f"its {path} exceeds the manifest size limit of {_DOCUMENT_LIMIT >> 20} MiB")
        self._documents_size += max(len(data), _DOCUMENT_COST)
        if self._documents_size > _DOCUMENTS_LIMIT:
            raise ArchiveError("its indexes refer to too many manifests: save fewer images in one archive")
        return data

    def pieces(self, blob: Blob) -> Iterator[bytes]:
        """Read a blob in chunks."""
        with self.open(blob.place) as file:
            while piece := file.read(PIECE):
                yield piece

    def images(self) -> list[Image]:
        """List the images in the archive. Raises ArchiveError."""
        try:
            images: list[Image] = []
            if self.has("index.json"):
                images = [self._oci_image(entry) for entry in self.read("index.json")["manifests"]]
            if self.has("manifest.json") and not (images and all(image.names for image in images)):
                images = [self._docker_image(entry) for entry in self.read("manifest.json")]
            if images:
                return images
        except (KeyError, TypeError, AttributeError, RecursionError) as error:
            raise ArchiveError(f"its manifest is malformed: {error!r}") from None
        raise ArchiveError(
            "it contains no image: there is neither a manifest.json (docker save) nor an index.json (OCI layout)"
            + (
                ". It looks like a file system from `docker export`: use `docker save` instead"
                if self._is_root_filesystem()
                else ""
            )
        )

    def _is_root_filesystem(self) -> bool:
        return any(name.startswith(("etc/", "usr/")) for name in self._members)

    def _docker_image(self, entry: dict[str, Any]) -> Image:
        config = self._hash_file(entry["Config"])
        layers = [self._hash_file(path) for path in entry["Layers"]]
        document = {
            "schemaVersion": 2,
            "mediaType": OCI_MANIFEST,
            "config": _descriptor(OCI_CONFIG, config),
            "layers": [_descriptor(self._layer_type(layer), layer) for layer in layers],
        }
        names = tuple(reference.parse(tag) for tag in entry.get("RepoTags") or ())
        return Image(names, (config, *layers), ((OCI_MANIFEST, json.dumps(document).encode()),))

    def _hash_file(self, path: str) -> Blob:
        if path in self._blobs:
            return self._blobs[path]
        digest, size = hashlib.sha256(), 0
        with self.open(path) as file:
            while piece := file.read(PIECE):
                digest.update(piece)
                size += len(piece)
        return self._blobs.setdefault(path, Blob(f"sha256:{digest.hexdigest()}", size, path))

    def _layer_type(self, blob: Blob) -> str:
        with self.open(blob.place) as file:
            start = file.read(4)
        return LAYER + next((suffix for magic, suffix in PACKED.items() if start.startswith(magic)), "")

    def _oci_image(self, entry: dict[str, Any]) -> Image:
        blobs, manifests = self._collect_contents(entry)
        annotations = entry.get("annotations") or {}
        name = next((annotations[key] for key in NAME_ANNOTATIONS if annotations.get(key)), "")
        is_name = "/" in name or ":" in name  # skopeo writes a tag alone, which names no image
        return Image((reference.parse(name),) if is_name else (), tuple(blobs), tuple(manifests))

    def _collect_contents(self, descriptor: dict[str, Any]) -> tuple[list[Blob], list[tuple[str, bytes]]]:
        """Return an image's blobs and manifests. For an index, include only the platforms that were saved completely."""
        data = self._document(_blob_path(descriptor["digest"]))
        document = json.loads(data)
        media_type = document.get("mediaType") or descriptor["mediaType"]
        blobs = [
            Blob(part["digest"], part["size"], _blob_path(part["digest"]))
            for part in image_manifests.parts_of(document)
        ]
        manifests: list[tuple[str, bytes]] = []
        if media_type in INDEXES:
            for entry in filter(self._is_complete, document["manifests"]):
                child = self._collect_contents(entry)
                blobs += child[0]
                manifests += child[1]
            if not manifests:
                raise ArchiveError(
                    "it contains an index, but no layers for any platform: pull the image before saving it"
                )
        return list(dict.fromkeys(blobs)), [*manifests, (media_type, data)]

    def _is_complete(self, descriptor: dict[str, Any]) -> bool:
        """Whether the archive has a manifest with all its blobs, or an index with at least one such manifest."""
        if not self.has(_blob_path(descriptor["digest"])):
            return False
        document = self.read(_blob_path(descriptor["digest"]))
        if "manifests" in document:
            return any(map(self._is_complete, document["manifests"]))
        return all(self.has(_blob_path(part["digest"])) for part in image_manifests.parts_of(document))


def _blob_path(digest: str) -> str:
    return f"blobs/{digest.replace(':', '/')}"


def _descriptor(media_type: str, blob: Blob) -> dict[str, Any]:
    return {"mediaType": media_type, "digest": blob.digest, "size": blob.size}


@contextmanager
def opened(source: Path | IO[bytes], check_room: expansion.CheckRoom = expansion.unlimited) -> Iterator[Archive]:
    """Open an archive file, an OCI layout directory or an archive stream. Raises ArchiveError, OSError."""
    if isinstance(source, Path) and source.is_dir():
        yield Archive(source)
        return
    with (
        tempfile.TemporaryFile(dir=scratch.scratch_directory())
        if not isinstance(source, Path)
        else source.open("rb") as file
    ):
        if not isinstance(source, Path):
            while piece := source.read(PIECE):
                check_room(len(piece))
                file.write(piece)
            file.seek(0)
        with unpacked(file, check_room=check_room) as plain:
            try:
                archive = tarfile.open(fileobj=plain, mode="r:")  # noqa: SIM115 - closed below
            except tarfile.TarError:
                raise ArchiveError("it is not a tar archive: create one with `docker save IMAGE -o FILE`") from None
            with archive:
                yield Archive(archive)


class ArchiveWriter:
    """Writes images to a stream: `add` their contents, `name` each image, then `finish`."""

    def __init__(self, out: IO[bytes]) -> None:
        self._tar = tarfile.open(fileobj=out, mode="w|", format=tarfile.PAX_FORMAT)  # noqa: SIM115 - closed by `finish`
        self._written: set[str] = set()
        self._index: list[dict[str, Any]] = []
        self._docker: list[dict[str, Any]] = []

    def add(self, digest: str, size: int, content: IO[bytes]) -> None:
        """Add a blob, unless it is already in the archive."""
        if digest not in self._written:
            self._written.add(digest)
            self._put(_blob_path(digest), size, content)

    def has(self, digest: str) -> bool:
        """Whether a blob has already been added."""
        return digest in self._written

    def name(self, image: Reference, media_type: str, digest: str, size: int, own: dict[str, Any] | None) -> None:
        """Name an image whose manifest was already added. `own` is the single-platform manifest for Docker's format."""
        annotations = {"io.containerd.image.name": str(image), "org.opencontainers.image.ref.name": image.tag}
        self._index.append({"mediaType": media_type, "digest": digest, "size": size, "annotations": annotations})
        if own is not None:
            layers = [_blob_path(layer["digest"]) for layer in own["layers"]]
            config = _blob_path(own["config"]["digest"])
            self._docker.append({"Config": config, "RepoTags": [image.familiar], "Layers": layers})

    def finish(self) -> None:
        """Write the index files and close the archive."""
        index = {"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": self._index}
        for path, document in (
            ("oci-layout", {"imageLayoutVersion": "1.0.0"}),
            ("index.json", index),
            ("manifest.json", self._docker),
        ):
            data = json.dumps(document).encode()
            self._put(path, len(data), io.BytesIO(data))
        self._tar.close()

    def abandon(self) -> None:
        """Release an unfinished archive. Otherwise the garbage collector would write its buffer to a closed stream."""
        with suppress(OSError, ValueError):
            self._tar.__exit__(Exception, None, None)  # unlike `close`, this writes no end-of-archive marker

    def _put(self, path: str, size: int, content: IO[bytes]) -> None:
        entry = tarfile.TarInfo(path)
        entry.size, entry.mode = size, 0o644
        self._tar.addfile(entry, content)


def total(blobs: Iterable[Blob]) -> int:
    """The total size of blobs, in bytes."""
    return sum(blob.size for blob in blobs)
