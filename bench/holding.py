"""The command `bench/run holding`: what held requests gain and cost, with Django, gunicorn and SQLite in one replica.

The application is a Compose project in a lab without monitoring. Two Ingresses lead to its Service, and only one of
them holds requests. The other one is the control, and gets the same requests at the same time, or in turns.
"""

from __future__ import annotations

import http.client
import itertools
import os
import select
import signal
import socket
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, redirect_stdout
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

import click

from bench.harness import CLOCK, Figure, at_most, cpu_s, noise_gauge, show
from steersman.document import Document
from steersman.types import Pod
from steersman_lab.balancer import enter_network
from steersman_lab.drill.applications import deployment, service
from tests.e2e.compose.shop import WEB, Shop, load_django
from tests.e2e.labs import raised
from tests.e2e.monitored.applications import document, host_of, ingress
from tests.e2e.raised import Lab, eventually

NAMESPACE: Final = "shop"
HELD, PLAIN, ABSENT = "held", "plain", "absent"  # Ingresses; the last one leads to a pod that is not ready
HOLD_S: Final = 30
TIMEOUT_S: Final = 60
PAUSE_S: Final = 0.1  # between two requests to each Ingress during the redeploys
STEADY_S: Final = 2  # between two redeploys
CONNECTIONS: Final = 4
ROUND_S: Final = 0.5
TURN_S: Final = 0.05  # rates are measured in short turns, because the machine's speed changes within a second
OK: Final = "status 200"
MIN_RATE: Final = 0.95
WAKE_GOAL_S: Final = 1.0
MAX_SLOWDOWN: Final = 1.5
REUSE_PORTS: Final = Path("/proc/sys/net/ipv4/tcp_tw_reuse")  # of the lab's network: each request takes a new port


class Rate(NamedTuple):
    per_second: float
    per_cpu_second: float  # of Envoy


def _ingress(name: str, backend: str, port: int, hold_s: int = 0) -> Document:
    route = ingress(name, host_of(name))
    route["spec"]["rules"][0]["http"]["paths"][0]["backend"] = {"service": {"name": backend, "port": {"number": port}}}
    if hold_s:
        route["metadata"]["annotations"] = {"steersman.io/hold-requests": f"{hold_s}s"}
    return route


