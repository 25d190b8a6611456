"""Imports the modules of a feature when a cluster first uses it, so that other clusters do not pay for them in memory.

The import runs in a thread, because it would block the event loop for a large part of an election timeout.

The installer never changes a release's files, but `pip install --upgrade` replaces them under a running member. Modules
of two versions must not be mixed, so the feature is then unavailable until the member restarts. A member must be able
to lead in that state: do not load controllers, admission or anything else that applications depend on this way.
"""

from __future__ import annotations

import asyncio
from importlib import import_module
from pathlib import Path
from typing import Final

from steersman.errors import unavailable

MARKER: Final = Path(__file__)  # an upgrade rewrites every file, so one file is enough to detect it
_INSTALLED_AT: Final = MARKER.stat().st_mtime_ns
_loaded: set[str] = set()  # sys.modules also has the modules that a thread is still importing


async def load(module: str) -> None:
    """Import a module, so that a later `import` statement does not block. Raises ApiError 503."""
    if module not in _loaded:
        await asyncio.to_thread(_import, module)
        _loaded.add(module)


def _import(module: str) -> None:
    if not MARKER.exists() or MARKER.stat().st_mtime_ns != _INSTALLED_AT:
        raise unavailable("Steersman's files were replaced after this member started: restart the member")
    import_module(module)
