"""Enforces revocations on one member: refuses new requests, and ends the requests that are already open.

A check reads the state that this member has applied, so a revocation takes effect as soon as it is replicated. A member
that is cut off from the leader does not learn of new revocations, just as it does not learn of deleted role bindings.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable
from contextlib import aclosing, suppress
from typing import Final

from steersman._causes import CREDENTIAL_REVOKED
from steersman.errors import ApiError, Cause
from steersman_control.api.leadership import Leadership
from steersman_control.ca.identity import Caller
from steersman_control.ca.users import PREFIX, UserRecords
from steersman_control.store.interface import CompactedError, Store, TooSlowError

log = logging.getLogger("control.api")

# How long a request waits for a restarted member to apply the revocations that it missed. Requests do not wait for a member
# that has found no leader in this time, so that it can still be diagnosed.
CATCH_UP_S: Final = 5.0

End = Callable[[ApiError], object]  # ends an open request with an error


class Revocations:
    """The revocation checks of one member. `follow` must be running in a background task."""

    def __init__(self, store: Store, leadership: Leadership) -> None:
        self._store = store
        self._leadership = leadership
        self._records = UserRecords(store)
        self._open: dict[object, tuple[Caller, End]] = {}
        self._caught_up = asyncio.Event()
        self._leader_expected_by = math.inf  # on the event loop's clock

    def check(self, caller: Caller) -> None:
        """Raises ApiError 401 if the caller's credential is revoked."""
        if self._records.is_revoked(caller):
            raise refusal(caller)

    async def admit(self, caller: Caller) -> None:
        """Like `check`, but first waits for a member that has just started to catch up."""
        if not self._caught_up.is_set() and not caller.is_member:
            if not self._leadership.leader:
                await self._catch_up(min(CATCH_UP_S, self._leader_expected_by - asyncio.get_running_loop().time()))
            if self._leadership.leader:
                await self._catch_up(CATCH_UP_S)
        self.check(caller)

    async def _catch_up(self, timeout_s: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._caught_up.wait()

    def hold(self, request: object, caller: Caller, end: End) -> None:
        """Call `end` if the caller's credential is revoked before the request is released."""
        self._open[request] = caller, end

    def release(self, request: object) -> None:
        """Forget a request that has ended."""
        self._open.pop(request, None)

    async def follow(self) -> None:
        """End the open requests of revoked credentials, until cancelled. Raises StoreError."""
        if not self._caught_up.is_set():
            self._leader_expected_by = min(self._leader_expected_by, asyncio.get_running_loop().time() + CATCH_UP_S)
            await self._leadership_known()
            await self._store.barrier()
            self._caught_up.set()
        while True:
            with suppress(TooSlowError, CompactedError):
                async with aclosing(self._store.watch(PREFIX, self._store.revision)) as changes:
                    self._end_revoked()
                    async for batch in changes:
                        if batch.events:
                            self._end_revoked()
                return

    async def _leadership_known(self) -> None:
        while not self._leadership.leader:
            await self._leadership.changed.wait()

    def _end_revoked(self) -> None:
        for request, (caller, end) in tuple(self._open.items()):
            if self._records.is_revoked(caller):
                log.info("ending an open request of %s: the credential was revoked", caller.user)
                self.release(request)
                end(refusal(caller))


def refusal(caller: Caller) -> ApiError:
    """Build the error for a revoked credential. It can give the reason, because only the credential's holder sees it."""
    if caller.node:
        message = f'the certificate of node "{caller.node}" was revoked: the node was deleted, or has joined again'
    else:
        message = f'this credential of user "{caller.user}" was revoked: ask an administrator for a new one'
    return ApiError("Unauthorized", message, causes=[Cause(CREDENTIAL_REVOKED, message)])
