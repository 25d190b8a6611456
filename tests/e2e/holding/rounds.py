"""One round: an action on the applications under load, and perhaps a fault of the cluster while it lasts."""

from __future__ import annotations

import http.client
import json
import os
import random
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from bench.harness import rss_mb
from steersman.types import Pod
from steersman_lab.topology import Host
from tests.e2e.holding import clients, memory, server
from tests.e2e.holding.applications import NAMESPACE, RECORDS, SCALE_DOWN_S
from tests.e2e.holding.clients import Clients
from tests.e2e.holding.record import APPLICATIONS, PROBED, UNPROBED, Action, Event, Kind, Receipt, Record
from tests.e2e.holding.verdict import REFUSED
from tests.e2e.monitored.applications import host_of
from tests.e2e.raised import Lab, eventually
from tests.e2e.timelines import Harm

ACTIONS: Final = (Action.REDEPLOY, Action.CRASH, Action.DRAIN, Action.SLEEP, Action.FLOOD)
FAULTS: Final = (None, Action.RESTART_AGENT, Action.CHANGE_LEADER)
PERIOD_S: Final = 2  # of the nodes' measurements, and of the autoscaler
POLL_S: Final = 0.5
STEADY_S: Final = 3  # of load before and after the action
FLOOD: Final = {Kind.UPLOAD: 400, Kind.GET: 1100}  # without caps, the uploads would take 560 MB
FLOOD_MB: Final = 300  # the memory that a flood may add to its node


class Plan(NamedTuple):
    action: Action
    app: str
    fault: Action | None

    def __str__(self) -> str:
        return f"{self.action} of {self.app}" + (f", with {self.fault}" if self.fault else "")


def generate(seed: int) -> Plan:
    """Any 30 consecutive seeds have every combination, and any 5 have every action."""
    action = ACTIONS[seed % len(ACTIONS)]
    if action is Action.FLOOD:
        return Plan(action, PROBED, None)
    return Plan(action, APPLICATIONS[seed % len(APPLICATIONS)], FAULTS[seed % len(FAULTS)])


