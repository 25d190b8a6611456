"""Container images made of a few files, without Docker: for the lab, the tests and the benchmarks.

An image is a stack of layers (tar archives), a configuration and a manifest that names them by digest. The same files
give the same digests, always: archives have no times, owners or names from the machine that made them.

    image = build([Layer(BUSYBOX)], command=("sh",))
    push(image, "http://127.0.0.1:5000", "library/busybox", "latest")
"""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import os.path
import re
import subprocess
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from typing import Any

from steersman_cli.machine import packages
from steersman_common.images.client import Client
from steersman_common.images.errors import RegistryError
from steersman_common.images.platforms import Platform
from steersman_common.images.transport import Endpoint

MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
INDEX_TYPE = "application/vnd.oci.image.index.v1+json"
CONFIG_TYPE = "application/vnd.oci.image.config.v1+json"
LAYER_TYPE = "application/vnd.oci.image.layer.v1.tar+gzip"
ARCHITECTURE = Platform.local().architecture
LOADER_CACHE = Path("/etc/ld.so.cache")


@dataclass(frozen=True, slots=True)
class File:
    """A regular file, a symbolic link (`link` set) or a directory (`directory` set), at an absolute path."""

    path: str
    data: bytes = b""
    mode: int = 0  # 0: 0o644 for a file, 0o755 for a directory
    link: str = ""
    directory: bool = False
    owner: int = 0  # user and group
    capabilities: bytes = b""  # the value of the extended attribute security.capability

    @property
    def permissions(self) -> int:
        """The effective mode."""
        return self.mode or (0o755 if self.directory else 0o644)


@dataclass(frozen=True, slots=True)
class Blob:
    """Content with its media type."""

    media_type: str
    data: bytes = field(repr=False)

    @property
    def digest(self) -> str:
        return f"sha256:{hashlib.sha256(self.data).hexdigest()}"

    @property
    def descriptor(self) -> dict[str, Any]:
        return {"mediaType": self.media_type, "digest": self.digest, "size": len(self.data)}


@dataclass(frozen=True, slots=True)
class BuiltImage:
    """An image, ready to be pushed."""

    manifest: Blob
    config: Blob
    layers: tuple[Blob, ...]

    @property
    def digest(self) -> str:
        return self.manifest.digest


def tar(files: Sequence[File]) -> bytes:
    """Build a tar archive of the files. Each parent directory is added once, before its contents."""
    out = io.BytesIO()
    added_directories: set[str] = set()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for file in files:
            path = file.path.strip("/")
            parents = path.split("/")[:-1]
            for depth in range(1, len(parents) + 1):
                _add_directory(archive, "/".join(parents[:depth]), 0o755, added_directories)
            if file.directory:
                _add_directory(archive, path, file.permissions, added_directories, file.owner)
                continue
            entry = tarfile.TarInfo(path)
            entry.mode, entry.uid, entry.gid = file.permissions, file.owner, file.owner
            if file.capabilities:
                entry.pax_headers = {
                    "SCHILY.xattr.security.capability": file.capabilities.decode(errors="surrogateescape")
                }
            if file.link:
                entry.type, entry.linkname, entry.mode = tarfile.SYMTYPE, file.link, 0o777
                archive.addfile(entry)
            else:
                entry.size = len(file.data)
                archive.addfile(entry, io.BytesIO(file.data))
    return out.getvalue()


def _add_directory(archive: tarfile.TarFile, path: str, mode: int, added_directories: set[str], owner: int = 0) -> None:
    if path in added_directories:
        return
    added_directories.add(path)
    entry = tarfile.TarInfo(path)
    entry.type, entry.mode, entry.uid, entry.gid = tarfile.DIRTYPE, mode, owner, owner
    archive.addfile(entry)


def build(
    layers: Sequence[Sequence[File]],
    *,
    entrypoint: Sequence[str] = (),
    command: Sequence[str] = (),
    env: Sequence[str] = (),
    working_dir: str = "",
    user: str = "",
    stop_signal: str = "",
    volumes: Sequence[str] = (),
    healthcheck: Mapping[str, Any] | None = None,
    architecture: str = ARCHITECTURE,
    annotations: Mapping[str, str] | None = None,
) -> BuiltImage:
    """Make an image from layers of files, the lowest first. The default architecture is this machine's."""
    archives = [tar(files) for files in layers]
    run: dict[str, Any] = {
        "Entrypoint": list(entrypoint),
        "Cmd": list(command),
        "Env": list(env),
        "WorkingDir": working_dir,
        "User": user,
        "StopSignal": stop_signal,
        "Volumes": {volume: {} for volume in volumes},
        "Healthcheck": healthcheck,
    }
    config = {
        "architecture": architecture,
        "os": "linux",
        "config": {name: value for name, value in run.items() if value},
        # Build tools expect one entry per layer. Buildah caches no step on a base whose entries lack a time.
        "history": [{"created": "1970-01-01T00:00:00Z", "created_by": "steersman"} for _ in layers],
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(a).hexdigest()}" for a in archives]},
    }
    config_blob = Blob(CONFIG_TYPE, _json(config))
    layer_blobs = tuple(map(_layer, archives))
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST_TYPE,
        "config": config_blob.descriptor,
        "layers": [layer.descriptor for layer in layer_blobs],
        **({"annotations": dict(annotations)} if annotations else {}),
    }
    return BuiltImage(Blob(MANIFEST_TYPE, _json(manifest)), config_blob, layer_blobs)


