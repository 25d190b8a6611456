"""Requests for objects that may not exist, and other expected refusals."""

from __future__ import annotations

from collections.abc import Awaitable
from contextlib import AbstractContextManager
from typing import TypeVar

from steersman.errors import ApiError

T = TypeVar("T")


class ignoring(AbstractContextManager[None]):  # noqa: N801 - named like contextlib.suppress
    """Suppresses an ApiError that has one of these reasons."""

    def __init__(self, *reasons: str) -> None:
        self._reasons = reasons

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        return isinstance(error, ApiError) and error.reason in self._reasons


async def or_none(request: Awaitable[T]) -> T | None:
    """Return a request's result, or None if it fails with NotFound. Every other error is raised."""
    with ignoring("NotFound"):
        return await request
    return None
