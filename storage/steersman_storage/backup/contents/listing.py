"""The rows and the data of `steer backup list`. Pure functions."""

from __future__ import annotations

import datetime as dt
from typing import Any, Final

import msgspec

from steersman.clock import rfc3339
from steersman_common.backups.savedcopies import Quality, SavedCopy
from steersman_storage.backup.contents.catalog import DAMAGED
from steersman_storage.backup.contents.savedcopies import Entry
from steersman_storage.volumes.transfer import format_size

HEADER: Final = ("ID", "CLUSTER", "TIME", "STATUS", "VOLUMES", "SIZE", "LIVE-COPIES", "OLDEST-CHECK")
MAX_NAMES: Final = 3  # the most claims that a row names


def _live(entry: Entry) -> list[SavedCopy]:
    """A backup's live copies, with the accepted ones last."""
    return sorted((copy for copy in entry.copies if copy.quality == Quality.LIVE), key=lambda copy: copy.is_accepted)


def _verified(entry: Entry, time: dt.datetime | None) -> str | None:
    """A verification from before the damage says nothing about a damaged backup."""
    return rfc3339(time) if time and entry.summary.status != DAMAGED else None


def as_data(entry: Entry, verified: dt.datetime | None) -> dict[str, Any]:
    live = [{"claim": copy.claim, "volume": copy.volume, "accepted": copy.is_accepted} for copy in _live(entry)]
    is_consistent = all(copy.is_consistent for copy in entry.copies)
    return {
        **msgspec.to_builtins(entry.summary),
        "consistent": is_consistent,
        "liveCopies": live,
        "verified": _verified(entry, verified),
    }


def as_row(entry: Entry, verified: dt.datetime | None) -> tuple[str, ...]:
    backup, live = entry.summary, _live(entry)
    names = [f"{copy.claim or copy.volume}{'(accepted)' if copy.is_accepted else ''}" for copy in live[:MAX_NAMES]]
    if len(live) > MAX_NAMES:
        names.append(f"+{len(live) - MAX_NAMES}")
    size = format_size(backup.size)
    live_copies = ",".join(names) or "<none>"
    last_verified = _verified(entry, verified) or "<none>"
    return backup.id, backup.cluster, backup.time, backup.status, str(backup.volumes), size, live_copies, last_verified