@lru_cache(maxsize=2)  # the sample images share their busybox layer
def _layer(archive: bytes) -> Blob:
    return Blob(LAYER_TYPE, gzip.compress(archive, compresslevel=1, mtime=0))


def index(images: Sequence[tuple[str, BuiltImage]]) -> Blob:
    """An index of one image for each architecture."""
    manifests = [
        {**image.manifest.descriptor, "platform": {"os": "linux", "architecture": architecture}}
        for architecture, image in images
    ]
    return Blob(INDEX_TYPE, _json({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": manifests}))


def _json(document: object) -> bytes:
    return json.dumps(document, sort_keys=True, separators=(",", ":")).encode()


def shared_libraries(program: Path) -> list[File]:
    """The libraries and the loader that a program needs, at their paths on this machine; none if it is static."""
    listed = subprocess.run(
        ["ldd", program], env={"PATH": "/usr/bin:/bin"}, check=False, capture_output=True, text=True
    )
    paths = re.findall(r"(?<!\S)(/\S+) \(0x", listed.stdout)
    if paths and LOADER_CACHE.exists():  # the loader needs it for libraries outside the usual directories
        paths.append(str(LOADER_CACHE))
    return [File(os.path.normpath(path), Path(path).read_bytes(), 0o755) for path in paths]  # an RPATH may contain ".."


def busybox_files() -> list[File]:
    """A root file system with this machine's busybox, any libraries that it needs, its applets, and three users.

    Raises:
        FileNotFoundError: busybox is not installed.
    """
    installed = packages.find("busybox")
    if installed is None:
        command = packages.install_command(packages.packages_of(["busybox"]))
        raise FileNotFoundError(f"busybox is not on the PATH: run `{command}`")
    busybox = Path(installed)
    listed = subprocess.run([busybox, "--list"], check=True, capture_output=True, text=True)
    applets = sorted(set(listed.stdout.split()) - {"busybox"})
    return [
        File("/bin/busybox", busybox.read_bytes(), 0o755),
        *shared_libraries(busybox),
        *(File(f"/bin/{applet}", link="busybox") for applet in applets),
        File(
            "/etc/passwd",
            b"root:x:0:0:root:/root:/bin/sh\n"
            b"www-data:x:33:33:www:/var/www:/bin/false\n"
            b"nobody:x:65534:65534:nobody:/:/bin/false\n",
        ),
        File("/etc/group", b"root:x:0:\nwheel:x:10:root\nwww-data:x:33:\nnobody:x:65534:\n"),
        *(File(path, directory=True) for path in ("/dev", "/proc", "/sys", "/usr/bin", "/var/www")),
        File("/root", mode=0o700, directory=True),
        File("/tmp", mode=0o1777, directory=True),  # noqa: S108 - inside the image
    ]


def busybox_image(*, annotations: Mapping[str, str] | None = None) -> BuiltImage:
    """Build the lab's substitute for `busybox:latest`."""
    path = "PATH=/usr/local/bin:/usr/bin:/bin"
    return build([busybox_files()], command=("sh",), env=(path,), annotations=annotations)


# --- pushing ------------------------------------------------------------------------------------------------------


def push(image: BuiltImage, registry: str, repository: str, tag: str) -> None:
    """Upload an image to a registry that asks for no credentials, `registry` being "http://host:port".

    Raises:
        OSError: the registry cannot be reached.
        RuntimeError: the registry rejected the upload. The error has the registry's message.
    """
    with _client(registry) as client:
        _upload(client, image, repository, tag)


def push_index(images: Sequence[tuple[str, BuiltImage]], registry: str, repository: str, tag: str) -> Blob:
    """Upload one image for each architecture and the index that names them; see `push`."""
    index_blob = index(images)
    with _client(registry) as client:
        for _, image in images:
            _upload(client, image, repository, image.digest)
        client.put_manifest(repository, tag, index_blob.media_type, index_blob.data)
    return index_blob


def _upload(client: Client, image: BuiltImage, repository: str, target: str) -> None:
    for blob in (image.config, *image.layers):
        if not client.has_blob(repository, blob.digest):
            client.put_blob(repository, blob.digest, len(blob.data), [blob.data].copy)
    client.put_manifest(repository, target, image.manifest.media_type, image.manifest.data)


@contextmanager
def _client(registry: str) -> Iterator[Client]:
    try:
        with Client(Endpoint(f"{registry.rstrip('/')}/v2", direct=True), retries=0) as client:
            yield client
    except RegistryError as error:
        raise (ConnectionError if error.unreachable else RuntimeError)(str(error)) from error
