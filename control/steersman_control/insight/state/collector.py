"""Renders the state metrics page from the store. It works incrementally, and only while the page is being scraped.

Any member can serve the page from its local state. Each object's lines are cached with its revision, so a scrape renders
only the objects that changed. If the store's revision is unchanged, the previous page is reused. Rendering runs in a
thread, in batches that do not starve the event loop. The cache is dropped after `CACHE_TTL_S` without a scrape.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec

from steersman_control.insight.state import cluster, storage, workloads
from steersman_control.insight.state.families import KindFamilies
from steersman_control.insight.state.pods import PODS
from steersman_control.store.interface import KeyValue

log = logging.getLogger(__name__)

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
ALL_KINDS: Final[tuple[KindFamilies, ...]] = (PODS, *workloads.ALL_KINDS, *cluster.ALL_KINDS, *storage.ALL_KINDS)
# A batch takes a few milliseconds to render. Other threads get the GIL between batches.
BATCH_SIZE: Final = 100
CACHE_TTL_S: Final = 600.0  # Prometheus usually scrapes at least once a minute


@dataclass(slots=True)
class _CachedSeries:
    """The cache for one kind. It maps each object's key to its revision and its lines for each family."""

    lines: dict[str, tuple[int, tuple[str, ...]]] = field(default_factory=dict)


class Collector:
    """Renders and caches the page.

    Args:
        list_kind: returns the objects of a kind from this member's local state.
        revision: returns the newest revision that this member has applied.
    """

    def __init__(self, list_kind: Callable[[str], Sequence[KeyValue]], revision: Callable[[], int]) -> None:
        self._list_kind = list_kind
        self._revision = revision
        self._cache: Mapping[str, _CachedSeries] = {}
        self._page: tuple[int, bytes] | None = None
        self._render_lock = asyncio.Lock()
        self._expiry_timer: asyncio.TimerHandle | None = None

    async def page(self) -> bytes:
        """The current page."""
        async with self._render_lock:
            revision = self._revision()
            self._forget_later()
            if self._page is None or self._page[0] != revision:
                parts: list[bytes] = []
                cache: dict[str, _CachedSeries] = {}
                for kind_families in ALL_KINDS:
                    stored = self._list_kind(kind_families.kind)
                    before = self._cache.get(kind_families.kind) or _CachedSeries()
                    cache[kind_families.kind] = after = await _render_changed(kind_families, stored, before)
                    object_lines = [lines for _, lines in after.lines.values()]
                    for index in range(len(kind_families.families)):
                        # Join one family at a time, because a join holds the GIL until it ends.
                        parts.append(await asyncio.to_thread(_family_text, kind_families, index, object_lines))
                self._cache = cache
                self._page = revision, b"".join(parts)
            return self._page[1]

    def forget(self) -> None:
        """Drop the cache."""
        self._cache, self._page = {}, None

    def _forget_later(self) -> None:
        if self._expiry_timer is not None:
            self._expiry_timer.cancel()
        self._expiry_timer = asyncio.get_running_loop().call_later(CACHE_TTL_S, self.forget)


async def _render_changed(
    kind_families: KindFamilies, stored: Sequence[KeyValue], before: _CachedSeries
) -> _CachedSeries:
    """Return the lines of all objects, reusing the cached lines of unchanged objects."""
    after = _CachedSeries()
    changed: list[KeyValue] = []
    for kv in stored:
        cached = before.lines.get(kv.key)
        if cached is not None and cached[0] == kv.mod_revision:
            after.lines[kv.key] = cached
        else:
            changed.append(kv)
    for start in range(0, len(changed), BATCH_SIZE):
        after.lines.update(await asyncio.to_thread(_lines, kind_families, changed[start : start + BATCH_SIZE]))
    return after


def _lines(kind_families: KindFamilies, stored: Sequence[KeyValue]) -> dict[str, tuple[int, tuple[str, ...]]]:
    lines = {}
    for kv in stored:
        try:
            lines[kv.key] = kv.mod_revision, kind_families.render(msgspec.json.decode(kv.value))
        except Exception:
            # Skip a malformed object, so that it does not break the whole page.
            log.exception("cannot render the state metrics of %s", kv.key)
            lines[kv.key] = kv.mod_revision, ("",) * len(kind_families.families)
    return lines


def _family_text(kind_families: KindFamilies, index: int, object_lines: Sequence[tuple[str, ...]]) -> bytes:
    """A family's part of the page; empty for a family without samples."""
    family = kind_families.families[index]
    text = "".join([lines[index] for lines in object_lines])
    return f"# HELP {family.name} {family.help}\n# TYPE {family.name} {family.type}\n{text}".encode() if text else b""
