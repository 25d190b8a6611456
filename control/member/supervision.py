"""Restarts a member's failed tasks, without affecting its other tasks."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from control.store.interface import StoreError
from steersman.errors import ApiError
from steersman_common.cancellation import is_cancelled

log = logging.getLogger("control.member")

RESTART_PAUSE_S: Final = 1.0

Part = Callable[[], Awaitable[None]]


async def supervise(name: str, part: Part) -> None:
    """Run a task until cancelled, and restart it whenever it fails or exits."""
    while True:
        try:
            await part()
            log.warning("%s exited: restarting it", name)
        except asyncio.CancelledError:
            if is_cancelled():
                raise
            log.warning("%s was cancelled unexpectedly: restarting it", name)  # gRPC can cause this
        except (ApiError, StoreError) as error:
            log.info("%s: %s: retrying", name, error)
        except Exception:
            log.exception("%s failed: restarting it", name)
        if is_cancelled():  # the part failed while it was being cancelled
            raise asyncio.CancelledError
        await asyncio.sleep(RESTART_PAUSE_S)
