"""The results of lists, watches and writes."""

from __future__ import annotations

from collections.abc import (
    Iterator,
)
from dataclasses import dataclass
from typing import Generic, TypeVar

import msgspec

from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ObjectList(Generic[T]):
    """The result of a list request. All items show the state at `revision`."""

    items: tuple[T, ...]
    revision: int
    continue_token: str = ""

    def __iter__(self) -> Iterator[T]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)

    def __getitem__(self, index: int) -> T:
        return self.items[index]


@dataclass(frozen=True, slots=True)
class WatchEvent(Generic[T]):
    """One change from a watch. `type` is ADDED, MODIFIED or DELETED."""

    type: str
    object: T
    revision: int
    cause: pb.Cause


@dataclass(frozen=True, slots=True)
class WriteResult:
    """The result of one write. `outcome` is CREATED, CHANGED, UNCHANGED, DELETED, DELETING, or "" when `error` is
    set.
    """

    outcome: str
    object: pb.Object | None
    warnings: tuple[str, ...] = ()
    error: ApiError | None = None

    @property
    def document(self) -> Document:
        """The stored document. Raises the write's error, if it has one."""
        if self.error is not None:
            raise self.error
        return msgspec.json.decode(self.object.json) if self.object is not None and self.object.json else {}


def write_result(response: pb.WriteResponse) -> WriteResult:
    return WriteResult(pb.WriteResponse.Outcome.Name(response.outcome), response.object, tuple(response.warnings))


def batch_result(result: pb.BatchResponse.Result) -> WriteResult:
    if result.HasField("error"):
        return WriteResult("", None, (), ApiError.from_proto(result.error))
    return write_result(result.response)
