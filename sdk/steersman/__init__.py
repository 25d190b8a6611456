"""Steersman's client library: typed objects, an asynchronous and a synchronous client, and watch caches.

The exported names are imported on first use, because gRPC takes longer to load than many commands take to run.

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""

from __future__ import annotations

from importlib import import_module

TYPE_CHECKING = False  # type checkers recognize this name, and importing `typing` is slow
if TYPE_CHECKING:
    from typing import Any

    from steersman.cache import Cache
    from steersman.client import AsyncClient, ObjectList, WatchEvent, WriteResult
    from steersman.errors import ApiError, Cause
    from steersman.sync import Client

__all__ = ["ApiError", "AsyncClient", "Cache", "Cause", "Client", "ObjectList", "WatchEvent", "WriteResult"]

_MODULES = {"ApiError": "errors", "Cause": "errors", "Cache": "cache", "Client": "sync"}


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = globals()[name] = getattr(import_module(f"{__name__}.{_MODULES.get(name, 'client')}"), name)
    return value
