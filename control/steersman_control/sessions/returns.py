"""Explains the silence of a node that returns, from what its agent and the leader have measured.

Only a node that was marked as lost has a silence. An outage of the control plane marks no node, so it blames none.
A new boot ID proves a reboot. Otherwise the cause is whatever accounts for at least half of the silence.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable
from typing import Final

from steersman._reconciliation.events import Recorder, reference
from steersman._reconciliation.intents import NORMAL
from steersman.clock import Clock, parse_time
from steersman.types import Node
from steersman.v1 import node_pb2
from steersman_common.nodes import silences
from steersman_common.nodes.silences import Silence
from steersman_control.controllers.nodes.nodelifecycle import MARGIN_S
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.lease import NodeLease

ROUNDING_S: Final = 0.5  # timestamps are rounded down to seconds
MIN_STALL_S: Final = 3  # a busy host has shorter stalls, which explain nothing


def explain(
    node: Node,
    absence: node_pb2.Absence | None,
    now: dt.datetime,
    *,
    rebooted: bool,
    grace_s: float,
    deaf_s: Callable[[float], float],
) -> Silence:
    """Describe the silence of a lost node that returns now.

    - `absence`: the agent's report.
    - `grace_s`: how long a node is silent before it is marked as lost.
    - `deaf_s`: returns for how many of the last seconds the leader heard from no node.
    """
    ready = node.condition("Ready")
    marked = parse_time(ready.last_transition_time) if ready and ready.last_transition_time else now
    lost_s = max((now - marked).total_seconds() - ROUNDING_S, 0.0)
    seconds = lost_s + grace_s
    report = absence or node_pb2.Absence()
    # The agent's figure includes a change of leader. A much longer one includes an outage of the control plane.
    if seconds < report.seconds < seconds + grace_s:
        seconds = report.seconds
    half_s = seconds / 2
    was_down = report.restarted and report.seconds < half_s
    was_stalled = report.paused_seconds >= half_s
    # A suspended machine's clock stops, so its agent has noticed nothing.
    has_missed_time = absence is not None and report.seconds < min(grace_s, lost_s - MARGIN_S)
    if rebooted:
        cause = silences.REBOOT
    elif (was_down or was_stalled) and report.disk_seconds >= half_s:  # a wait in a thread alone delays no heartbeat
        cause = silences.DISK
    elif was_down:
        cause = silences.AGENT_DOWN
    elif was_stalled or has_missed_time:
        cause = silences.PAUSE
    elif deaf_s(seconds) >= half_s:
        cause = silences.CONTROL_PLANE
    elif report.seconds >= half_s:
        cause = silences.NETWORK
    else:
        cause = silences.UNKNOWN
    return Silence(
        ended=now.replace(microsecond=0),
        seconds=round(min(seconds, silences.MAX_SECONDS)),
        cause=cause,
        paused_seconds=_stall_s(report.paused_seconds),
        disk_seconds=_stall_s(report.disk_seconds),
        cordoned=node.spec.unschedulable,
    )


def _stall_s(reported: float) -> int:
    return round(reported) if MIN_STALL_S <= reported <= silences.MAX_SECONDS else 0


class Returns:
    """Explains silences with the leader's measurements, and records their Events."""

    def __init__(self, feeds: Feeds, heartbeats: Heartbeats, lease: NodeLease, events: Recorder, clock: Clock) -> None:
        self.clock = clock
        self._feeds = feeds
        self._heartbeats = heartbeats
        self._lease = lease
        self._events = events

    def explain(self, node: Node, hello: node_pb2.Hello, *, rebooted: bool) -> Silence:
        return explain(
            node,
            hello.absence if hello.HasField("absence") else None,
            self.clock.now(),
            rebooted=rebooted,
            grace_s=self._lease.assumed_s + MARGIN_S,
            deaf_s=self._heartbeats.deaf_s,
        )

    def announce(self, node: Node, silence: Silence) -> None:
        """Record an Event for the node and for each of its pods, including the evicted ones that it has yet to stop."""
        # The time keeps two equal silences from becoming one Event.
        message = (
            f"Node {node.name} was silent for {silence.duration} until {silence.ended:%H:%M:%S} UTC: "
            f"{silence.description}"
        )
        pods = [pod for pod in self._feeds.pods.by_index("node", node.name) if not pod.finished]
        annotations = silences.annotation([silence])
        for about in (node, *pods):
            self._events.record(reference(about), NORMAL, silences.NODE_RETURNED, message, annotations=annotations)
