"""The record of a time in which a node counted as lost, for `steer why` and `steer doctor`.

The leader writes it when the node returns (`control/steersman_control/sessions/returns.py`). The Node keeps its latest
silences in an annotation. Each of its pods gets an Event with the same annotation, because most users may not read
Nodes.

The causes, and their evidence:

- `reboot`: the node has a new boot ID.
- `agent-down`: the agent was not running, or was still starting.
- `pause`: the agent got no time to run, or the machine's clock stopped.
- `disk`: the agent was held up by a wait for its disk.
- `network`: the agent ran, but did not reach the control plane. The fault can be at either end.
- `control-plane`: all nodes, and at least two, fell silent together.
- `unknown`: nothing accounts for half of the silence.

Nothing is recorded for the time in which the control plane has no leader. Answers about pods and workloads need the
events and the history, which last an hour by default.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping, Sequence
from typing import Annotated, Final

import msgspec

from steersman_common.text.durations import human_duration

ANNOTATION: Final = "steersman.io/silences"
NODE_RETURNED: Final = "NodeReturned"  # the reason of the Events
MAX_KEPT: Final = 10  # for each node; one takes about 100 bytes
MAX_SECONDS: Final = 10**9

REBOOT: Final = "reboot"
AGENT_DOWN: Final = "agent-down"
PAUSE: Final = "pause"
DISK: Final = "disk"
NETWORK: Final = "network"
CONTROL_PLANE: Final = "control-plane"
UNKNOWN: Final = "unknown"

# Each description says only what was measured. The advice names the usual reasons.
DESCRIPTIONS: Final = {
    REBOOT: "it rebooted",
    AGENT_DOWN: "its agent was not running, or was still starting",
    PAUSE: "it was paused, or its agent got no time to run",
    DISK: "its agent waited for its disk",
    NETWORK: "its agent ran, but could not reach the control plane over the network",
    CONTROL_PLANE: "the control plane heard from no node at all",
    UNKNOWN: "its agent reported no reason",
}
ADVICE: Final = {
    REBOOT: "read the end of `journalctl -b -1` on the node, and check its power supply",
    AGENT_DOWN: "read `journalctl -u steersman-node` on the node",
    PAUSE: "check the node for VM snapshots or migrations, suspends, swapping and lack of CPU",
    DISK: "check the node's disk, and read `dmesg` there",
    NETWORK: "check the network between the node and the control plane",
    CONTROL_PLANE: "check the control plane's hosts and their network",
    UNKNOWN: "read `journalctl -u steersman-node` on the node",
}

Seconds = Annotated[int, msgspec.Meta(ge=0, le=MAX_SECONDS)]


class Silence(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A silence that has ended.

    Attributes:
        cause: what accounts for most of it. A later release may add values.
        paused_seconds: the longest time for which the agent did not run.
        disk_seconds: the agent's longest wait for its disk.
        cordoned: the node was cordoned, so the silence was probably planned.
    """

    ended: Annotated[dt.datetime, msgspec.Meta(tz=True)]
    seconds: Seconds
    cause: str
    paused_seconds: Seconds = 0
    disk_seconds: Seconds = 0
    cordoned: bool = False

    @property
    def duration(self) -> str:
        return human_duration(self.seconds)

    @property
    def description(self) -> str:
        """The cause as a clause about the node, with any other stall that the agent measured."""
        text = DESCRIPTIONS.get(self.cause, self.cause)
        if self.cause == DISK and self.paused_seconds >= self.disk_seconds - 1:  # a pause lengthens both alike
            return f"{text}, or was paused during that wait"
        if self.cause in (PAUSE, DISK):
            return text
        if self.disk_seconds > self.paused_seconds:
            return f"{text} (it also waited {human_duration(self.disk_seconds)} for its disk)"
        if self.paused_seconds:
            return f"{text} (it also stalled for {human_duration(self.paused_seconds)})"
        return text

    @property
    def advice(self) -> str:
        return ADVICE.get(self.cause, ADVICE[UNKNOWN])


def recorded(annotations: Mapping[str, str]) -> list[Silence]:
    """Return the silences of a Node or an Event, oldest first. An invalid annotation counts as empty."""
    try:
        return msgspec.json.decode(annotations.get(ANNOTATION, "[]"), type=list[Silence])[-MAX_KEPT:]
    except (msgspec.MsgspecError, RecursionError):
        return []


def annotation(silences: Sequence[Silence]) -> dict[str, str]:
    """Return the annotation that records the last of these silences."""
    return {ANNOTATION: msgspec.json.encode(silences[-MAX_KEPT:]).decode()}
