"""Reads and writes image archives, such as those of `docker save`, `podman save` and `skopeo copy`.

    manifest.json            docker-archive: names, configuration and layers of each image
    index.json, blobs/       OCI layout: a folder, or an archive of one

Archives may be compressed (gzip, bzip2, xz, zstd) and come from a pipe. Layers stay as they are, compressed or not. A
written archive is both forms in one, which Docker, Podman and containerd read.
"""

from __future__ import annotations

import hashlib
import io
import json
import shutil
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

OCI_MANIFEST: Final = "application/vnd.oci.image.manifest.v1+json"
OCI_INDEX: Final = "application/vnd.oci.image.index.v1+json"
OCI_CONFIG: Final = "application/vnd.oci.image.config.v1+json"
LAYER: Final = "application/vnd.oci.image.layer.v1.tar"
INDEXES: Final = (OCI_INDEX, "application/vnd.docker.distribution.manifest.list.v2+json")
NAME_ANNOTATIONS: Final = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
PACKED: Final = {b"\x1f\x8b": "+gzip", b"\x28\xb5\x2f\xfd": "+zstd"}
_DOCUMENT_LIMIT: Final = 16 << 20  # bytes of a manifest or a configuration; registries accept 4 MiB
_DOCUMENTS_LIMIT: Final = 256 << 20  # bytes of all manifests that are read
_DOCUMENT_COST: Final = 16 << 10  # what a small manifest counts as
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
    """One image of a file.

    Attributes:
        names: those that the file gives it.
        manifests: (media type, bytes), those of single platforms before the index that names them; the last is the image.
    """

    names: tuple[Reference, ...]
    blobs: tuple[Blob, ...]
    manifests: tuple[tuple[str, bytes], ...]


class Archive:
    """An open image archive or OCI layout directory."""

    def __init__(self, root: Path | tarfile.TarFile) -> None:
        self._root = root
        self._documents_size = 0
        self._blobs: dict[str, Blob] = {}  # by place: those that were hashed
        names = [] if isinstance(root, Path) else root.getmembers()
        if sum(member.size for member in names if member.issparse()) > expansion.ALWAYS_ALLOWED:
            raise ArchiveError(f"its sparse files expand to more than {expansion.ALWAYS_ALLOWED >> 20} MiB")
        self._members = {member.name.removeprefix("./").rstrip("/"): member for member in names}

    def has(self, place: str) -> bool:
        """Whether there is such a file."""
        return (self._root / place).is_file() if isinstance(self._root, Path) else place in self._members

    def open(self, place: str) -> IO[bytes]:
        """A file in it. Raises ArchiveError."""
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
        """A JSON file in it. Raises ArchiveError."""
        try:
            return json.loads(self._document(place))
        except (ValueError, RecursionError) as error:
            raise ArchiveError(f"its {place} is corrupt: {error}") from None

    def _document(self, place: str) -> bytes:
        """The bytes of a manifest. Every read counts, because indexes can name each other many times over."""
        with self.open(place) as file:
            data = file.read(_DOCUMENT_LIMIT + 1)
        if len(data) > _DOCUMENT_LIMIT:
            raise ArchiveError(f"its {place} exceeds the manifest size limit of {_DOCUMENT_LIMIT >> 20} MiB")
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
            found: list[Image] = []
            if self.has("index.json"):
                found = [self._oci_image(entry) for entry in self.read("index.json")["manifests"]]
            if self.has("manifest.json") and not (found and all(image.names for image in found)):
                found = [self._docker_image(entry) for entry in self.read("manifest.json")]
            if found:
                return found
        except (KeyError, TypeError, AttributeError, RecursionError) as error:
            raise ArchiveError(f"its manifest is malformed: {error!r}") from None
        raise ArchiveError(
            "it contains no image: there is neither a manifest.json (docker save) nor an index.json (OCI layout)"
            + (
                ". It looks like a file system from `docker export`: use `docker save` instead"
                if self._is_root()
                else ""
            )
        )

    def _is_root(self) -> bool:
        return any(name.startswith(("etc/", "usr/")) for name in self._members)

    def _docker_image(self, entry: dict[str, Any]) -> Image:
        config = self._hashed(entry["Config"])
        layers = [self._hashed(place) for place in entry["Layers"]]
        document = {
            "schemaVersion": 2,
            "mediaType": OCI_MANIFEST,
            "config": _descriptor(OCI_CONFIG, config),
            "layers": [_descriptor(self._layer_type(layer), layer) for layer in layers],
        }
        names = tuple(reference.parse(tag) for tag in entry.get("RepoTags") or ())
        return Image(names, (config, *layers), ((OCI_MANIFEST, json.dumps(document).encode()),))

    def _hashed(self, place: str) -> Blob:
        if place in self._blobs:
            return self._blobs[place]
        digest, size = hashlib.sha256(), 0
        with self.open(place) as file:
            while piece := file.read(PIECE):
                digest.update(piece)
                size += len(piece)
        return self._blobs.setdefault(place, Blob(f"sha256:{digest.hexdigest()}", size, place))

    def _layer_type(self, blob: Blob) -> str:
        with self.open(blob.place) as file:
            start = file.read(4)
        return LAYER + next((suffix for magic, suffix in PACKED.items() if start.startswith(magic)), "")

    def _oci_image(self, entry: dict[str, Any]) -> Image:
        blobs, manifests = self._walked(entry)
        annotations = entry.get("annotations") or {}
        written = next((annotations[key] for key in NAME_ANNOTATIONS if annotations.get(key)), "")
        is_name = "/" in written or ":" in written  # skopeo writes a tag alone, which names no image
        return Image((reference.parse(written),) if is_name else (), tuple(blobs), tuple(manifests))

    def _walked(self, descriptor: dict[str, Any]) -> tuple[list[Blob], list[tuple[str, bytes]]]:
        """The blobs and manifests of an image. Of an index, those of the platforms that were saved completely."""
        data = self._document(_place(descriptor["digest"]))
        document = json.loads(data)
        media_type = document.get("mediaType") or descriptor["mediaType"]
        blobs = [
            Blob(part["digest"], part["size"], _place(part["digest"])) for part in image_manifests.parts_of(document)
        ]
        manifests: list[tuple[str, bytes]] = []
        if media_type in INDEXES:
            for entry in filter(self._is_complete, document["manifests"]):
                below = self._walked(entry)
                blobs += below[0]
                manifests += below[1]
            if not manifests:
                raise ArchiveError(
                    "it contains an index, but no layers for any platform: pull the image before saving it"
                )
        return list(dict.fromkeys(blobs)), [*manifests, (media_type, data)]

    def _is_complete(self, descriptor: dict[str, Any]) -> bool:
        """Whether a manifest is there with all its blobs, or an index with at least one such manifest."""
        if not self.has(_place(descriptor["digest"])):
            return False
        document = self.read(_place(descriptor["digest"]))
        if "manifests" in document:
            return any(map(self._is_complete, document["manifests"]))
        return all(self.has(_place(part["digest"])) for part in image_manifests.parts_of(document))


