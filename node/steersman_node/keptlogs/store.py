"""A node's kept logs: takes them in, finds them, and erases them.

Logs are erased after `KEPT_DAYS`, when their namespace is deleted, when the budget is used up (`shares`), and all at
once when the disk needs the space. They are copied after their pod has left the API, so a full or stalled disk delays
no deletion. The originals and the pod's checkpoint are deleted afterwards, so the next agent repeats an interrupted copy.

Searches use an index in memory. Changes of the files take turns.

The files are in `keptlogs` in the agent's data directory. Erasing them for a low disk records the event
`KeptLogsErased`. Nothing is kept of a pod that printed nothing and did not fail, or that was evicted for disk space.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import errno
import logging
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import structs

from steersman import selectors
from steersman.clock import Clock, parse_time, rfc3339
from steersman_common.kubelet.events import EventRecorder
from steersman_common.nodes.inspections import ListKeptLogs, ReadKeptLog
from steersman_common.pods.keptlogs import KEPT_DAYS, KeptPods, newest
from steersman_node.host.isolation import InThread, Sleep
from steersman_node.keptlogs import files, shares
from steersman_node.keptlogs.files import Entry
from steersman_node.runtime.interface import LogOptions
from steersman_node.state.assignments import Assignments

log = logging.getLogger(__name__)

LOG_BYTES: Final = 256 << 10  # of one container instance: about 2,000 lines
POD_BYTES: Final = 2 << 20  # of all instances of a pod, and at most a quarter of the budget
PERIOD_S: Final = 10.0  # between searches for expired logs and deleted namespaces
SEARCH_WAIT_S: Final = 5.0  # how long a search waits for the logs that are being copied
ERASURE_WAIT_S: Final = 5.0  # how long a stalled disk may hold up an eviction
KEPT_FOR: Final = dt.timedelta(days=KEPT_DAYS)


class KeptLogs:
    """The kept logs in one directory.

    Args:
        budget: in bytes. With 0, nothing is kept.
        spare: returns the bytes that the disk can take before it is nearly under pressure. It blocks.
    """

    def __init__(
        self,
        directory: Path,
        budget: int,
        assignments: Assignments,
        spare: Callable[[], int],
        events: EventRecorder,
        clock: Clock,
        in_thread: InThread,
        sleep: Sleep,
    ) -> None:
        self._directory = directory
        self._budget = budget
        self._assignments = assignments
        self._spare = spare
        self._events = events
        self._clock = clock
        self._in_thread = in_thread
        self._sleep = sleep
        self._entries: dict[str, Entry] = {}  # by the pod's UID
        self._device: int | None = None  # None until the index is loaded
        self._turn = asyncio.Lock()
        self._erasure: asyncio.Task[bool] | None = None
        self._erasure_due = 0.0  # by the event loop's clock
        self._lacked_space_at = ""

    async def run(self) -> None:
        """Erase the logs that are due, until cancelled."""
        while True:
            async with self._turn:
                await self._load()
                await self._erase(self._due())
                await self._erase(shares.over_budget(self._entries.values(), self._budget))
            await self._sleep(PERIOD_S)

    # --- taking logs in ---

    async def keep(self, entry: Entry, paths: Sequence[Path]) -> None:
        """Copy the end of a pod's logs, which are at `paths`. A failure is only logged."""
        if not self._budget or not paths or entry.namespace_uid not in self._namespace_uids():
            return
        try:
            async with self._turn:
                await self._load()
                known = self._entries.get(entry.pod.uid)
                if known is None or known.pod.ended_at < entry.pod.ended_at:  # else the originals may be half deleted
                    await self._copy(entry, paths)
        except OSError as error:
            if error.errno in (errno.ENOSPC, errno.EDQUOT):
                self._lacked_space_at = self._now()
            log.warning("the logs of the deleted pod %s are not kept: %s", entry.pod.name, error)

    async def _copy(self, entry: Entry, paths: Sequence[Path]) -> None:
        limit = min(LOG_BYTES, min(POD_BYTES, self._budget // 4) // len(paths))
        tails: list[files.Tail] = await self._in_thread(lambda: [files.tail(path, limit) for path in paths])
        if not entry.pod.failed and not any(tail.records for tail in tails):
            return
        logs = tuple(
            structs.replace(kept, size=len(tail.records), is_cut=tail.is_cut)
            for kept, tail in zip(entry.pod.logs, tails, strict=True)
        )
        entry = structs.replace(entry, pod=structs.replace(entry.pod, logs=logs, deleted_at=self._now()))
        if await self._in_thread(self._spare) < entry.cost:
            self._lacked_space_at = self._now()
            return
        victims = shares.over_budget({**self._entries, entry.pod.uid: entry}.values(), self._budget)
        await self._erase(victims)
        if entry not in victims:
            await self._in_thread(files.write, self._directory, entry, [tail.records for tail in tails])
            self._entries[entry.pod.uid] = entry

    # --- answering members ---

    async def find(self, question: ListKeptLogs) -> KeptPods:
        """Search a namespace's logs, including those that are just being copied. Raises OSError, ValueError."""
        if not self._budget:
            return KeptPods(notes=("keeps no logs, because of --kept-logs-size=0",))
        await self._catch_up()
        selector = selectors.parse(question.selector)
        matches = [entry.pod for entry in self._entries.values() if _matches(entry, question, selector)]
        pods = newest(matches)
        notes = (f"gave up kept logs for lack of disk space, last at {self._lacked_space_at}",)
        return KeptPods(pods, len(matches) - len(pods), notes=notes if self._lacked_space_at else ())

    async def read(self, question: ReadKeptLog) -> bytes | None:
        """Return the selected lines of a log, or None if it is not kept. Raises OSError."""
        if self._device is None:
            await self._catch_up()
        entry = self._entries.get(question.uid)
        if entry is None or (entry.namespace_uid, entry.pod.name) != (question.namespace_uid, question.pod):
            return None
        options = LogOptions(tail_lines=question.tail_lines, since=question.since, timestamps=question.timestamps)
        for index, kept in enumerate(entry.pod.logs):
            if (kept.container, kept.previous) == (question.container, question.previous):
                with suppress(FileNotFoundError):
                    return bytes(await self._in_thread(files.read, self._directory, entry.pod, index, options))
        return None

    async def _catch_up(self) -> None:
        try:
            async with asyncio.timeout(SEARCH_WAIT_S), self._turn:
                await self._load()
        except TimeoutError:
            raise OSError("its disk is busy or stalled") from None

    # --- erasing ---

    async def give_way(self, device: int | None) -> bool:
        """Erase all logs if they are on a disk that needs space. Returns whether there were any."""
        loop = asyncio.get_running_loop()
        if self._device is not None and device != self._device:
            return False
        if self._erasure is None or self._erasure.done():
            if self._device is not None and not self._entries:
                return False
            self._erasure = asyncio.create_task(self._erase_all(device), name="kept logs")
            self._erasure_due = loop.time() + ERASURE_WAIT_S
        erasure = self._erasure
        await asyncio.wait({erasure}, timeout=max(0.0, self._erasure_due - loop.time()))
        return erasure.done() and erasure.result()

    async def _erase_all(self, device: int | None) -> bool:
        async with self._turn:
            with suppress(OSError):  # `run` reports it
                await self._load()
            if device != self._device or not self._entries:
                return False
            self._lacked_space_at = self._now()
            message = f"The kept logs of {len(self._entries)} deleted pods were erased to free disk space"
            log.warning("%s", message)
            self._events.node("KeptLogsErased", message, warning=True)
            await self._erase(list(self._entries.values()))
            return True

    async def _erase(self, entries: Collection[Entry]) -> None:
        uids = [entry.pod.uid for entry in entries]
        for uid in uids:
            self._entries.pop(uid, None)
        if not uids:
            return
        try:
            await self._in_thread(files.erase, self._directory, uids)
        except OSError as error:
            log.warning("cannot erase kept logs until the agent restarts: %s", error)

    def _due(self) -> list[Entry]:
        """The logs that have expired, or whose namespace is gone. Both are known only after a session has begun."""
        if not self._assignments.synced:
            return []
        oldest = rfc3339(self._clock.now() - KEPT_FOR)
        namespaces = self._namespace_uids()
        return [
            entry
            for entry in self._entries.values()
            if entry.pod.deleted_at < oldest or entry.namespace_uid not in namespaces
        ]

    def _namespace_uids(self) -> set[str]:
        return {namespace.uid for namespace in self._assignments.objects["Namespace"].values()}

    def _now(self) -> str:
        return rfc3339(self._clock.now())

    async def _load(self) -> None:
        if self._device is None:
            self._entries = {entry.pod.uid: entry for entry in await self._in_thread(files.load, self._directory)}
            self._device = (await self._in_thread(self._directory.parent.stat)).st_dev


def _matches(entry: Entry, question: ListKeptLogs, selector: selectors.Selector) -> bool:
    pod = entry.pod
    if entry.namespace_uid != question.namespace_uid or question.pod not in ("", pod.name):
        return False
    if question.since is not None and parse_time(pod.ended_at) < question.since.replace(microsecond=0):
        return False
    if selector and (entry.labels is None or not selector.matches(entry.labels)):
        return False
    wanted = question.owner
    return wanted is None or any(
        (owner.kind, owner.name) == (wanted.kind, wanted.name) and wanted.uid in ("", owner.uid) for owner in pod.owners
    )
