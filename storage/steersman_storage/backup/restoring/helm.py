"""Reads and rewrites the Secrets and ConfigMaps in which Helm stores the revisions of a release."""

from __future__ import annotations

import base64
import gzip
import json
import zlib
from collections.abc import Callable
from typing import Any, Final

from steersman.document import Document
from steersman.manifests import manifests
from steersman_storage.backup.repository.restic import BackupError

GZIP_MAGIC: Final = b"\x1f\x8b"


def release_name(document: Document) -> str:
    """The release of which this object stores a revision. "" for other objects."""
    labels = document["metadata"].get("labels") or {}
    is_record = document["kind"] in ("Secret", "ConfigMap") and "release" in (document.get("data") or {})
    return labels.get("name", "") if is_record and labels.get("owner") == "helm" else ""


def relocate(
    record: Document, convert_object: Callable[[Document], Document | None], convert_values: Callable[[Any], Any]
) -> None:
    """Make a stored revision describe a release in the record's own namespace. Raises BackupError.

    Objects for which `convert_object` returns None leave the release, so Helm neither changes nor deletes them.
    """

    def convert_manifest(text: str) -> str:
        documents = filter(None, map(convert_object, filter(None, manifests(text))))
        return "".join(f"---\n{json.dumps(document, indent=2, ensure_ascii=False)}\n" for document in documents)

    is_secret = record["kind"] == "Secret"
    try:
        content = base64.b64decode(record["data"]["release"])
        content = base64.b64decode(content) if is_secret else content
        release = json.loads(gzip.decompress(content) if content.startswith(GZIP_MAGIC) else content)
        hooks = [hook | {"manifest": convert_manifest(hook["manifest"])} for hook in release.get("hooks") or ()]
        release |= {
            "namespace": record["metadata"]["namespace"],
            "config": convert_values(release.get("config")),
            "manifest": convert_manifest(release.get("manifest", "")),
            "hooks": [hook for hook in hooks if hook["manifest"]],
        }
    except (ValueError, KeyError, TypeError, AttributeError, OSError, EOFError, zlib.error) as error:
        raise BackupError(
            f"this Helm release record cannot be read ({error!r}). It is left out, because Helm would act on the original"
        ) from None
    content = base64.b64encode(gzip.compress(json.dumps(release).encode(), mtime=0))
    record["data"]["release"] = (base64.b64encode(content) if is_secret else content).decode()
