"""Requests for objects that may not exist."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TypeVar

from steersman.errors import ApiError

T = TypeVar("T")


async def or_none(request: Awaitable[T]) -> T | None:
    """Return a request's result, or None if it fails with NotFound. Every other error is raised."""
    try:
        return await request
    except ApiError as error:
        if error.reason != "NotFound":
            raise
        return None
