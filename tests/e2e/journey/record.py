"""Everything that a journey observes, and that its verdict reads. The time of what has not ended is infinite."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from math import inf
from typing import Final, NamedTuple

from tests.e2e.timelines import Entry, Harm

SCALE_DOWN_S: Final = 45  # the autoscalers' stabilization window
HOLD_S: Final = 30  # how long the proxies hold the requests of the site and the notes
BAD_VERSION: Final = "bad"
REPORTS: Final = "reports"  # the namespace of the CronJob
UPLOADS: Final = "uploads"  # the namespace of the writers that some steps install
MONITORING, STANDBY = "prometheus", "standby"  # among the placements


class Application(NamedTuple):
    """`start_s` is the time that its container needs to serve. One that is `redundant` survives a drain."""

    name: str
    namespace: str
    start_s: int = 3
    has_volume: bool = False
    is_redundant: bool = False
    scales_to_zero: bool = False


LEDGER: Final = Application("ledger", "ledger", start_s=10, has_volume=True)
NOTES: Final = Application("notes", "notebook", has_volume=True)
FRONT: Final = Application("front", "notebook", start_s=15)
SITE: Final = Application("site", "site", scales_to_zero=True)
WEB: Final = Application("web", "web", is_redundant=True)
SHOP: Final = Application("shop", "shop", start_s=15, has_volume=True)  # its placements are those of its database
SHOP_SERVERS: Final = Application("shop-servers", "shop", start_s=15)  # the shop's other pods
APPLICATIONS: Final = {application.name: application for application in (LEDGER, NOTES, FRONT, SITE, WEB, SHOP)}


def parts_of(app: Application) -> tuple[Application, ...]:
    return (SHOP, SHOP_SERVERS) if app is SHOP else (app,)


class Kind(StrEnum):
    """What has happened to the subject of a disruption."""

    DOWN = "down"  # a host is off, or has no network
    SILENT = "silent"  # a host cannot reach the other members, but serves
    FULL = "full disk"
    RUNAWAY = "runaway writer"  # it nearly fills a host's disk, which must fail no request
    STALLED = "stalled disk"
    DRAINED = "drained"
    NO_MEMBERS = "no members"  # has no subject
    STOPPED = "stopped"  # the owner has stopped an application
    ASLEEP = "asleep"  # an application has no visitors, and may scale to zero
    REDEPLOYED = "redeployed"  # an application's only pod is replaced, while its requests are held
    CHANGED = "changed"  # an application's pods are replaced or scaled, which must fail no request
    BAD_RELEASE = "bad release"  # of an application, which must fail no request
    FAILED_JOB = "failed Job"  # in a namespace


OF_HOSTS: Final = (Kind.DOWN, Kind.SILENT, Kind.FULL, Kind.STALLED, Kind.DRAINED, Kind.NO_MEMBERS)


@dataclass(slots=True, eq=False)
class Period:
    began: float
    ended: float = field(default=inf, kw_only=True)

    def overlaps(self, began: float, ended: float) -> bool:
        return self.began <= ended and began <= self.ended


@dataclass(slots=True, eq=False)
class Disruption(Period):
    """Something that a step did to a host, an application or a namespace. At `repaired`, its node was Ready again."""

    kind: Kind
    subject: str = ""
    repaired: float = inf

    def __str__(self) -> str:
        return f"{self.subject} {self.kind}".strip()


@dataclass(slots=True)
class Placement(Period):
    """The time in which an application's pod was on a node."""

    app: str
    node: str


@dataclass(slots=True)
class StepRun(Period):
    name: str


class Request(NamedTuple):
    """`entry` is the node whose address the visitor used. A request with a `row` has written it."""

    app: str
    entry: str
    began: float
    ended: float
    error: str = ""
    answer: str = ""
    row: int = 0


class Reading(NamedTuple):
    """All rows of a database."""

    app: str
    began: float
    rows: frozenset[int]


class Loss(NamedTuple):
    """A recovery or restore has stated in its result that it lacks the writes between `since` and `until`."""

    app: str
    since: float
    until: float


class Promise(NamedTuple):
    """Until the next promise, the shop's pages and jobs may name only these parts of releases, such as "image=7"."""

    since: float
    parts: frozenset[str]


class Job(NamedTuple):
    """The shop's worker has taken a job from the queue. `worker` names the parts of its release."""

    taken: float
    worker: str


class Notice(NamedTuple):
    """One alert of a message. `started` is when it began to fire, and `is_alone` whether the message had no other."""

    received: float
    is_firing: bool
    alert: str
    namespace: str
    object: str
    started: float
    is_alone: bool = True

    @property
    def key(self) -> tuple[str, str, str]:
        return self.alert, self.namespace, self.object

    def __str__(self) -> str:
        return " ".join(filter(None, self.key))


@dataclass(slots=True)
class Record:
    """`slowness` has timed samples, which are 1 on an idle machine. `harms` has the steps' own, and `log` is for people."""

    began: float
    ended: float = inf
    steps: list[StepRun] = field(default_factory=list)
    disruptions: list[Disruption] = field(default_factory=list)
    placements: list[Placement] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)
    readings: list[Reading] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)
    promises: list[Promise] = field(default_factory=list)
    jobs: set[Job] = field(default_factory=set)
    migrations: dict[int, Period] = field(default_factory=dict)  # of the shop, by the release's number
    notices: list[Notice] = field(default_factory=list)
    heartbeats: list[float] = field(default_factory=list)
    slowness: list[tuple[float, float]] = field(default_factory=list)
    harms: list[Harm] = field(default_factory=list)
    log: list[Entry] = field(default_factory=list)
    is_monitored: bool = True

    def of_hosts(self, began: float = -inf, ended: float = inf) -> list[Disruption]:
        """The disruptions of hosts in a period, oldest first."""
        return [each for each in self.disruptions if each.kind in OF_HOSTS and each.overlaps(began, ended)]

    def homes(self, app: str) -> list[Placement]:
        """An application's placements. Between two pods, one with a volume depends on the nodes of both."""
        placements = [each for each in self.placements if each.app == app]
        if app in (STANDBY, SHOP_SERVERS.name) or (app in APPLICATIONS and not APPLICATIONS[app].has_volume):
            return placements
        begins = [-inf, *(each.ended for each in placements)]
        ends = [*(each.began for each in placements[1:]), inf]
        return [
            replace(each, began=min(each.began, began), ended=max(each.ended, ended))
            for each, began, ended in zip(placements, begins, ends, strict=False)
        ]

    def nodes_of(self, app: str, began: float, ended: float) -> set[str]:
        return {each.node for each in self.homes(app) if each.overlaps(began, ended)}

    def of_monitoring(self, began: float, ended: float, server: str = MONITORING) -> list[Disruption]:
        """The disruptions that kept Prometheus or its standby from working in a period."""
        return [
            each
            for each in self.of_hosts(began, ended)
            if each.kind is Kind.NO_MEMBERS or each.subject in self.nodes_of(server, each.began, each.ended)
        ]
