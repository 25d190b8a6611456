"""Decides what the cluster added to a trial's faults. It is pure, and knows none of the cluster's rules.

These are harms:

- A request to a Service failed.
- A serving container was stopped before a replacement served, and too few others served.
- A starting container was stopped, although it would have served much sooner than the one that was kept.
- A Job was stopped, failed or ran twice.
- A `Recreate` Deployment or a StatefulSet ran twice at once.
- The API accepted no write for NOTICE_S.

These are all the excuses:

1. A request may fail while a fault keeps the client from one of the Service's pods. If another pod answers a direct
   request, this lasts only for NOTICE_S, unless the fault is a partial loss or a member has a fault too. A pod that
   began to serve less than PROBE_S ago does not count, because no probe may have seen that yet.
2. After a Service's pod lost power, requests may fail until the faults have ended, and then for BOOT_S and the time
   that the application needs to start.
3. A container that lost power was not stopped by the cluster. Its Job may run again, or fail if it allows no retry.
4. Writes may fail in a trial with faults on two members, or in which a member loses a part of its packets.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import combinations, pairwise
from math import inf
from typing import Final, NamedTuple

from tests.e2e.silences.applications import SERVERS
from tests.e2e.silences.plan import Fault, Kind
from tests.e2e.timelines import Harm

NOTICE_S: Final = 20.0  # the time that a cluster gets to notice a change and act on it, on a busy machine
BOOT_S: Final = 30.0  # the time that a node gets to start its agent and its containers, on a busy machine
HEAD_START_S: Final = 5.0  # of two containers that start closer together, either may be kept
PROBE_S: Final = 2.0  # the period of the applications' startup probes, and a second for the result to reach the client
ARP_S: Final = 2.0  # after a cut, the kernel needs a moment to find its neighbour again


@dataclass(slots=True)
class Run:
    """One start of a container, as the container reported it. The time of what has not happened is infinite."""

    app: str
    pod: str
    node: str
    address: str
    started: float
    serving: float = inf
    stopping: float = inf
    completed: float = inf
    ended: float = inf
    lost_power: bool = False

    @property
    def stopped(self) -> float:
        """When the cluster sent SIGTERM or SIGKILL."""
        if self.lost_power or self.completed < inf:
            return self.stopping
        return min(self.stopping, self.ended)

    def serves_at(self, time: float) -> bool:
        return self.serving <= time < min(self.stopping, self.ended)


class Injection(NamedTuple):
    fault: Fault
    began: float
    ended: float


class FailedRequest(NamedTuple):
    """A request to a Service. `reachable` has the pods that answered a direct request just afterwards."""

    app: str
    began: float
    ended: float
    error: str
    reachable: tuple[str, ...] = ()


class JobResult(NamedTuple):
    name: str
    backoff_limit: int
    is_complete: bool


@dataclass(slots=True)
class Record:
    """Everything that was observed in one trial. `writes` has the times at which the API acknowledged one."""

    began: float
    ended: float = inf
    injections: list[Injection] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    requests: list[float] = field(default_factory=list)
    failed_requests: list[FailedRequest] = field(default_factory=list)
    writes: list[float] = field(default_factory=list)
    jobs: list[JobResult] = field(default_factory=list)

    def runs_of(self, app: str) -> list[Run]:
        return sorted((run for run in self.runs if run.app == app), key=lambda run: run.started)

    @property
    def member_faults(self) -> list[Fault]:
        return [injection.fault for injection in self.injections if injection.fault.is_on_member]


def harms(record: Record) -> list[Harm]:
    added = list(_write_outages(record))
    for request in record.failed_requests:
        if not _was_blocked(record, request) and not _follows_power_loss(record, request):
            added.append(Harm(request.began, "failed request", request.app))
    for server in SERVERS.values():
        runs = record.runs_of(server.name)
        added += _early_stops(runs, len(server.nodes), record.began)
        added += _wasted_starts(runs, len(server.nodes))
        if not server.may_run_twice:
            added += _overlaps(runs)
    for job in record.jobs:
        added += _job_harms(record, job)
    return sorted(added)


def _was_blocked(record: Record, request: FailedRequest) -> bool:
    unprobed = {run.pod for run in record.runs_of(request.app) if abs(request.began - run.serving) < PROBE_S}
    alternatives = set(request.reachable) - unprobed
    for fault, began, ended in record.injections:
        if not fault.blocks_requests or request.ended < began or request.began > ended + ARP_S:
            continue
        can_be_avoided = alternatives and fault.kind is not Kind.LOSS and not record.member_faults
        if can_be_avoided and began + NOTICE_S < request.began and request.ended < ended:
            continue
        for run in record.runs_of(request.app):
            if run.node == fault.host and run.serving < request.ended and run.ended > began:
                return True
    return False


def _follows_power_loss(record: Record, request: FailedRequest) -> bool:
    runs = record.runs_of(request.app)
    if not any(run.lost_power and run.ended <= request.ended for run in runs):
        return False
    healed = max(injection.ended for injection in record.injections)
    deadline = healed + BOOT_S + SERVERS[request.app].start_s
    booted = min(injection.ended for injection in record.injections if injection.fault.kind is Kind.REBOOT)
    return booted <= request.began <= deadline  # the first excuse covers the time until the boot


def _early_stops(runs: list[Run], replicas: int, began: float) -> Iterator[Harm]:
    first_starts = {run.pod: run.started for run in reversed(runs)}
    used_replacements: set[str] = set()
    for run in sorted(runs, key=lambda run: run.stopped):
        if not run.serving < run.stopped < inf:
            continue
        newer = [other for other in runs if first_starts[other.pod] > max(began, first_starts[run.pod])]
        replacements = {other.pod for other in newer if other.serving <= run.stopped < other.stopped}
        if unused := replacements - used_replacements:
            used_replacements.add(min(unused, key=first_starts.__getitem__))
        elif sum(other.serves_at(run.stopped) for other in runs) < replicas:
            yield Harm(run.stopped, "stopped before its replacement was ready", run.pod)


def _wasted_starts(runs: list[Run], replicas: int) -> Iterator[Harm]:
    for run in runs:
        if run.stopped < run.serving:
            kept = [other for other in runs if min(other.stopping, other.ended) > run.stopped]
            if sum(other.started <= run.started + HEAD_START_S for other in kept) < replicas:
                yield Harm(run.stopped, "stopped for a pod that started later", run.pod)


def _overlaps(runs: list[Run]) -> Iterator[Harm]:
    for earlier, later in combinations(runs, 2):
        if later.started < earlier.ended:
            yield Harm(later.started, "ran twice", later.app)


def _job_harms(record: Record, job: JobResult) -> Iterator[Harm]:
    runs = record.runs_of(job.name)
    for run in runs:
        if run.stopped < inf:
            yield Harm(run.stopped, "Job stopped", job.name)
    for earlier, later in pairwise(runs):
        if not earlier.lost_power or later.started < earlier.ended:
            yield Harm(later.started, "ran twice", job.name)
    if not job.is_complete and sum(run.lost_power for run in runs) <= job.backoff_limit:
        yield Harm(record.ended, "Job failed", job.name)


def _write_outages(record: Record) -> Iterator[Harm]:
    faults = record.member_faults
    if len({fault.host for fault in faults}) > 1 or any(fault.kind is Kind.LOSS for fault in faults):
        return
    for earlier, later in pairwise([record.began, *record.writes, record.ended]):
        if later - earlier > NOTICE_S:
            yield Harm(earlier, "no writes", f"for {later - earlier:.0f} s")
