"""Translates the store's errors into API errors."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from contextlib import contextmanager

from steersman.clock import rfc3339
from steersman.errors import ApiError, Cause, expired, unavailable
from steersman_control.store.encryption import DecryptionError
from steersman_control.store.interface import (
    CompactedError,
    ElsewhereError,
    FutureRevisionError,
    NoLeaderError,
    OverloadedError,
    StoreError,
    StoreFullError,
    TooSlowError,
)


def from_store(error: StoreError) -> ApiError:
    """Return the API error for a store error.

    A write that may still be applied is a Timeout, never ServiceUnavailable: clients retry the latter automatically.
    """
    match error:
        case NoLeaderError(uncertain=True):
            return ApiError(
                "Timeout",
                f"the leader was lost during the write ({error}): it may or may not have been applied. Read the "
                "object again before retrying",
            )
        case NoLeaderError():
            return no_leader(error.leader, str(error))
        case CompactedError():
            return expired(
                f"too old resource version: {error.revision} (revisions {error.oldest}{oldest_revision_time(error)} "
                "and newer are available): list again"
            )
        case FutureRevisionError():
            # Clients' caches recognize this error by its cause, and list again without a revision.
            cause = Cause("ResourceVersionTooLarge", "Too large resource version")
            return ApiError("Timeout", f"Too large resource version: {error}", causes=(cause,), retry_after=1)
        case StoreFullError(leaderless=True):
            return ApiError("ServiceUnavailable", f"the store is full: {error}", retry_after=10)
        case StoreFullError():
            return ApiError("InsufficientStorage", f"the store is full: {error}")
        case OverloadedError():
            return ApiError("TooManyRequests", f"the store is overloaded: {error}", retry_after=1)
        case ElsewhereError():
            return ApiError("MethodNotAllowed", str(error))
        case DecryptionError():
            return ApiError("InternalError", str(error))
        case TooSlowError():
            return expired(f"the watch was too slow: {error}: list again")
    return ApiError("InternalError", f"the store failed: {error}")


@contextmanager
def as_api_errors() -> Iterator[None]:
    """Raise the block's StoreError as an ApiError. This costs a microsecond, so gets and lists catch it themselves."""
    try:
        yield
    except StoreError as error:
        raise from_store(error) from None


def oldest_revision_time(error: CompactedError) -> str:
    """Format the oldest revision's time as ` of TIME`, or return "" if it is unknown."""
    return f" of {rfc3339(error.since)}" if error.since is not None else ""


def expired_before(moment: str, oldest: int, when: dt.datetime | None) -> ApiError:
    """Return the error for a point in time whose state is no longer kept."""
    time = f" of {rfc3339(when)}" if when is not None else ""
    hint = " (the cluster did not exist yet)" if oldest <= 1 else ""
    return expired(
        f"the state at {moment} is no longer retained: revisions {oldest}{time} and newer are available{hint}"
    )


def no_leader(leader: str = "", reason: str = "") -> ApiError:
    """Return the error for a request that needs the leader. The request had no effect, so it is safe to retry."""
    if leader:
        return unavailable(f"this member is not the leader (current leader: {leader}); try again")
    return unavailable(f"the control plane has no leader at the moment{f' ({reason})' if reason else ''}; try again")
