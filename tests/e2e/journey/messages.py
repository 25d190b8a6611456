"""Judges the messages that the receiver got. It is pure, and its times are those of operating/alerts.md.

- A lasting problem sends a message in time, unless another disruption keeps Prometheus from working.
- It sends only one, unless Prometheus restarts, or the message also has another alert.
- Every alert has a problem that it can be about. A route's problem is a request that has failed just now.
- No alert is resolved while its problem lasts, unless another alert about that problem still fires.
- The heartbeat never pauses for as long as the manual's outside service waits.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from tests.e2e.journey.excuses import slack
from tests.e2e.journey.record import APPLICATIONS, MONITORING, STANDBY, UPLOADS, Disruption, Kind, Notice, Record
from tests.e2e.timelines import Harm

DELIVERY_S: Final = 15  # Alertmanager waits 10 seconds for further alerts
MESSAGE_WITHIN_S: Final = {
    Kind.DOWN: 90 + DELIVERY_S,
    Kind.SILENT: 90 + DELIVERY_S,
    Kind.NO_MEMBERS: 90 + DELIVERY_S,
    Kind.FULL: 120 + 35 + DELIVERY_S,  # its message waits 45 seconds
    Kind.STALLED: 60 + 180 + DELIVERY_S,  # operating/storage.md#replicated-volumes: the copy is behind
    Kind.FAILED_JOB: 45 + DELIVERY_S,  # "at once": a scrape, and two evaluations
    Kind.BAD_RELEASE: 420 + DELIVERY_S,
}
RECENT_S: Final = 90  # a rate over one minute, a scrape and an evaluation
SCRAPE_S: Final = 45  # two scrapes and an evaluation
HEARTBEAT_S: Final = 300
# These alerts are about the cluster's recent past, so any disruption of a host within this time explains them.
HISTORY_S: Final = {
    "SteersmanAgentReconnects": 900,
    "SteersmanFailoverCopyBehind": 300,
    "SteersmanLeaderChanges": 900,
    "SteersmanScheduledBackupFailing": 900,
}
TEST_ALERT: Final = "SteersmanTest"  # the owner has followed the advice to run `steer monitoring test`
OF_THE_CLUSTER: Final = ("cluster", "prometheus")  # objects
MONITORING_NAMESPACE: Final = "steersman-monitoring"


def harms(record: Record) -> Iterator[Harm]:
    for disruption in record.disruptions:
        if disruption.kind in MESSAGE_WITHIN_S:
            yield from _missing(record, disruption)
            yield from _repeated(record, disruption)
            yield from _resolved_early(record, disruption)
    for notice in record.notices:
        if notice.is_firing and not _has_problem(record, notice):
            yield Harm(notice.received, "message without a problem", str(notice))
        if not notice.is_firing and _route_still_fails(record, notice):
            yield Harm(notice.received, "resolved while it fails", str(notice))
    for earlier, later in pairwise([record.began, *record.heartbeats, record.ended]):
        if later - earlier > HEARTBEAT_S:
            yield Harm(earlier, "no heartbeat", f"for {later - earlier:.0f} s")


def firing(record: Record, time: float) -> list[Notice]:
    """The alerts whose last message until that time said that they fire."""
    latest = {notice.key: notice for notice in record.notices if notice.received <= time}
    return [notice for notice in latest.values() if notice.is_firing]


def unresolved(record: Record, time: float) -> list[Notice]:
    """The alerts that owe a closing message. One that ends while Prometheus is down gets none."""
    return [
        notice
        for notice in firing(record, time)
        if notice.alert not in (*HISTORY_S, TEST_ALERT)
        and not any(record.of_monitoring(notice.started, time, server) for server in (MONITORING, STANDBY))
    ]


def due(record: Record, disruption: Disruption) -> float:
    """When a disruption that still lasts must have sent its message."""
    return disruption.began + MESSAGE_WITHIN_S[disruption.kind] + slack(record, disruption.began)


def is_reported(record: Record, disruption: Disruption, time: float) -> bool:
    """Whether the owner has been told about a disruption by that time."""
    notices = firing(record, disruption.began)
    notices += [notice for notice in record.notices if notice.is_firing and disruption.began < notice.received <= time]
    # A Prometheus that hears no member cannot tell who is cut off.
    is_blind = disruption.kind is Kind.SILENT and disruption in record.of_monitoring(disruption.began, time)
    return any(_is_about(notice, disruption) or (is_blind and notice.object in OF_THE_CLUSTER) for notice in notices)


def _is_about(notice: Notice, disruption: Disruption) -> bool:
    if disruption.kind is Kind.NO_MEMBERS:
        return notice.object in OF_THE_CLUSTER
    if disruption.kind in (Kind.FAILED_JOB, Kind.BAD_RELEASE):
        return notice.namespace == disruption.subject
    return notice.object in (f"node/{disruption.subject}", f"member/{disruption.subject}")


def _missing(record: Record, disruption: Disruption) -> Iterator[Harm]:
    limit = due(record, disruption)
    if min(disruption.ended, record.ended) < limit or is_reported(record, disruption, limit):
        return
    since = disruption.began - RECENT_S
    obstacles = record.of_monitoring(since, limit)
    if any(each is not disruption for each in obstacles):
        return
    if obstacles and disruption.kind is Kind.FULL:
        return  # Prometheus is evicted, and the standby watches no disks
    if obstacles and disruption.kind is Kind.DOWN and record.of_monitoring(since, limit, STANDBY):
        return
    yield Harm(limit, "no message", str(disruption))


def _repeated(record: Record, disruption: Disruption) -> Iterator[Harm]:
    notices = [notice for notice in _during(record, disruption) if notice.is_firing and notice.is_alone]
    for earlier, later in pairwise(notices):
        if any(each is not disruption for each in record.of_monitoring(earlier.started - RECENT_S, later.received)):
            continue
        if any(earlier.started < each.began < later.received for each in record.placements if each.app == MONITORING):
            continue  # it was recovered on another node
        yield Harm(later.received, "second message", f"{later}, for {disruption}")


def _resolved_early(record: Record, disruption: Disruption) -> Iterator[Harm]:
    for notice in _during(record, disruption):
        if not notice.is_firing and not any(_is_about(other, disruption) for other in firing(record, notice.received)):
            yield Harm(notice.received, "resolved while it fails", str(notice))


def _during(record: Record, disruption: Disruption) -> list[Notice]:
    """The messages about a disruption while it lasted, without those about an earlier one."""
    return [
        notice
        for notice in record.notices
        if _is_about(notice, disruption) and disruption.began < notice.started and notice.received < disruption.ended
    ]


def _has_problem(record: Record, notice: Notice) -> bool:
    if notice.alert == TEST_ALERT:
        return True
    if notice.alert in HISTORY_S:
        return bool(record.of_hosts(notice.started - HISTORY_S[notice.alert], notice.started))
    if notice.object.startswith("ingress/"):
        return _has_failed(record, notice.namespace, notice.started - RECENT_S, notice.started)
    since = notice.started - RECENT_S - slack(record, notice.started)
    for disruption in record.disruptions:
        if notice.alert == "KubeNodeNotReady" and notice.started > disruption.repaired + SCRAPE_S:
            continue
        if disruption.kind in MESSAGE_WITHIN_S and disruption.overlaps(since, notice.started):
            is_a_stopped_member = disruption.kind is Kind.NO_MEMBERS and notice.object.startswith("member/")
            if is_a_stopped_member or _is_about(notice, disruption):
                return True
        if disruption.overlaps(since, notice.started) and _concerns_writers(notice, disruption):
            return True
    if notice.object in OF_THE_CLUSTER or notice.namespace == MONITORING_NAMESPACE:
        return any(record.of_monitoring(since, notice.started, server) for server in (MONITORING, STANDBY))
    if notice.object.startswith("job/") and _release_met_a_fault(record, notice.namespace, since, notice.started):
        return True
    if notice.object.startswith("hpa/"):
        return bool(record.of_monitoring(since, notice.started))
    return _has_failed(record, notice.namespace, since, notice.started)


def _concerns_writers(notice: Notice, disruption: Disruption) -> bool:
    """Whether an alert is about writers without room, or about the disk that one has nearly filled."""
    if notice.namespace == UPLOADS:
        return disruption.kind in (Kind.FULL, Kind.RUNAWAY)
    return disruption.kind is Kind.RUNAWAY and "Disk" in notice.alert and _is_about(notice, disruption)


def _release_met_a_fault(record: Record, namespace: str, since: float, until: float) -> bool:
    """Whether a host went down during a release. Its migration fails if it was on that host, and is not repeated."""
    for release in record.disruptions:
        if release.kind is not Kind.CHANGED or release.subject != namespace or not release.overlaps(since, until):
            continue
        if any(each.kind is Kind.DOWN for each in record.of_hosts(release.began, release.ended)):
            return True
    return False


def _outcomes(record: Record, namespace: str, until: float) -> list[tuple[float, bool]]:
    """When each request to a namespace ended, and whether it failed."""
    requests = [request for request in record.requests if APPLICATIONS[request.app].namespace == namespace]
    return sorted((request.ended, bool(request.error)) for request in requests if request.began <= until)


def _has_failed(record: Record, namespace: str, since: float, until: float) -> bool:
    """Whether a request failed in that period, or the last visitor before it left with an error."""
    outcomes = _outcomes(record, namespace, until)
    return any(has_failed and (ended >= since or ended == outcomes[-1][0]) for ended, has_failed in outcomes)


def _route_still_fails(record: Record, notice: Notice) -> bool:
    if not notice.object.startswith("ingress/"):
        return False
    outcomes = _outcomes(record, notice.namespace, notice.received)
    earlier = [has_failed for ended, has_failed in outcomes if notice.started <= ended]
    is_visited = bool(outcomes) and outcomes[-1][0] > notice.received - DELIVERY_S
    return is_visited and all(earlier)
