"""A restarted member applies the revocations that it missed before it admits a request."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from steersman import ApiError
from steersman_control.api.authentication.revocation import Revocations
from steersman_control.ca.identity import Caller
from steersman_control.ca.users import UserRecord, UserRecords


async def test_the_first_request_waits_for_missed_revocations(api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    async def catch_up() -> None:
        await UserRecords(api.store).change("ann", lambda _: UserRecord(blocked=True), "admin")

    monkeypatch.setattr(api.store, "barrier", catch_up)
    revocations = Revocations(api.store, api.leadership)
    async with asyncio.TaskGroup() as tasks:
        following = tasks.create_task(revocations.follow())  # starts only if the request waits
        with pytest.raises(ApiError, match="was revoked"):
            await revocations.admit(Caller("ann"))
        following.cancel()
