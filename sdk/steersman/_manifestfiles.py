"""The rules for manifests in files and directories, which `apply` and `steer apply -f` share."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman.manifests import manifests
from steersman.texts import read_text

SUFFIXES: Final = (".yaml", ".yml", ".json")
KUSTOMIZE: Final = "kustomize.config.k8s.io/"


def manifest_files(source: str | Path, *, recursive: bool = False) -> list[Path]:
    """Return the manifests of a directory in name order. Any other path is a manifest itself.

    Raises:
        ValueError: the directory has no manifests.
    """
    path = Path(source)
    if not path.is_dir():
        return [path]
    entries = path.rglob("*") if recursive else path.iterdir()
    files = sorted(entry for entry in entries if entry.suffix in SUFFIXES and entry.is_file())
    if not files:
        raise ValueError(f"error reading [{source}]: recognized file extensions are [{' '.join(SUFFIXES)}]")
    return files


def is_kustomization(source: str, document: Document) -> bool:
    """Whether a document is input for kustomize. The files beside it may then be patches instead of whole objects."""
    return Path(source).stem == "kustomization" and str(document.get("apiVersion", KUSTOMIZE)).startswith(KUSTOMIZE)


def check_has_type(source: str, document: Document) -> None:
    """Raise ValueError if a document lacks its kind or apiVersion."""
    for field in ("kind", "apiVersion"):
        if not isinstance(document.get(field), str):
            raise ValueError(f"error validating {source}: {field} not set")


def read_objects(path: Path) -> list[Document]:
    """Return the objects of a file, or of a directory's manifests. Raises OSError and ValueError."""
    if not path.is_dir():
        return manifests(path.read_bytes())
    objects = []
    for file in manifest_files(path):
        try:
            documents = manifests(read_text(file))
        except ValueError as error:
            raise ValueError(f"error parsing {file}: {error}") from None
        for document in documents:
            if is_kustomization(str(file), document):
                raise ValueError(f"{file} is input for kustomize: apply the output of `kubectl kustomize` instead")
            check_has_type(str(file), document)
        objects += documents
    if not objects:
        raise ValueError(f"the manifests in {path} contain no objects")
    return objects
