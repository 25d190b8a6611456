"""Records where the pods are, what the receiver gets, and how slow the machine is. It also keeps the dashboard open."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import partial
from typing import Final

from steersman import ApiError
from steersman.document import Document
from steersman.types import Pod
from steersman_lab.registry_images import in_thread
from tests.e2e.journey.cluster import Cluster
from tests.e2e.journey.excuses import OBSERVATION_S
from tests.e2e.journey.messages import MONITORING_NAMESPACE
from tests.e2e.journey.record import APPLICATIONS, MONITORING, SHOP, SHOP_SERVERS, STANDBY, Notice, Placement, Record
from tests.e2e.monitored.receiver import Message, Receiver

DASHBOARD_S: Final = 30  # how often the dashboard's overview asks for the problems
EVENTS_S: Final = 60
SLOWNESS_S: Final = 5
PROBE_CPU_S: Final = 0.03


class Observer:
    """`events` has every version of the cluster's events that was seen, for the timeline."""

    def __init__(self, cluster: Cluster, receiver: Receiver, record: Record) -> None:
        self.is_dashboard_open = True
        self.events: dict[tuple[str, str], Document] = {}
        self._cluster = cluster
        self._receiver = receiver
        self._record = record
        self._placements: dict[str, Placement] = {}  # by the pod's UID
        self._states: dict[str, str] = {}
        self._message_count = 0

    @contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()

        def repeat(look: Callable[[], None], pause_s: float) -> None:
            while True:
                with suppress(ApiError):
                    look()
                if stop.wait(pause_s):
                    return

        tasks = (
            (self._read_pods, OBSERVATION_S - 1),
            (self._read_receiver, OBSERVATION_S),
            (self._read_events, EVENTS_S),
            (self._measure_slowness, SLOWNESS_S),
            (self._refresh_dashboard, DASHBOARD_S),
        )
        self._read_pods()
        threads = [in_thread(partial(repeat, *task)) for task in tasks]
        try:
            yield
        finally:
            stop.set()
            for thread in threads:
                thread.result()
            self._read_receiver()
            with suppress(ApiError):
                self._read_events()

    def _read_pods(self) -> None:
        pods = self._cluster.client.list(Pod, "", timeout=2 * OBSERVATION_S).items
        now = time.time()
        placed = {}
        states = {}
        for pod in pods:
            states[f"{pod.namespace}/{pod.name}"] = _state(pod)
            app = _application(pod)
            if app and pod.spec.node_name and not pod.deleting and pod.status.phase not in ("Failed", "Succeeded"):
                placed[pod.uid] = Placement(now, app, pod.spec.node_name)
        for uid in self._placements.keys() - placed.keys():
            self._placements.pop(uid).ended = now
        for uid in placed.keys() - self._placements.keys():
            self._placements[uid] = placed[uid]
            self._record.placements.append(placed[uid])
        for name in states.keys() | self._states.keys():
            if states.get(name) != self._states.get(name):
                self._record.log.append((now, f"pod {name}: {states.get(name, 'gone')}"))
        self._states = states

    def _read_receiver(self) -> None:
        self._record.heartbeats = [message.received for message in self._receiver.heartbeats]
        for message in self._receiver.messages[self._message_count :]:
            self._message_count += 1
            self._record.notices += _notices(message)
            self._record.log.append((message.received, f"MESSAGE {message.status} {message.names}: {message.summary}"))

    def _read_events(self) -> None:
        for event in self._cluster.client.list("events", "").items:
            self.events[event["metadata"]["uid"], event.get("lastTimestamp", "")] = event

    def _measure_slowness(self) -> None:
        """Time a little work. The load average would also count processes of low priority, which delay nothing."""
        began = time.monotonic()
        cpu_began = time.thread_time()
        while time.thread_time() - cpu_began < PROBE_CPU_S:
            pass
        self._record.slowness.append((time.time(), (time.monotonic() - began) / PROBE_CPU_S))

    def _refresh_dashboard(self) -> None:
        if self.is_dashboard_open:
            self._cluster.client.problems()


def _application(pod: Pod) -> str:
    name = pod.name.partition("-")[0]
    if pod.namespace == MONITORING_NAMESPACE and name in (MONITORING, STANDBY):
        return name
    if pod.namespace == SHOP.namespace:
        return {"db": SHOP.name, "migrate": ""}.get(name, SHOP_SERVERS.name)
    return name if name in APPLICATIONS and APPLICATIONS[name].namespace == pod.namespace else ""


def _state(pod: Pod) -> str:
    state = "terminating" if pod.deleting else "ready" if pod.ready else pod.status.reason or pod.status.phase
    restarts = sum(status.restart_count for status in pod.status.container_statuses)
    return f"{state} on {pod.spec.node_name or 'no node'}, {restarts} restarts"


def _notices(message: Message) -> list[Notice]:
    alerts = message.body["alerts"]
    return [
        Notice(
            message.received,
            alert["status"] == "firing",
            alert["labels"]["alertname"],
            alert["labels"].get("namespace", ""),
            alert["labels"].get("object", ""),
            datetime.fromisoformat(alert["startsAt"]).timestamp(),
            is_alone=len(alerts) == 1,
        )
        for alert in alerts
    ]
