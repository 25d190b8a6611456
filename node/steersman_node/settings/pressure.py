"""Eviction thresholds and reservations, in the syntax of the kubelet's flags. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Final

from steersman import quantity
from steersman_common.text.durations import parse_duration

MEMORY, STORAGE, INODES, PIDS = "memory", "ephemeral-storage", "inodes", "pids"
# The resource that each signal measures. Memory comes first, because it is reclaimed first.
SIGNALS: Final = {
    "memory.available": MEMORY,
    "nodefs.available": STORAGE,
    "nodefs.inodesFree": INODES,
    "imagefs.available": STORAGE,
    "imagefs.inodesFree": INODES,
    "pid.available": PIDS,
}
CONDITIONS: Final = {MEMORY: "MemoryPressure", STORAGE: "DiskPressure", INODES: "DiskPressure", PIDS: "PIDPressure"}
DISK_RESERVE: Final = 0.10  # the default threshold of nodefs.available
RESERVABLE: Final = ("cpu", MEMORY, STORAGE)


@dataclass(frozen=True, slots=True)
class Threshold:
    """A quantity ("100Mi") or a percentage of the capacity ("10%"). Raises ValueError for anything else."""

    text: str = "0"

    def __post_init__(self) -> None:
        if not self.text.endswith("%"):
            if quantity.parse(self.text) < 0:
                raise ValueError(f"{self.text} is negative")
        elif not re.fullmatch(r"\d+(\.\d+)?%", self.text) or Decimal(self.text[:-1]) > 100:
            raise ValueError(f"{self.text} is not a percentage from 0% to 100%")

    def of(self, capacity: int) -> int:
        """Return the absolute amount. As for the kubelet, 100% disables a threshold."""
        if not self.text.endswith("%"):
            return quantity.units(self.text)
        return int(capacity * (Decimal(self.text[:-1]) % 100) / 100)


@dataclass(frozen=True, slots=True)
class ShutdownPeriods:
    """The grace period of a node shutdown, and the part reserved for critical pods. A total of 0 disables the feature."""

    total_s: float = 0.0
    critical_s: float = 0.0

    def shortened(self, total_s: float) -> ShutdownPeriods:
        """Return the same proportions within at most `total_s`."""
        factor = min(1.0, total_s / self.total_s)
        return ShutdownPeriods(self.total_s * factor, self.critical_s * factor)


@dataclass(frozen=True, slots=True)
class PressureSettings:
    """Thresholds by signal and reservations by resource. The defaults evict and reserve nothing."""

    hard: Mapping[str, Threshold] = field(default_factory=dict)
    soft: Mapping[str, Threshold] = field(default_factory=dict)
    soft_grace_s: Mapping[str, float] = field(default_factory=dict)
    minimum_reclaim: Mapping[str, Threshold] = field(default_factory=dict)
    max_pod_grace_s: int = 0
    transition_s: float = 0.0
    reserved: Mapping[str, int] = field(default_factory=dict)  # millicores and bytes
    pod_max_pids: int = -1
    containerd_root: Path | None = None
    shutdown: ShutdownPeriods = ShutdownPeriods()

    def withheld(self, resource: str, capacity: int) -> int:
        """Return the part of a capacity that is not allocatable: the reservation and the hard eviction threshold."""
        signal = {MEMORY: "memory.available", STORAGE: "nodefs.available"}.get(resource, "")
        return min(capacity, self.reserved.get(resource, 0) + self.hard.get(signal, Threshold()).of(capacity))


def pairs(text: str, separator: str, names: Collection[str]) -> dict[str, str]:
    """Split "a<1,b<2". Raises ValueError."""
    values = {}
    for entry in filter(None, map(str.strip, text.split(","))):
        name, has_separator, value = map(str.strip, entry.partition(separator))
        if not has_separator or name not in names:
            raise ValueError(f"{entry!r} is not NAME{separator}VALUE, where NAME is one of {', '.join(names)}")
        values[name] = value
    return values


def thresholds(text: str, separator: str = "<") -> dict[str, Threshold]:
    """Parse "memory.available<100Mi,nodefs.available<10%". Raises ValueError."""
    return {signal: Threshold(value) for signal, value in pairs(text, separator, SIGNALS).items()}


def reservations(text: str) -> dict[str, int]:
    """Parse "cpu=100m,memory=1Gi". Raises ValueError."""
    amounts = {name: quantity.amount(name, value) for name, value in pairs(text, "=", RESERVABLE).items()}
    if any(amount < 0 for amount in amounts.values()):
        raise ValueError(f"{text!r} has a negative amount")
    return amounts


def grace_periods(text: str) -> dict[str, float]:
    """Parse "memory.available=1m30s". Raises ValueError."""
    return {signal: parse_duration(value) for signal, value in pairs(text, "=", SIGNALS).items()}


def shutdown_period(text: str) -> float:
    """Parse "30s", or "30". Raises ValueError."""
    seconds = parse_duration(text, default_unit="s")
    if seconds and seconds < 1:
        raise ValueError(f"{text} is neither 0 nor at least 1s")
    return seconds
