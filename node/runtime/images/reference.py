"""Image references as the runtime reads them: an invalid one fails the pod."""

from __future__ import annotations

from node.runtime.interface import INVALID_IMAGE_NAME, RuntimeFailure
from steersman.images import reference
from steersman.images.reference import DEFAULT_DOMAIN, Reference

__all__ = ["DEFAULT_DOMAIN", "Reference", "parse"]


def parse(text: str) -> Reference:
    """Read and normalise a reference. Raises RuntimeFailure: InvalidImageName, saying which part is wrong."""
    try:
        return reference.parse(text)
    except reference.ImageNameError as error:
        raise RuntimeFailure(INVALID_IMAGE_NAME, str(error), retryable=False) from None
