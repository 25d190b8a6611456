"""Runs a built-in controller inside a member.

This extends the SDK's controller runtime with the watchdog, time slices, and retries when a quota changes or a warning expires.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Sequence
from typing import Any, Generic

from steersman import ApiError, AsyncClient
from steersman._reconciliation.events import Recorder, reference
from steersman._reconciliation.intents import NOTHING, WARNING, Failure, RecordEvent, Result, Write
from steersman._reconciliation.runtime import Runtime
from steersman.clock import Clock
from steersman.types import KubeObject
from steersman_control.controllers.framework.controller import Caches, Controller, Key, View
from steersman_control.views.expiredwarnings import on_warning_expired
from steersman_control.watchdog import SET_ASIDE, WATCHDOG, Attempt, SetAsideError
from steersman_control.watchdog.timeslice import TimeSlice

log = logging.getLogger(__name__)

SLOW_RECONCILE_S = 0.01  # a key that takes longer is reconciled in a thread the next time
OVER_QUOTA = re.compile(r"exceeded quota: ([a-z0-9.-]+)")


class ControllerRuntime(Runtime[Key], Generic[Key, View]):
    """One running built-in controller."""

    def __init__(
        self, controller: Controller[Key, View], client: AsyncClient, caches: Caches, recorder: Recorder, clock: Clock
    ) -> None:
        super().__init__(controller.name, client, caches, recorder, clock)
        self._controller = controller
        self._over_quota: dict[tuple[str, str], set[Key]] = {}  # by the namespace and name of the exceeded quota
        self._slow_keys: set[Key] = set()
        self._warned: dict[Key, set[str]] = {}  # the UIDs that each key's last reconciliation warned about

    def start(self) -> None:
        """Subscribe to the caches."""
        self._controller.watch(self.enqueue)
        if "ResourceQuota" in self._caches:
            self._caches["ResourceQuota"].subscribe(self._quota_changed)
        if "Event" in self._caches:
            on_warning_expired(self._caches["Event"], self.name, self._warning_expired)

    def _warning_expired(self, uid: str) -> None:
        for key, uids in self._warned.items():
            if uid in uids:
                self.enqueue(key)

    def _quota_changed(self, old: Any, _new: Any) -> None:
        """Retry the keys that exceeded the quota, in a fixed order.

        Otherwise, the free capacity would go to the key whose back-off ends first.
        """
        if old is not None:
            for key in sorted(self._over_quota.pop((old.namespace, old.name), ()), key=str):
                self.enqueue(key, self._caches["ResourceQuota"].change_revision)

    def _refused(self, key: Key, intent: Write, error: ApiError, failed: dict[Key, Failure | None], cause: int) -> None:
        super()._refused(key, intent, error, failed, cause)
        if failed.get(key) is not None and (quota := OVER_QUOTA.search(error.message)):
            self._over_quota.setdefault((intent.namespace, quota[1]), set()).add(key)

    async def _reconcile_all(self, taken: Sequence[tuple[Key, int]]) -> Sequence[Result | None]:
        """Reconcile the keys in turn, or concurrently if `observe` waits for other services."""
        if self._controller.observes_concurrently:
            return await asyncio.gather(*(self._reconcile(key, cause) for key, cause in taken))
        results, time_slice = [], TimeSlice(self._clock)
        for key, cause in taken:
            results.append(await self._reconcile(key, cause))
            await time_slice.yield_if_due()
        return results

    async def _reconcile(self, key: Key, cause: int) -> Result | None:
        began = self._clock.monotonic()
        subject = self._subject(key)
        self._warned.pop(key, None)
        try:
            attempt = Attempt.of(self.name, subject) if subject is not None else None
            result = await WATCHDOG.run(attempt, self._observe_and_reconcile(key))
        except SetAsideError as error:
            assert subject is not None
            self._recorder.record(reference(subject), WARNING, SET_ASIDE, str(error), cause=cause)
            self._warned[key] = {subject.uid}
            self._failures.pop(key, None)
            return NOTHING
        except ApiError as error:
            log.info("%s: cannot observe %s: %s", self.name, key, error)
            self._retry(key, cause, None)
            return None
        except Exception:
            log.exception("%s: cannot reconcile %s", self.name, key)
            self._retry(key, cause, None)
            return None
        self._reconcile_time.observe(self._clock.monotonic() - began)
        for intent in result.intents:
            if isinstance(intent, RecordEvent) and intent.type == WARNING:
                self._warned.setdefault(key, set()).add(intent.about.uid)
        for reason in result.reasons:
            log.debug("%s: %s: %s", self.name, key, reason)
        return result

    def _subject(self, key: Any) -> KubeObject | None:
        """Return the object that a key names, if the controller's keys name objects."""
        cache = self._caches.get(self._controller.subject)
        return cache.get(*key) if cache is not None else None

    async def _observe_and_reconcile(self, key: Key) -> Result:
        view = await self._controller.observe(key, self._failures.get(key))
        if view is None:
            self._failures.pop(key, None)
            for keys in self._over_quota.values():
                keys.discard(key)
            self._slow_keys.discard(key)
            return NOTHING
        decide, now, started = self._controller.reconcile, self._clock.now(), self._clock.monotonic()
        # `reconcile` is pure, so a slow call can run in a thread instead of blocking the event loop.
        result = await asyncio.to_thread(decide, view, now) if key in self._slow_keys else decide(view, now)
        if self._clock.monotonic() - started > SLOW_RECONCILE_S:
            self._slow_keys.add(key)
        else:
            self._slow_keys.discard(key)
        self._controller.note_result(result)
        return result
