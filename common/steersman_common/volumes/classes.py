"""Reads the storage class of a claim or a volume, as Kubernetes' GetPersistentVolumeClaimClass does."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.document import annotations_of

OLD_CLASS: Final = "volume.beta.kubernetes.io/storage-class"  # an annotation that overrides storageClassName


def class_name(document: Mapping[str, Any]) -> str:
    """Return the name of a claim's or a volume's class, or ""."""
    return annotations_of(document).get(OLD_CLASS, document.get("spec", {}).get("storageClassName") or "")
