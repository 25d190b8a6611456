"""Generates manifests and files from a seeded random source."""

from __future__ import annotations

import hashlib
from pathlib import Path
from random import Random
from typing import Final

from steersman.document import Document
from steersman_lab.drill.applications import BUSYBOX

OBJECTS_PER_APPLICATION: Final = 5
FILE_BYTES: Final = 50_000
FILES_PER_DIRECTORY: Final = 100
WAIT: Final = "trap exit TERM; sleep 86400 & wait"  # a container's script that ends at once when it is stopped


def names(random: Random, count: int) -> list[str]:
    """Return different names, none of which contains another."""
    return [f"app{number}x{random.randbytes(2).hex()}" for number in range(count)]


def settings(random: Random) -> dict[str, str]:
    return {f"SETTING_{number}": f"v{random.randbytes(12).hex()}" for number in range(random.randint(2, 8))}


def document(kind: str, name: str, *, version: str = "v1", **fields: object) -> Document:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "labels": {"app": name}}, **fields}


def deployment(random: Random, name: str, replicas: int = 0, cpu: str = "1m") -> Document:
    container = {
        "name": "app",
        "image": BUSYBOX,
        "command": ["sh", "-c", WAIT],
        "env": [{"name": key, "value": value} for key, value in settings(random).items()],
        "resources": {"requests": {"cpu": cpu}},
    }
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    return document("Deployment", name, version="apps/v1", spec=spec)


def service(name: str) -> Document:
    return document("Service", name, spec={"selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]})


def applications(random: Random, application_names: list[str]) -> list[Document]:
    """Return five objects for each name. The Deployments have no replicas."""
    documents = []
    for name in application_names:
        documents += [
            document("ServiceAccount", name),
            document("ConfigMap", name, data=settings(random)),
            document("Secret", name, data={"password": random.randbytes(16).hex()}),
            deployment(random, name),
            service(name),
        ]
    return documents


def write_files(random: Random, root: Path, megabytes: int) -> int:
    """Fill a directory with files that cannot be compressed, and return their number."""
    count = megabytes * 10**6 // FILE_BYTES
    for number in range(count):
        directory = root / f"album-{number // FILES_PER_DIRECTORY}"
        directory.mkdir(parents=True, exist_ok=True)
        (directory / f"photo-{number}").write_bytes(random.randbytes(FILE_BYTES))
    return count


def checksum(root: Path) -> str:
    """Return what `CHECKSUM` prints in a copy of the files that `write_files` wrote."""
    digest = hashlib.md5()
    for path in sorted(map(str, root.glob("album-*/photo-*"))):
        digest.update(Path(path).read_bytes())
    return digest.hexdigest()


CHECKSUM: Final = "cat album-*/photo-* | md5sum"
