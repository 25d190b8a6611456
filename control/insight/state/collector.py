"""Renders the state metrics page from the store. It works incrementally, and only while the page is being scraped.

The page is made of what this member has applied; any member will do. Each object's lines are kept with the revision
that they were made from, so a page costs the objects that changed since the one before and the joining of the rest; at
an unchanged revision it is the page before. Documents are rendered in a thread, in portions that do not starve the
event loop. When nobody has asked for a while, everything kept is released.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol

import msgspec

from control.insight.state import cluster, workloads
from control.insight.state.families import KindFamilies
from control.insight.state.pods import PODS

log = logging.getLogger(__name__)

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
ALL_KINDS: Final[tuple[KindFamilies, ...]] = (PODS, *workloads.ALL_KINDS, *cluster.ALL_KINDS)
# Documents rendered at once, some milliseconds; between portions other threads get the interpreter.
BATCH_SIZE: Final = 100
CACHE_TTL_S: Final = 600.0  # without a request; a Prometheus asks every minute or more often


class Stored(Protocol):
    """An object as the store has it (`control.store.interface.KeyValue`)."""

    @property
    def key(self) -> str: ...
    @property
    def value(self) -> bytes: ...
    @property
    def mod_revision(self) -> int: ...


@dataclass(slots=True)
class _CachedSeries:
    """The objects of one kind: by key the revision and its lines by family."""

    lines: dict[str, tuple[int, tuple[str, ...]]] = field(default_factory=dict)


class Collector:
    """Makes pages.

    Args:
        present: the objects of a kind (by its name) as this member has them.
        revision: of the newest state applied here.
    """

    def __init__(
        self,
        present: Callable[[str], Sequence[Stored]],
        revision: Callable[[], int],
        kinds: Sequence[KindFamilies] = ALL_KINDS,
    ) -> None:
        self._present = present
        self._revision = revision
        self._kinds = kinds
        self._kept: Mapping[str, _CachedSeries] = {}
        self._page: tuple[int, bytes] | None = None
        self._making = asyncio.Lock()
        self._forgetting: asyncio.TimerHandle | None = None

    async def page(self) -> bytes:
        """The current page."""
        async with self._making:
            revision = self._revision()
            self._forget_later()
            if self._page is None or self._page[0] != revision:
                parts: list[bytes] = []
                kept: dict[str, _CachedSeries] = {}
                for described in self._kinds:
                    stored = self._present(described.kind)
                    before = self._kept.get(described.kind) or _CachedSeries()
                    kept[described.kind] = after = await _rendered(described, stored, before)
                    every = [lines for _, lines in after.lines.values()]
                    for index in range(len(described.families)):
                        # A family at a time: joining holds the interpreter for as long as it takes.
                        parts.append(await asyncio.to_thread(_joined, described, index, every))
                self._kept = kept
                self._page = revision, b"".join(parts)
            return self._page[1]

    def forget(self) -> None:
        """Let go of everything kept."""
        self._kept, self._page = {}, None

    def _forget_later(self) -> None:
        if self._forgetting is not None:
            self._forgetting.cancel()
        self._forgetting = asyncio.get_running_loop().call_later(CACHE_TTL_S, self.forget)


async def _rendered(described: KindFamilies, stored: Sequence[Stored], before: _CachedSeries) -> _CachedSeries:
    """The lines of all objects: those kept, and those of objects that changed."""
    after = _CachedSeries()
    changed: list[Stored] = []
    for kv in stored:
        known = before.lines.get(kv.key)
        if known is not None and known[0] == kv.mod_revision:
            after.lines[kv.key] = known
        else:
            changed.append(kv)
    for start in range(0, len(changed), BATCH_SIZE):
        after.lines.update(await asyncio.to_thread(_lines, described, changed[start : start + BATCH_SIZE]))
    return after


def _lines(described: KindFamilies, stored: Sequence[Stored]) -> dict[str, tuple[int, tuple[str, ...]]]:
    found = {}
    for kv in stored:
        try:
            found[kv.key] = kv.mod_revision, described.render(msgspec.json.decode(kv.value))
        except Exception:
            # One odd object must not break the page for all others; it just gets no lines.
            log.exception("cannot render the state metrics of %s", kv.key)
            found[kv.key] = kv.mod_revision, ("",) * len(described.families)
    return found


def _joined(described: KindFamilies, index: int, every: Sequence[tuple[str, ...]]) -> bytes:
    """A family's part of the page; empty for a family without samples."""
    family = described.families[index]
    text = "".join([lines[index] for lines in every])
    return f"# HELP {family.name} {family.help}\n# TYPE {family.name} {family.type}\n{text}".encode() if text else b""
