"""Generates the faults of a trial from its seed."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from random import Random
from typing import Final

SHORTEST_S, LONGEST_S = 5, 60
BUSY_NODE: Final = "node-1"  # runs a pod of every application
SPARE_NODE: Final = "node-2"  # gets most replacements
CLIENT_NODE: Final = "node-3"  # never fails, so that a failed request is not the client's own fault
NODES: Final = (BUSY_NODE, SPARE_NODE, CLIENT_NODE)
# Members are named by their roles at the start of a trial.
LEADER: Final = "leader"
FOLLOWER: Final = "follower"
MEMBERS: Final = "members"
EVERYONE: Final = "everyone"


class Kind(StrEnum):
    CUT = "cut"
    CUT_INBOUND = "inbound cut"
    CUT_OUTBOUND = "outbound cut"
    LOSS = "loss"
    PAUSE = "pause"
    DISK_STALL = "disk stall"
    REBOOT = "reboot"


NETWORK_KINDS: Final = (Kind.CUT, Kind.CUT_INBOUND, Kind.CUT_OUTBOUND, Kind.LOSS)


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault of one host. A network fault drops `percent` of the packets between the host and its `peers`."""

    kind: Kind
    host: str
    seconds: int
    delay_s: int = 0
    peers: str = EVERYONE
    percent: int = 100

    @property
    def is_on_member(self) -> bool:
        return self.host not in NODES

    @property
    def blocks_requests(self) -> bool:
        """Whether the fault itself keeps the client from the host's pods."""
        return self.kind is not Kind.DISK_STALL and self.peers == EVERYONE

    def __str__(self) -> str:
        packets = f" ({self.percent}% of its packets with {self.peers})" if self.kind in NETWORK_KINDS else ""
        return f"{self.kind} of {self.host}{packets} for {self.seconds} s"


def generate(seed: int) -> list[Fault]:
    """Return one fault, or two that overlap."""
    draw = Random(f"silences {seed}")
    first = _draw_fault(draw, {BUSY_NODE: 7, LEADER: 2, FOLLOWER: 1}, delay_s=0)
    if draw.random() < 0.4:
        return [first]
    while True:
        delay_s = draw.randrange(min(first.seconds, 25))
        second = _draw_fault(draw, {BUSY_NODE: 3, SPARE_NODE: 3, LEADER: 3, FOLLOWER: 1}, delay_s)
        # A host that is off cannot pause, and processes that wait for a frozen file system cannot be killed.
        if second.host != first.host or first.kind in NETWORK_KINDS or second.kind in NETWORK_KINDS:
            return [first, second]


def _draw_fault(draw: Random, host_weights: dict[str, int], delay_s: int) -> Fault:
    (host,) = draw.choices(list(host_weights), list(host_weights.values()))
    kind = draw.choice([*Kind, Kind.DISK_STALL])
    seconds = round(SHORTEST_S * (LONGEST_S / SHORTEST_S) ** draw.triangular(0, 1))  # most often 10 to 30
    if draw.random() < 0.1:
        seconds = draw.choice([SHORTEST_S, LONGEST_S])
    if kind not in NETWORK_KINDS:
        return Fault(kind, host, seconds, delay_s)
    peers = draw.choice([EVERYONE, MEMBERS] if host == LEADER else [EVERYONE, EVERYONE, MEMBERS, MEMBERS, LEADER])
    percent = draw.choice([5, 20, 50]) if kind is Kind.LOSS else 100
    return Fault(kind, host, seconds, delay_s, peers, percent)
