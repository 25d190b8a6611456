"""Old names that keep working, with a DeprecationWarning that names the new one.

Released names must keep working. After a rename, keep the old name beside the new name:

    class Client:
        def find(self, …): …
        search = renamed("Client.search", find)                 # a function or method

        @renamed_parameters(timeout="timeout_s")                # a parameter
        def wait(self, *, timeout_s: float = 30.0): …

    __getattr__ = renamed_names(__name__, ObjectRef="Reference")    # anything of a module: classes, constants
"""

from __future__ import annotations

import inspect
import warnings
from collections.abc import Callable
from functools import wraps
from importlib import import_module
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
R = TypeVar("R")


def _warn(old: str, new: str) -> None:
    warnings.warn(f"{old} is deprecated: use {new} instead", DeprecationWarning, stacklevel=3)


def renamed(old: str, new: Callable[P, R]) -> Callable[P, R]:
    """Wrap a function so that it can be called by its old name, with a warning."""

    @wraps(new)
    def call(*args: P.args, **kwargs: P.kwargs) -> R:
        _warn(old, new.__qualname__)
        return new(*args, **kwargs)

    return call


def renamed_parameters(**names: str) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Accept a function's parameters by their old names too, given as old="new"."""

    def decorate(function: Callable[P, R]) -> Callable[P, R]:
        function_name = function.__qualname__

        @wraps(function)
        def call(*args: Any, **kwargs: Any) -> R:
            for old, new in names.items():
                if old not in kwargs:
                    continue
                if new in kwargs:
                    raise TypeError(f"{function_name}() got both {old} and {new}: pass only {new}")
                _warn(f"the parameter {old} of {function_name}()", new)
                kwargs[new] = kwargs.pop(old)
            return function(*args, **kwargs)

        signature = inspect.signature(function)
        current = signature.parameters
        deprecated = [current[new].replace(name=old, kind=inspect.Parameter.KEYWORD_ONLY) for old, new in names.items()]
        combined = sorted((*current.values(), *deprecated), key=lambda parameter: parameter.kind)
        call.__signature__ = signature.replace(parameters=combined)  # type: ignore[attr-defined]
        return call

    return decorate


class _RenamedNames:
    """A module's `__getattr__` that resolves old names."""

    def __init__(self, module: str, renamed: dict[str, str]) -> None:
        self.module = module
        self.renamed = renamed

    def __call__(self, name: str) -> Any:
        new = self.renamed.get(name)
        if new is None:
            raise AttributeError(f"module {self.module!r} has no attribute {name!r}")
        _warn(f"{self.module}.{name}", new)
        return getattr(import_module(self.module), new)


def renamed_names(module: str, **names: str) -> Callable[[str], Any]:
    """The `__getattr__` of a module with renamed members: Old="New"."""
    return _RenamedNames(module, names)


def warn_moved_module(old: str, new: str) -> None:
    """Warn the importer of a released module that has a new name."""
    warnings.warn(f"{old} is deprecated: use {new} instead", DeprecationWarning, stacklevel=3)


def warn_internal_module(module: str) -> None:
    """Warn the importer of a released module that is internal to the servers."""
    message = f"{module} is deprecated: it is internal to Steersman's servers, and gains no new features"
    warnings.warn(message, DeprecationWarning, stacklevel=3)
