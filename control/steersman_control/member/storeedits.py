"""Changes to stored objects that bypass admission, so that no webhook or policy can refuse them."""

from __future__ import annotations

import logging
from collections.abc import Callable

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control import registry
from steersman_control.store.interface import KeyValue, Put

log = logging.getLogger(__name__)

Edit = Callable[[Document], bool]  # changes an object in place, and returns whether it did


def edited(stored: KeyValue, edit: Edit) -> list[Put]:
    """Return the write that an edit needs, if any."""
    document = registry.decode_stored(stored.value)
    if not edit(document):
        return []
    try:
        value, splice = registry.encode(document)
    except ApiError as error:
        log.warning("cannot change %s: %s", stored.key, error)
        return []
    return [Put(stored.key, value, splice, expect=stored.mod_revision)]
