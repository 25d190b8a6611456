"""Parses image references for the runtime. An invalid reference raises RuntimeFailure."""

from __future__ import annotations

from steersman_common.images import namespaces, reference
from steersman_common.images.reference import DEFAULT_DOMAIN, Reference
from steersman_node.runtime.interface import INVALID_IMAGE_NAME, RuntimeFailure

__all__ = ["DEFAULT_DOMAIN", "Reference", "in_namespace", "parse"]


def in_namespace(name: Reference, namespace: str) -> Reference | None:
    """The qualified name that a namespace's own image of this name would have; None if it cannot have one."""
    try:
        return namespaces.qualified(name, namespace) if namespace else None
    except reference.ImageNameError:
        return None


def parse(text: str) -> Reference:
    """Read and normalise a reference. Raises RuntimeFailure: InvalidImageName, saying which part is wrong."""
    try:
        return reference.parse(text)
    except reference.ImageNameError as error:
        raise RuntimeFailure(INVALID_IMAGE_NAME, str(error), retryable=False) from None
