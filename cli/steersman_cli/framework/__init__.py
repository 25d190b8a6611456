"""Code that all commands share: the session, options, manifests, errors and the terminal."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def importing_for_good() -> Iterator[None]:
    """Keep the garbage collector from searching what imports create, which lives until exit."""
    if not gc.isenabled():  # an outer import does it
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
