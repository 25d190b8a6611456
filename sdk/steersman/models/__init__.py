"""Complete, mutable models of the built-in kinds, and the base classes for custom resources.

Each API group is a generated module, such as `steersman.models.apps_v1`, which is imported when one of its classes is
first used. Where groups share a class name, this package exports the most commonly used class.

Import another one from its group's module, as in `from steersman.models.events_v1 import Event`. Prefer models to the
partial, immutable views of `steersman.types`, which the servers use.
"""

from __future__ import annotations

import typing
from importlib import import_module

from steersman.models._base import Resource as Resource
from steersman.models._fields import field as field
from steersman.models._model import Model as Model

if typing.TYPE_CHECKING:
    from steersman.models._index import *  # noqa: F403
else:

    def _modules() -> dict[str, str]:
        return import_module(f"{__name__}._index").MODULES

    def __getattr__(name: str) -> typing.Any:
        if name == "__all__":
            return __dir__()
        if name.startswith("_") or name not in _modules():
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(_modules()[name]), name)

    def __dir__() -> list[str]:
        return ["Model", "Resource", "field", *_modules()]
