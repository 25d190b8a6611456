"""The visitors of the applications. They know what became of each request, and nothing about the cluster.

A visitor keeps to one node's address, and leaves it only when that node is down, as behind a load balancer.
"""

from __future__ import annotations

import json
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import count
from math import inf
from typing import Final

from steersman.types import Service
from steersman_lab.registry_images import in_thread
from tests.e2e.datahistories import database
from tests.e2e.journey.cluster import Cluster
from tests.e2e.journey.record import (
    FRONT,
    HOLD_S,
    LEDGER,
    NOTES,
    SHOP,
    SITE,
    Application,
    Job,
    Period,
    Reading,
    Record,
    Request,
)
from tests.e2e.monitored.applications import host_of
from tests.e2e.monitored.traffic import fetch

PAUSE_S: Final = 1.0
WRITE_PAUSE_S: Final = 2.0
ORDER_PAUSE_S: Final = 0.2
TIMEOUT_S: Final = 10
WRITE_TIMEOUT_S: Final = 30  # a write waits while a backup copies its volume


class Visitor:
    """Sends one request after the other to an application. Steps may change `entry`, `pause_s` and `is_away`."""

    def __init__(self, cluster: Cluster, record: Record, app: Application) -> None:
        self.app = app
        self.entry = cluster.nodes[0]
        self.pause_s = WRITE_PAUSE_S if app.has_volume else PAUSE_S
        self.is_away = False
        self.latest: Request | None = None
        self._cluster = cluster
        self._record = record
        self._port = _port(cluster, app)
        self._rows = count(1)

    def visit_until(self, stop: threading.Event) -> None:
        while not stop.wait(self.pause_s):
            if not self.is_away:
                self.latest = self.request()
                self._record.requests.append(self.latest)

    def request(self) -> Request:
        entry = self.entry
        row = next(self._rows) if self.app.has_volume else 0
        began = time.time()
        try:
            answer = self._ask(entry, row)
        except OSError as error:
            return Request(self.app.name, entry, began, time.time(), error=str(error), row=row)
        error = ""
        if row:
            acknowledged, _, answer = answer.partition(" ")
            if acknowledged != str(row):
                error, answer = f"wrong answer {acknowledged[:40]!r}", ""
        return Request(self.app.name, entry, began, time.time(), error, answer, row)

    def read_rows(self) -> Reading:
        """Read a database's rows, and record them. Raises OSError."""
        began = time.time()
        reading = Reading(self.app.name, began, frozenset(map(int, self._ask(self.entry, 0).split())))
        self._record.readings.append(reading)
        return reading

    def was_served(self, since: float, answer: str = "") -> bool:
        """Whether the latest request began after that time, and succeeded."""
        request = self.latest
        return bool(request and request.began > since and not request.error and answer in ("", request.answer))

    def _ask(self, entry: str, row: int) -> str:
        address = self._cluster.topology.host(entry).address
        if self.app is LEDGER:
            write = f"insert into rows values ({row}, 0, '') returning n"
            return _query(address, self._port, write if row else f"{database.ALL_ROWS[:-1]} where n > 0")
        path, timeout_s = (f"/cgi-bin/rows?{row or ''}", WRITE_TIMEOUT_S) if self.app is NOTES else ("/", TIMEOUT_S)
        hold_s = HOLD_S if self.app in (NOTES, SITE) else 0
        return fetch(address, self._port, path, host=host_of(self.app.name), timeout_s=timeout_s, hold_s=hold_s).strip()


class ShopVisitor(Visitor):
    """Orders often enough to notice a gap of a fraction of a second. Its pages also name the release."""

    def __init__(self, cluster: Cluster, record: Record, app: Application) -> None:
        super().__init__(cluster, record, app)
        self.pause_s = ORDER_PAUSE_S
        self._work_read_at = 0.0

    def read_work(self) -> None:
        """Record the jobs and migrations that the database knows. Raises OSError."""
        began = time.time()
        work = json.loads(self._fetch(self.entry, f"/work/{max(self._work_read_at - TIMEOUT_S, 0):.0f}"))
        self._work_read_at = began
        self._record.jobs.update(Job(*job) for job in work["jobs"])
        for image, started, ended in work["migrations"]:
            self._record.migrations[image] = Period(started, ended=ended or inf)

    def _ask(self, entry: str, row: int) -> str:
        return self._fetch(entry, f"/order/{row}" if row else "/rows")

    def _fetch(self, entry: str, path: str) -> str:
        address = self._cluster.topology.host(entry).address
        return fetch(address, self._port, path, host=host_of(SHOP.name), timeout_s=WRITE_TIMEOUT_S)


@contextmanager
def visiting(visitors: list[Visitor]) -> Iterator[None]:
    stop = threading.Event()
    threads = [in_thread(lambda visitor=visitor: visitor.visit_until(stop)) for visitor in visitors]
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.result()


def visitors_of(cluster: Cluster, record: Record, apps: Iterable[Application]) -> dict[str, Visitor]:
    return {app.name: (ShopVisitor if app is SHOP else Visitor)(cluster, record, app) for app in apps}


def _port(cluster: Cluster, app: Application) -> int:
    """The port at which every node serves an application."""
    if app in (NOTES, SHOP):
        return 443
    if app not in (LEDGER, FRONT):
        return 80
    (service,) = (each for each in cluster.client.list(Service, app.namespace) if each.spec.type == "NodePort")
    return service.spec.ports[0].node_port


def _query(address: str, port: int, statement: str) -> str:
    """Raises OSError."""
    server = f"host={address} port={port} user=postgres connect_timeout={TIMEOUT_S} sslmode=disable gssencmode=disable"
    command = [database.program("psql"), server, "-XqAtc", statement]
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=WRITE_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise TimeoutError("timed out") from None
    if done.returncode:
        raise ConnectionError(done.stderr.partition("\n")[0].rpartition("failed: ")[2])
    return done.stdout.strip()