class Site:
    """The application and its visitors. All requests are sent by `pool`, whose threads are in the lab's network."""

    def __init__(self, lab: Lab, pool: ThreadPoolExecutor) -> None:
        self.lab = lab
        self.pool = pool
        self.node = lab.topology.workers[0]
        self._orders = itertools.count()

    def deploy(self, directory: Path) -> None:
        load_django(self.lab, directory)
        with redirect_stdout(sys.stderr):
            Shop(self.lab, directory, NAMESPACE, "django").release(1)
        (published,) = self.lab.client.list("ingresses", NAMESPACE).items
        backend = published["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]
        target = backend["name"], backend["port"]["number"]
        self.lab.apply(_ingress(HELD, *target, HOLD_S), _ingress(PLAIN, *target), namespace=NAMESPACE)
        self.wait_until_served(HELD, PLAIN)

    def wait_until_served(self, *routes: str) -> None:
        eventually(lambda: set(self.pool.map(self.request, routes)) == {OK}, f"{routes} answer", every=PAUSE_S)

    def request(self, route: str, method: str = "GET") -> str:
        """Send a request on a new connection, and describe the outcome."""
        body = str(next(self._orders)) if method == "POST" else None
        try:
            with closing(http.client.HTTPConnection(self.node.address, timeout=TIMEOUT_S)) as connection:
                connection.request(method, "/", body, {"Host": host_of(route)})
                response = connection.getresponse()
                response.read()
        except (OSError, http.client.HTTPException) as error:
            return repr(error)
        return f"status {response.status}"

    def latencies(self, route: str, seconds: float) -> list[float]:
        """Send one request after the other for this long, but at least one, and return their durations."""
        durations: list[float] = []
        end = CLOCK.monotonic() + seconds
        while (began := CLOCK.monotonic()) < end or not durations:
            if (outcome := self.request(route)) != OK:
                raise click.ClickException(f"a request to the Ingress {route} failed: {outcome}")
            durations.append(CLOCK.monotonic() - began)
        return durations


def _redeploys(site: Site, count: int) -> list[Figure]:
    stop = threading.Event()
    sent: dict[str, list[Future[str]]] = {HELD: [], PLAIN: []}

    def visit() -> None:
        for method in itertools.cycle(("GET", "POST")):
            if stop.wait(PAUSE_S):
                return
            for route, requests in sent.items():
                requests.append(site.pool.submit(site.request, route, method))

    visiting = site.pool.submit(visit)
    try:
        for _ in range(count):
            site.lab.steer("rollout", "restart", "deployment/web", "-n", NAMESPACE)
            site.lab.steer("rollout", "status", "deployment/web", "-n", NAMESPACE)
            time.sleep(STEADY_S)
    finally:
        stop.set()
        visiting.result()
    lost = {}
    for route, requests in sent.items():
        outcomes = Counter(request.result() for request in requests)
        print(f"{route}: {dict(outcomes)}", file=sys.stderr)
        lost[route] = len(requests) - outcomes[OK]
    label = f"requests lost of {len(sent[HELD]):,}, in {count} redeploys"
    return [Figure(label, lost[HELD], "", "without holding", lost[PLAIN], "0", not lost[HELD])]


def _rates(site: Site, rounds: int) -> list[Figure]:
    (envoy,) = (pid for pid, command in site.lab.processes(site.node.name).items() if "/envoy " in command)

    def measure(route: str) -> Rate:
        began, spent = CLOCK.monotonic(), cpu_s(envoy)
        count = sum(map(len, site.pool.map(site.latencies, [route] * CONNECTIONS, [TURN_S] * CONNECTIONS)))
        return Rate(count / (CLOCK.monotonic() - began), count / (cpu_s(envoy) - spent))

    rates: dict[str, list[Rate]] = {HELD: [], PLAIN: []}
    for route in (HELD, PLAIN, PLAIN, HELD) * rounds * round(ROUND_S / TURN_S):
        rates[route].append(measure(route))
    held, plain = (Rate(*map(median, zip(*rates[route], strict=True))) for route in (HELD, PLAIN))
    is_good = held.per_second >= MIN_RATE * plain.per_second
    control = "without holding"
    return [
        Figure("rate with a ready pod", held.per_second, "/s", control, plain.per_second, f"≥ {MIN_RATE} ×", is_good),
        Figure("the same, for a second of Envoy's CPU time", held.per_cpu_second, "", control, plain.per_cpu_second),
    ]


@contextmanager
def _waiting(site: Site, count: int) -> Iterator[list[socket.socket]]:
    """Send requests that find no pod. On exit, their clients leave."""
    with ExitStack() as stack:

        def send(_number: int) -> socket.socket:
            connection = stack.enter_context(socket.create_connection((site.node.address, 80), TIMEOUT_S))
            connection.sendall(f"GET / HTTP/1.1\r\nhost: {host_of(ABSENT)}\r\n\r\n".encode())
            return connection

        yield site.pool.submit(lambda: [send(number) for number in range(count)]).result()


def _unanswered(connections: list[socket.socket]) -> int:
    poll = select.poll()
    for connection in connections:
        poll.register(connection, select.POLLIN)
    return len(connections) - len(poll.poll(0))


def _bystander(site: Site, count: int, rounds: int) -> list[Figure]:
    lab = site.lab
    lab.apply(deployment(ABSENT, 1), service(ABSENT), _ingress(ABSENT, ABSENT, 80, 300), namespace=NAMESPACE)
    site.wait_until_served(ABSENT)
    lab.steer("cordon", site.node.name)
    lab.steer("delete", "pod", "-l", f"app={ABSENT}", "-n", NAMESPACE)
    alone, beside, waited = [], [], []
    for _ in range(rounds):
        time.sleep(ROUND_S)  # until the proxy has dropped the last round's requests
        alone += site.pool.submit(site.latencies, PLAIN, ROUND_S).result()
        with _waiting(site, count) as connections:
            time.sleep(ROUND_S)  # until it has taken all of them
            beside += site.pool.submit(site.latencies, PLAIN, ROUND_S).result()
            waited.append(_unanswered(connections))
    lab.steer("delete", "deployment,ingress", ABSENT, "-n", NAMESPACE)
    lab.steer("uncordon", site.node.name)
    label = f"another route's median while {count} requests wait"
    alone_ms = 1000 * median(alone)
    return [
        at_most(label, 1000 * median(beside), "ms", MAX_SLOWDOWN, beside="none waits", beside_value=alone_ms),
        Figure("the fewest that really waited", min(waited), "", "sent", count, "all", min(waited) == count),
    ]


def _wakes(site: Site, count: int) -> list[Figure]:
    """A pod's start lasts from its creation until it is ready, as a watch sees them during the same wake."""
    lab = site.lab
    metric = {
        "describedObject": {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": HELD},
        "metric": {"name": "steersman_ingress_requests_per_second"},
        "target": {"type": "AverageValue", "averageValue": "5"},
    }
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "minReplicas": 0,
        "maxReplicas": 1,
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}},
        "metrics": [{"type": "Object", "object": metric}],
    }
    lab.apply(document("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec=spec), namespace=NAMESPACE)
    answers, starts = [], []
    for _ in range(count):
        eventually(lambda: not lab.pods(NAMESPACE, WEB), "the application sleeps", every=1)
        events = lab.client.watch(Pod, NAMESPACE, labels=WEB, revision=lab.revision(), timeout=TIMEOUT_S)
        first_request = site.pool.submit(site.latencies, HELD, 0)
        seen = []
        for event in events:
            seen.append(CLOCK.monotonic())
            if event.object.ready:
                break
        answers += first_request.result()
        starts.append(seen[-1] - seen[0])
    added = median(answer - start for answer, start in zip(answers, starts, strict=True))
    return [
        Figure("first request to a sleeping application", median(answers), "s", "its pod's start", median(starts)),
        at_most("the same, beyond its pod's start", added, "s", WAKE_GOAL_S),
    ]


@click.command()
@click.option("--redeploys", type=click.IntRange(1), default=20, show_default=True, help="Redeploys under load.")
@click.option("--wakes", type=click.IntRange(1), default=3, show_default=True, help="Wakes from zero replicas.")
@click.option("--waiting", type=click.IntRange(1), default=500, show_default=True, help="Requests that wait at once.")
@click.option("--rounds", type=click.IntRange(1, 50), default=10, show_default=True, help="Rounds for each median.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of a table.")
def holding(redeploys: int, wakes: int, waiting: int, rounds: int, as_json: bool) -> None:
    """Redeploy and wake Django behind an Ingress that holds requests. Exits with 1 if a goal is missed."""
    if os.geteuid():
        raise click.ClickException("the benchmark creates namespaces and containers: run it with sudo")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clean up, as after Ctrl-C
    figures = [noise_gauge()]
    with tempfile.TemporaryDirectory() as name, raised("b", 1, 1, Path(name), "--offline") as lab:
        threads = int(TIMEOUT_S / PAUSE_S)
        with ThreadPoolExecutor(threads, initializer=enter_network, initargs=(lab.topology.switch,)) as pool:
            pool.submit(REUSE_PORTS.write_text, "1").result()
            site = Site(lab, pool)
            site.deploy(Path(name))
            figures += _redeploys(site, redeploys)
            figures += _rates(site, rounds)
            figures += _bystander(site, waiting, rounds)
            figures += _wakes(site, wakes)
    show(figures, as_json=as_json)
    if any(figure.good is False for figure in figures):
        sys.exit(1)
