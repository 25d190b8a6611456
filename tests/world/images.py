"""The images of the world's registries. They are stored as files, so that any process can add one at any time."""

from __future__ import annotations

import json
import platform
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from urllib.parse import quote

from steersman_lab.images import INDEX_TYPE, Blob, BuiltImage, File, build, busybox_files
from tests.world import names

NGINX_PAGE = "<h1>Welcome to nginx!</h1> Served by the image of the test world.\n"
BUSYBOX_MARK = "/etc/test-world"  # a file that the lab's own busybox does not have
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
ARCHITECTURE = ARCHITECTURES[platform.machine()]
PATH = "PATH=/usr/local/bin:/usr/bin:/bin"


@dataclass(slots=True)
class Repository:
    private: bool = False
    tags: dict[str, str] = field(default_factory=dict)  # tag -> digest
    media_types: dict[str, str] = field(default_factory=dict)  # digest -> media type, of manifests and blobs


class ImageStore:
    def __init__(self, world_directory: Path) -> None:
        self._directory = world_directory / "images"

    def add(self, reference: str, image: BuiltImage, *, private: bool = False) -> str:
        """Publish `image` as HOST/REPOSITORY:TAG, and return the digest of its index.

        As `docker buildx` does, the index also lists another platform, and an attestation for each platform. The
        other platform comes first and cannot run, so a client that chooses wrongly fails.
        """
        foreign = next(name for name in ARCHITECTURES.values() if name != ARCHITECTURE)
        platforms = {foreign: build([[File("/wrong-platform")]], architecture=foreign), ARCHITECTURE: image}
        entries = [
            {**member.manifest.descriptor, "platform": {"os": "linux", "architecture": architecture}}
            for architecture, member in platforms.items()
        ]
        members = list(platforms.values())
        for subject in platforms.values():
            members.append(_attestation(subject))
            annotations = {
                "vnd.docker.reference.type": "attestation-manifest",
                "vnd.docker.reference.digest": subject.digest,
            }
            unknown = {"os": "unknown", "architecture": "unknown"}
            entries.append({**members[-1].manifest.descriptor, "platform": unknown, "annotations": annotations})
        index = _document(INDEX_TYPE, {"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": entries})
        blobs = [blob for member in members for blob in (member.manifest, member.config, *member.layers)]
        self.add_manifest(reference, index, blobs, private=private)
        return index.digest

    def add_manifest(self, reference: str, manifest: Blob, blobs: list[Blob], *, private: bool = False) -> None:
        """Publish any manifest or index as it is, with the manifests and blobs that it refers to."""
        name, _, tag = reference.rpartition(":")
        host, _, path = name.partition("/")
        host = names.DOCKER_HUB if host == "docker.io" else host
        repository = self.repository(host, path) or Repository()
        self._directory.mkdir(exist_ok=True)
        for blob in (manifest, *blobs):
            digest = blob.digest
            repository.media_types[digest] = blob.media_type
            if not (self._directory / digest).exists():
                (self._directory / digest).write_bytes(blob.data)
        repository.tags[tag] = manifest.digest
        partial = self._directory / "repository.partial"
        partial.write_text(json.dumps(asdict(replace(repository, private=private))))
        partial.replace(self._repository_file(host, path))

    def repository(self, host: str, path: str) -> Repository | None:
        file = self._repository_file(host, path)
        return Repository(**json.loads(file.read_text())) if file.exists() else None

    def read(self, digest: str) -> bytes:
        return (self._directory / digest).read_bytes()

    def _repository_file(self, host: str, path: str) -> Path:
        return self._directory / quote(f"{host}/{path}.json", safe="")


def _document(media_type: str, content: object) -> Blob:
    return Blob(media_type, json.dumps(content).encode())


def _attestation(subject: BuiltImage) -> BuiltImage:
    statement = _document("application/vnd.in-toto+json", {"subject": [{"digest": {"sha256": subject.digest[7:]}}]})
    rootfs = {"type": "layers", "diff_ids": [statement.digest]}
    config = _document(subject.config.media_type, {"architecture": "unknown", "os": "unknown", "rootfs": rootfs})
    media_type = subject.manifest.media_type
    manifest = {
        "schemaVersion": 2,
        "mediaType": media_type,
        "config": config.descriptor,
        "layers": [statement.descriptor],
    }
    return BuiltImage(_document(media_type, manifest), config, (statement,))


def add_standard_images(store: ImageStore) -> None:
    base = [*busybox_files(), File(BUSYBOX_MARK, b"pulled from the test world\n")]
    busybox = build([base], command=("sh",), env=(PATH,), architecture=ARCHITECTURE)
    # As process 1, httpd would ignore SIGTERM.
    server = ("sh", "-c", "trap 'exit 0' TERM; httpd -f -p 80 -h /usr/share/nginx/html & wait")
    page = File("/usr/share/nginx/html/index.html", NGINX_PAGE.encode())
    nginx = build([base, [page]], command=server, env=(PATH,), architecture=ARCHITECTURE)
    for tag in ("latest", "1.36"):
        store.add(f"docker.io/library/busybox:{tag}", busybox)
    store.add("docker.io/library/nginx:latest", nginx)
    store.add("docker.io/acme/private:latest", nginx, private=True)
    for host in (names.GHCR, names.QUAY, names.KUBERNETES_REGISTRY, names.PROXIED_REGISTRY):
        store.add(f"{host}/acme/web:latest", nginx)
