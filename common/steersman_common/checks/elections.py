"""Reports repeated elections, from the events that `steersman_control.member.elections` records."""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from typing import Any, Final

from steersman.clock import rfc3339
from steersman_common.checks.findings import Finding, warning

NAMESPACE: Final = "kube-system"
REASON: Final = "UnplannedElection"
REPEATED: Final = 3  # one failed host can cause two elections
WINDOW: Final = dt.timedelta(hours=1)  # events expire after this time


def judge(events: Sequence[dict[str, Any]], now: dt.datetime) -> list[Finding]:
    """Warn if several of these election events are recent."""
    since = rfc3339(now - WINDOW)
    recent = [event for event in events if (event.get("lastTimestamp") or "") >= since]
    if len(recent) < REPEATED:
        return []
    last = max(recent, key=lambda event: event["lastTimestamp"])
    message = f"{len(recent)} unplanned leader elections in the last hour. The last one: {last.get('message', '')}"
    fix = (
        "check the control hosts for packet loss between them, slow disks, CPU or memory shortage, pauses and "
        f"restarts; `steer get events -n {NAMESPACE} --field-selector reason={REASON}` lists the elections"
    )
    return [warning("elections", message, fix)]
