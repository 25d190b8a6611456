"""The state and the argument types that all calls of the client share."""

from __future__ import annotations

import asyncio
import inspect
import warnings
from collections.abc import (
    Callable,
    Mapping,
)
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from steersman._decoding import decode, decode_all
from steersman.clock import Entropy, SystemEntropy
from steersman.document import Document
from steersman.transport import Transport
from steersman.v1 import objects_pb2 as pb

if TYPE_CHECKING:
    from typing_extensions import TypeVar

    from steersman._objects import Typed

    # In `kind: type[K] | str`, a string leaves K unsolved, so the result is a Document.
    K = TypeVar("K", bound=Typed | Document, default=Document)
else:  # defaults need Python 3.13
    from typing import TypeVar

    K = TypeVar("K")

T = TypeVar("T")
Kind = type[Any] | str
Labels = str | Mapping[str, str]

# The blocking client collects warnings here, because its caller's stack is in another thread.
deferred_warnings: ContextVar[list[str] | None] = ContextVar("deferred_warnings", default=None)


def type_of(kind: Kind) -> pb.Type:
    """Convert a class or a string to the API's type identifier.

    A string may be spelled as for kubectl, or as `group/version/kind`.
    """
    if not isinstance(kind, str):
        if not hasattr(kind, "KIND"):
            raise TypeError(f'kind must be a class such as Pod or a name such as "pods", not {kind!r}')
        return pb.Type(api_version=kind.API_VERSION, kind=kind.KIND)
    api_version, _, name = kind.rpartition("/")
    # The server takes an exact Kind first, and otherwise resolves the resource.
    return pb.Type(api_version=api_version, kind=name if api_version and name[:1].isupper() else "", resource=name)


def warn_caller(message: str) -> None:
    """Issue a warning at the line that called the client's method."""
    if (deferred := deferred_warnings.get()) is not None:
        deferred.append(message)
    else:
        warnings.warn(message, stacklevel=3)


async def call_back(function: Callable[[Any], object], argument: object) -> Any:
    """Call a user's function, which may be a coroutine function."""
    result = function(argument)
    return await result if inspect.isawaitable(result) else result


def adopt_methods(cls: type[T]) -> type[T]:
    """Make the methods of private base classes a class's own, so that `help`, `vars` and errors show the public name."""
    for name, method in inspect.getmembers(cls, inspect.isfunction):
        if not name.startswith("_"):
            method.__qualname__ = f"{cls.__name__}.{name}"
            setattr(cls, name, method)
    return cls


class ClientBase:
    def __init__(
        self,
        transport: Transport,
        *,
        namespace: str = "default",
        actor: str = "",
        field_manager: str = "",
        entropy: Entropy | None = None,
        lossless: bool = True,
    ) -> None:
        self.transport = transport
        self.namespace = namespace
        self.lossless = lossless
        self._actor = actor
        self._field_manager = field_manager or actor or "steersman"
        self._entropy = entropy or SystemEntropy()

    async def _objects(self, method: str, request: Any, timeout: float, *, idempotent: bool = True) -> Any:
        return await self.transport.unary("Objects", method, request, timeout=timeout, idempotent=idempotent)

    def _namespace(self, kind: Kind, namespace: str | None) -> str:
        if namespace is not None:
            return namespace
        return self.namespace if getattr(kind, "NAMESPACED", True) else ""

    def _decode(self, kind: Any, json: bytes) -> Any:
        return decode(kind, json, self.lossless)

    def _decode_all(self, kind: Any, json: bytes) -> Any:
        return decode_all(kind, json, self.lossless)

    @property
    def _is_simulated(self) -> bool:
        return hasattr(self.transport, "pause")

    def options(self, cause: int = 0, *, dry_run: bool = False, validation: str = "") -> pb.WriteOptions:
        """Return the options that this client sends with every write."""
        return pb.WriteOptions(
            dry_run=dry_run,
            field_manager=self._field_manager,
            field_validation=pb.WriteOptions.FieldValidation.Value(validation)
            if validation
            else pb.WriteOptions.FIELD_VALIDATION_UNSPECIFIED,
            cause=pb.Cause(revision=cause, actor=self._actor),
        )

    async def pause(self, seconds: float) -> bool:
        """Sleep on the cluster's clock. Returns False if the cluster is a simulation that has stopped changing."""
        pause = getattr(self.transport, "pause", None)
        if pause is not None:
            return bool(await pause(seconds))
        await asyncio.sleep(seconds)
        return True