class Round:
    def __init__(self, lab: Lab, seed: int) -> None:
        self._lab = lab
        self._seed = seed
        self._plan = generate(seed)
        self._random = random.Random(seed)
        self._entries = list(lab.topology.workers)
        self._clients = Clients(self._entries, seed)
        self._faults = ThreadPoolExecutor(1)
        self.record = Record(self._clients.requests)

    def run(self) -> None:
        """Raises AssertionError if the cluster does not recover."""
        actions = {
            Action.REDEPLOY: self._redeploy,
            Action.CRASH: self._crash,
            Action.DRAIN: self._drain,
            Action.SLEEP: self._sleep,
            Action.FLOOD: self._flood,
        }
        try:
            self._wait_until_served()
            self.record.requests.clear()
            with self._clients.running():
                time.sleep(STEADY_S)
                actions[self._plan.action](self._plan.app)
                time.sleep(STEADY_S)
        finally:
            for directory in self._record_directories():
                with suppress(FileNotFoundError), (directory / "received.jsonl").open() as lines:
                    self.record.receipts += [Receipt(**json.loads(line)) for line in lines]

    # --- actions ---

    def _redeploy(self, app: str) -> None:
        with self._fault(), self._event(Action.REDEPLOY, app):
            self._wait_for_successor(app, self._restart(app))

    def _crash(self, app: str) -> None:
        if self._pod(app).status.container_statuses[0].restart_count:  # the back-off would grow beyond the limit
            with self._event(Action.REDEPLOY, app):
                self._wait_for_successor(app, self._restart(app))
        pid = self._process(self._pod(app).spec.node_name, f"python3 /server.py {app} ")
        with self._fault():
            with self._event(Action.CRASH, app):
                os.kill(pid, signal.SIGKILL)
                eventually(lambda: not Path(f"/proc/{pid}/fd/0").exists(), "the process has ended")
            with self._event(Action.REDEPLOY, app):
                self._wait_until_served()

    def _drain(self, app: str) -> None:
        node = self._pod(app).spec.node_name
        with self._fault(), self._event(Action.DRAIN, PROBED), self._event(Action.DRAIN, UNPROBED):
            eventually(lambda: self._lab.steer("drain", node, "--ignore-daemonsets"), f"{node} is drained", every=1)
            eventually(lambda: self._lab.steer("uncordon", node), f"{node} is uncordoned", every=1)
            self._wait_until_served()

    def _sleep(self, app: str) -> None:
        """The application has an idle connection. The other one has an open stream, and must stay awake until that ends."""
        (other,) = set(APPLICATIONS) - {app}
        kind = self._random.choice((Kind.WEBSOCKET, Kind.WEBSOCKET, Kind.STREAM))
        address = self._random.choice(self._entries).address
        with closing(http.client.HTTPConnection(address, timeout=clients.TIMEOUT_S)) as idle:
            idle.request("GET", "/", headers={"Host": host_of(app), server.ID_HEADER: f"{self._seed}-idle"})
            idle.getresponse().read()
            with clients.opened(kind, address, other, f"{self._seed}-open") as exchange:
                exchange(b"first")
                self._clients.unvisited.update(APPLICATIONS)
                self._wait_until_asleep(app)
                time.sleep(SCALE_DOWN_S + 3 * PERIOD_S)  # had the stream not counted, the other would sleep by now
                if not self._replicas(other):
                    self._harm(f"slept with an open {kind}", other)
                elif server.summary(b"last").encode() not in exchange(b"last"):
                    self._harm(f"lost its open {kind}", other)
        self._wait_until_asleep(other)
        with self._fault(), self._event(Action.SLEEP, PROBED), self._event(Action.SLEEP, UNPROBED):
            first = self._random.choice((Kind.GET, Kind.POST, Kind.WEBSOCKET, Kind.UNARY))
            request = self._clients.send(app, first, self._random.choice(self._entries))
            self.record.notes.append(f"a single {first} woke {app} in {request.ended - request.began:.1f} s")
            self._clients.unvisited.clear()
            self._wait_until_served()

    def _flood(self, app: str) -> None:
        """Flood a route whose pod does not start. The other route must be served, and held through a redeploy."""
        (other,) = set(APPLICATIONS) - {app}
        entry = self._random.choice(self._entries)
        envoy = self._process(entry.name, "envoy ")
        agent = self._lab.pid(entry.name, "node")
        self._clients.unvisited.add(app)
        before_mb = rss_mb(envoy) + rss_mb(agent)
        before_ms = self._median_ms(other, entry)
        with ThreadPoolExecutor(sum(FLOOD.values())) as pool, memory.limited(self._lab.topology, entry, 2 * FLOOD_MB):
            with self._paused(app):
                old = self._restart(app)
                eventually(lambda: old not in [pod.uid for pod in self._pods(app)], "the pod has ended", every=POLL_S)
                kinds = [kind for kind, count in FLOOD.items() for _ in range(count)]
                flood = [pool.submit(self._clients.send, app, kind, entry, is_flood=True) for kind in kinds]
                during_ms = self._median_ms(other, entry)
                with self._event(Action.REDEPLOY, other):
                    self._wait_for_successor(other, self._restart(other), (other,))
                added_mb = rss_mb(envoy) + rss_mb(agent) - before_mb
                released = time.time()
            requests = [future.result() for future in flood]
        self._clients.unvisited.clear()
        refused = [request for request in requests if request.error == REFUSED]
        answered = [request for request in requests if not request.error]
        self.record.notes.append(
            f"the flood added {added_mb:.0f} MB; {len(answered)} were answered, and {len(refused)} refused; "
            f"the median of {other} went from {before_ms:.0f} to {during_ms:.0f} ms"
        )
        if added_mb > FLOOD_MB:
            self._harm("a flood took too much memory", entry.name)
        if not refused or not answered or any(request.ended > released for request in refused):
            self._harm("a flood was not held up to a cap, and refused at once beyond it", app)
        self._wait_until_served()

    # --- faults of the cluster ---

    @contextmanager
    def _fault(self) -> Iterator[None]:
        """Inject the plan's fault soon after the block begins."""
        injected = self._faults.submit(self._inject, self._random.uniform(0, 6), self._random.choice(self._lab.nodes))
        try:
            yield
        finally:
            injected.result()

    def _inject(self, delay_s: float, node: str) -> None:
        if not self._plan.fault:
            return
        time.sleep(delay_s)
        is_agent = self._plan.fault is Action.RESTART_AGENT
        host = node if is_agent else self._lab.leader()
        with self._event(self._plan.fault, host):
            self._lab.kill_process(host, "node" if is_agent else "control")
            eventually(self._lab.healthy, "all hosts are healthy", every=POLL_S)

    # --- observing ---

    @contextmanager
    def _event(self, action: Action, subject: str) -> Iterator[None]:
        began = time.time()
        try:
            yield
        finally:
            self.record.events.append(Event(action, subject, began, time.time()))

    def _harm(self, kind: str, subject: str) -> None:
        self.record.harms.append(Harm(time.time(), kind, subject))

    def _pods(self, app: str) -> list[Pod]:
        return self._lab.pods(NAMESPACE, f"app={app}")

    def _pod(self, app: str) -> Pod:
        return self._lab.wait_count(NAMESPACE, f"app={app}", 1)[0]

    def _replicas(self, app: str) -> int:
        return self._lab.client.get("deployments", app, NAMESPACE)["spec"]["replicas"]

    def _process(self, node: str, command: str) -> int:
        (pid,) = (pid for pid, line in self._lab.processes(node).items() if f"/{command}" in f"/{line}")
        return pid

    def _median_ms(self, app: str, entry: Host) -> float:
        requests = [self._clients.send(app, Kind.GET, entry) for _ in range(50)]
        return 1000 * median(request.ended - request.began for request in requests)

    def _record_directories(self) -> list[Path]:
        return [self._lab.topology.host_directory(node) / "log" / RECORDS for node in self._entries]

    @contextmanager
    def _paused(self, app: str) -> Iterator[None]:
        files = [directory / f"paused-{app}" for directory in self._record_directories()]
        try:
            for file in files:
                file.parent.mkdir(exist_ok=True)
                file.touch()
            yield
        finally:
            for file in files:
                file.unlink(missing_ok=True)

    def _restart(self, app: str) -> str:
        """Start a redeploy, and return the UID of the old pod."""
        old = self._pod(app).uid
        eventually(lambda: self._lab.steer("set", "env", f"deployment/{app}", f"REPLACES={old}"), "a change", every=1)
        return old

    def _wait_for_successor(self, app: str, old: str, apps: tuple[str, ...] = APPLICATIONS) -> None:
        eventually(lambda: old not in [pod.uid for pod in self._pods(app)], f"{app}'s pod has ended", every=POLL_S)
        self._wait_until_served(apps)

    def _wait_until_asleep(self, app: str) -> None:
        eventually(lambda: not self._replicas(app) and not self._pods(app), f"{app} sleeps", every=POLL_S)

    def _wait_until_served(self, apps: tuple[str, ...] = APPLICATIONS) -> None:
        def are_served() -> bool:
            requests = [self._clients.send(app, Kind.GET, entry) for app in apps for entry in self._entries]
            return not any(request.error for request in requests)

        eventually(are_served, "every node serves the applications", every=POLL_S)
