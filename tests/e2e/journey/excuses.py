"""Decides when a request may fail, and how long the owner must wait. It is pure, and its times are the manual's.

A disruption excuses only the applications that had a pod on its host:

- A host that is down excuses an application with a volume until it has booted or was recovered. It excuses any other
  until a replacement serves, and again while a pod that it has kept restarts.
- A drain excuses an application with one replica until that serves again. With a volume, this is after the drain.
- A full disk excuses an application from its eviction until it is replaced. One that must write or start there is
  excused until there is room again, and its container's back-off has ended.
- A stalled disk excuses an application until writes continue.
- The owner's own stop excuses an application until it has started.
- Requests wait while the site wakes up, and while the notes are redeployed. They may fail only if a disruption of a host
  delays that start, or if the machine is so slow that it outlasts the wait.

A silent host, stopped members, a release, a burst and a runaway writer excuse nothing. But the first two delay a
recovery that is due, and a node that hears no member keeps routing to the pods that it last heard of, as it would with
kube-proxy.

Every time limit gets some slack, which grows with the measured slowness of the machine.
Slack never excuses an untouched application, nor the shop once it serves again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from math import inf
from statistics import fmean
from typing import Final, NamedTuple

from tests.e2e.journey.record import (
    APPLICATIONS,
    HOLD_S,
    SHOP,
    Application,
    Disruption,
    Kind,
    Placement,
    Record,
    Request,
    parts_of,
)

FAILOVER_S: Final = 15  # reference/node-failure.md: NotReady after 10 seconds, and replaced 5 seconds later
METRIC_S: Final = 30 + 15  # until an autoscaler acts: half a minute, from the first scrape that has a request
BOOT_S: Final = (
    15 + 15
)  # reference/node-failure.md: pods with claims wait 15 seconds. The rest is for the agent's start
SLACK_S: Final = 20  # on a machine that has a core for every process
MAX_SLOWNESS: Final = 6
SLOWNESS_PERIOD_S: Final = 90  # the slowness at a time is the mean of the samples within this distance
EVICTION_S: Final = 10  # from the end of an evicted container until its pod is seen as failed
STEADY_REQUESTS: Final = 15  # after so many successes in a row, the shop has recovered
OBSERVATION_S: Final = 3  # a placement may have begun this long before it was seen


class Excuse(NamedTuple):
    began: float
    ended: float
    cause: Disruption


def slack(record: Record, time: float) -> float:
    samples = [slowness for sampled, slowness in record.slowness if abs(sampled - time) <= SLOWNESS_PERIOD_S]
    return SLACK_S * min(fmean(samples or [1]), MAX_SLOWNESS)


def deadline(record: Record, began: float, within_s: float, despite: Collection[Disruption] = ()) -> float:
    """When something must have happened. The time starts again after each disruption of a host, except these."""
    ended = began + within_s + slack(record, began)
    for disruption in record.of_hosts():
        if disruption not in despite and disruption.overlaps(began - BOOT_S, ended):
            ended = max(ended, disruption.ended + BOOT_S + within_s + slack(record, disruption.ended))
    return ended


def command_may_fail(record: Record, began: float, ended: float, despite: Collection[Disruption] = ()) -> bool:
    return any(each not in despite for each in record.of_hosts(began - BOOT_S - slack(record, began), ended))


def unexcused(record: Record) -> Iterator[Request]:
    """Yield the failed requests that nothing excuses."""
    for app in APPLICATIONS.values():
        periods = excuses(record, app)
        for request in record.requests:
            if request.app != app.name or not request.error:
                continue
            if any(excuse.began <= request.ended and request.began <= excuse.ended for excuse in periods):
                continue
            if not _lost_its_entry(record, request) and not _used_stale_routes(record, request, periods):
                yield request


def excuses(record: Record, app: Application) -> list[Excuse]:
    return [excuse for part in parts_of(app) for excuse in _excuses_of_part(record, part)]


def _excuses_of_part(record: Record, app: Application) -> list[Excuse]:
    periods = []
    for began, due, cause in _interruptions(record, app):
        ended = due + app.start_s + slack(record, due)
        held_s = _held_s(cause)
        for other in record.of_hosts():
            if other is not cause and other.overlaps(began, ended) and _delays(record, other, app, cause):
                ended = max(ended, other.ended + BOOT_S + app.start_s + FAILOVER_S + slack(record, other.ended))
                held_s = 0
        if app.namespace == SHOP.namespace:
            ended = min(ended, _recovery_of_shop(record, cause.ended))
        if began + held_s <= ended:
            periods.append(Excuse(began + held_s, ended, cause))
    return periods


def _recovery_of_shop(record: Record, since: float) -> float:
    """When the shop has served steadily again. The slack of a slow machine would otherwise excuse several releases."""
    successes = 0
    for request in record.requests:
        if request.app == SHOP.name and request.began > since:
            successes = 0 if request.error else successes + 1
            if successes == STEADY_REQUESTS:
                return request.ended
    return inf


def _held_s(cause: Disruption) -> float:
    """For how long after its beginning a disruption fails no request, because they wait."""
    if cause.kind is Kind.ASLEEP:  # the wait begins with the first visitor
        return cause.ended - cause.began + HOLD_S
    return HOLD_S if cause.kind is Kind.REDEPLOYED else 0


def _interruptions(record: Record, app: Application) -> Iterator[Excuse]:
    """Yield the periods that end when a container of the application is due to start."""
    homes = record.homes(app.name)
    for cause in record.disruptions:
        if cause.subject == app.name and cause.kind in (Kind.STOPPED, Kind.ASLEEP, Kind.REDEPLOYED):
            yield Excuse(cause.began, cause.ended, cause)
        for home in homes:
            if home.node == cause.subject and home.overlaps(cause.began, cause.ended + OBSERVATION_S):
                yield from _on_host(app, home, cause)


def _on_host(app: Application, home: Placement, cause: Disruption) -> Iterator[Excuse]:
    began = max(cause.began, home.began - OBSERVATION_S)
    if cause.kind is Kind.DOWN and app.has_volume:
        yield Excuse(began, min(cause.ended + BOOT_S, home.ended), cause)
    elif cause.kind is Kind.DOWN:
        yield Excuse(began, began + FAILOVER_S, cause)
        if home.ended > cause.ended:
            yield Excuse(cause.ended, cause.ended + BOOT_S, cause)
    elif cause.kind is Kind.STALLED:
        yield Excuse(began, cause.ended, cause)
    elif cause.kind is Kind.DRAINED and not app.is_redundant:
        yield Excuse(began, min(cause.ended, home.ended), cause)
    elif cause.kind is Kind.FULL and not app.has_volume and (app.is_redundant or home.began < cause.began):
        if home.ended < cause.ended + BOOT_S:
            yield Excuse(home.ended - EVICTION_S, home.ended, cause)
    elif cause.kind is Kind.FULL:
        back_off_s = cause.ended - cause.began  # it doubles, so the last one is at most as long as all before it
        yield Excuse(began, min(cause.ended + BOOT_S + back_off_s, home.ended), cause)


def _delays(record: Record, other: Disruption, app: Application, cause: Disruption) -> bool:
    if other.kind is Kind.NO_MEMBERS:
        return True
    if cause.kind is Kind.ASLEEP and other.kind in (Kind.DOWN, Kind.SILENT):  # the visitors' node must tell the leader
        visits = [each for each in record.requests if each.app == app.name and other.overlaps(each.began, each.ended)]
        if any(each.entry == other.subject for each in visits):
            return True
    if other.kind is not Kind.SILENT:
        return False
    homes = [
        home
        for home in record.homes(app.name)
        if home.node == other.subject and home.overlaps(other.began, other.ended)
    ]
    return any(app.has_volume or home.began > cause.began for home in homes)  # only a pod that must start there waits


def _lost_its_entry(record: Record, request: Request) -> bool:
    during = record.of_hosts(request.began, request.ended)
    return any(each.kind is Kind.DOWN and each.subject == request.entry for each in during)


def _used_stale_routes(record: Record, request: Request, periods: list[Excuse]) -> bool:
    """Whether the request's node heard no member, while a step has changed the application's pods."""
    for silence in record.of_hosts(request.began - slack(record, request.began), request.ended):
        if silence.kind is not Kind.NO_MEMBERS and (silence.kind, silence.subject) != (Kind.SILENT, request.entry):
            continue
        if any(excuse.began <= request.ended and silence.began <= excuse.ended for excuse in periods):
            return True
        nodes = set()
        for part in parts_of(APPLICATIONS[request.app]):
            nodes |= record.nodes_of(part.name, silence.began, request.ended)
        for change in record.disruptions:
            is_change = change.subject == request.app or (change.kind is Kind.DRAINED and change.subject in nodes)
            if is_change and change.overlaps(silence.began, request.ended):
                return True
    return False
