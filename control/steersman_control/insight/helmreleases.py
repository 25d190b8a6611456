"""Recognizes the Secrets and ConfigMaps in which Helm stores the revisions of a release."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

_RECORD_NAME: Final = re.compile(r"sh\.helm\.release\.v1\.(.+)\.v\d+")


def release_of(name: str) -> str:
    """The release whose revision is stored under this name; "" for other names."""
    match = _RECORD_NAME.fullmatch(name)
    return match[1] if match else ""


def is_pending(labels: Mapping[str, str]) -> bool:
    """Whether a release's labels show an operation in progress. Helm refuses to upgrade such a release."""
    return labels.get("status", "").startswith(("pending-", "uninstalling"))