def _place(digest: str) -> str:
    return f"blobs/{digest.replace(':', '/')}"


def _descriptor(media_type: str, blob: Blob) -> dict[str, Any]:
    return {"mediaType": media_type, "digest": blob.digest, "size": blob.size}


@contextmanager
def opened(source: Path | IO[bytes]) -> Iterator[Archive]:
    """Open an archive file, an OCI layout directory or an archive stream. Raises ArchiveError, OSError."""
    if isinstance(source, Path) and source.is_dir():
        yield Archive(source)
        return
    with tempfile.TemporaryFile() if not isinstance(source, Path) else source.open("rb") as file:
        if not isinstance(source, Path):
            shutil.copyfileobj(source, file, PIECE)
            file.seek(0)
        with unpacked(file) as plain:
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
            self._put(_place(digest), size, content)

    def has(self, digest: str) -> bool:
        """Whether a blob has already been added."""
        return digest in self._written

    def name(self, image: Reference, media_type: str, digest: str, size: int, own: dict[str, Any] | None) -> None:
        """Say what an image is: its manifest, which was added, and `own`, the manifest of one platform."""
        annotations = {"io.containerd.image.name": str(image), "org.opencontainers.image.ref.name": image.tag}
        self._index.append({"mediaType": media_type, "digest": digest, "size": size, "annotations": annotations})
        if own is not None:
            layers = [_place(layer["digest"]) for layer in own["layers"]]
            config = _place(own["config"]["digest"])
            self._docker.append({"Config": config, "RepoTags": [image.familiar], "Layers": layers})

    def finish(self) -> None:
        """Write the lists that make it an archive of images."""
        index = {"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": self._index}
        for place, document in (
            ("oci-layout", {"imageLayoutVersion": "1.0.0"}),
            ("index.json", index),
            ("manifest.json", self._docker),
        ):
            data = json.dumps(document).encode()
            self._put(place, len(data), io.BytesIO(data))
        self._tar.close()

    def abandon(self) -> None:
        """Release an unfinished archive. Otherwise the garbage collector would write its buffer to a closed stream."""
        with suppress(OSError, ValueError):
            self._tar.__exit__(Exception, None, None)  # unlike `close`, this writes no end-of-archive marker

    def _put(self, place: str, size: int, content: IO[bytes]) -> None:
        entry = tarfile.TarInfo(place)
        entry.size, entry.mode = size, 0o644
        self._tar.addfile(entry, content)


def total(blobs: Iterable[Blob]) -> int:
    """The total size of blobs, in bytes."""
    return sum(blob.size for blob in blobs)
