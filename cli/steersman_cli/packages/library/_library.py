"""Loads Helm's library, and calls it with the options that its Python binding does not expose.

The library's C interface takes each action's options as JSON, and refuses unknown keys. The binding's methods know only
a part of these keys, so the functions here go through its lower layer. pyproject.toml pins the binding's minor version.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from steersman_cli.packages.charts import ChartError


def load() -> Any:
    """Import Helm's library. Raises ChartError."""
    try:
        import helm_python  # noqa: PLC0415
    except ImportError as error:
        raise ChartError(f"cannot load helm-python-sdk ({error}): uninstall it, or install Helm 4") from None
    return helm_python


@contextmanager
def errors() -> Iterator[Any]:
    """Yield Helm's library, and convert its errors to ChartError."""
    library = load()
    try:
        yield library
    except library.HelmError as error:
        raise ChartError(str(error)) from None


def call(function: str, *arguments: Any, options: Mapping[str, Any], returns: str = "string") -> Any:
    """Call a function of the C interface whose last argument is its options. `returns`: string, status or handle."""
    with errors() as library:
        raw = [argument._raw() if isinstance(argument, library.NativeHandle) else argument for argument in arguments]
        return getattr(library._native, f"call_{returns}")(function, *raw, json.dumps(dict(options)))
