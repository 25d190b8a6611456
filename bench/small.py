"""The command `bench/run small`: a cluster of one node serves an application under churn, with little memory.

The member, the agent, containerd, Envoy and the pods share one memory cgroup without swap. The registry and the clients
are outside it. Cached pages of programs may be charged to another cgroup, so the proportional set size is reported too.
"""

from __future__ import annotations

import http.client
import os
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import click

from bench.harness import CLOCK, Figure, at_most, show
from bench.peers import images
from bench.peers.host import ADDRESS, BenchError, Host, booted, run
from bench.peers.main import prepare_environment
from bench.peers.systems.kubernetes_api import deployment, service
from bench.peers.systems.ours import Steersman
from steersman_node.metrics.cgroups import keyed

REPLICAS: Final = 5
ROLLOUT_PERIOD_S: Final = 10.0
ROLLOUTS_PER_REPORT: Final = 6
REQUEST_PAUSE_S: Final = 0.02
REQUEST_TIMEOUT_S: Final = 5.0
SAMPLE_PERIOD_S: Final = 2.0
OK: Final = "status 200"


def _application(version: int) -> dict[str, Any]:
    """A web server that can be replaced without losing requests."""
    application = deployment("web", REPLICAS, images.SMALL, str(version))
    application["spec"]["template"]["spec"]["containers"][0] |= {
        "command": ["sh", "-c", "echo ok >/tmp/index.html; exec $0", images.WORKLOAD],
        "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1},
        "lifecycle": {"preStop": {"sleep": {"seconds": 2}}},
    }
    return application


def _roll_out(system: Steersman, version: int) -> None:
    system.apply(_application(version))
    run(*system.kubectl, "rollout", "status", "deployment/web", "--timeout=120s")


def _request() -> str:
    """Request a page through the Ingress, and describe the outcome."""
    try:
        with closing(http.client.HTTPConnection(ADDRESS, timeout=REQUEST_TIMEOUT_S)) as connection:
            connection.request("GET", "/", headers={"Host": "web.example"})
            response = connection.getresponse()
            response.read()
    except (OSError, http.client.HTTPException) as error:
        return repr(error)
    return f"status {response.status}"


def _request_until(stop: threading.Event) -> Counter[str]:
    outcomes = Counter[str]()
    while not stop.wait(REQUEST_PAUSE_S):
        outcomes[_request()] += 1
    return outcomes


def _limit_memory(host: Host, limit_mb: int) -> Path:
    """Limit the host's memory, forbid swapping, and return its memory cgroup."""
    group = next(group.parent for group in host.groups if (group.parent / "memory.stat").exists())
    limit = str(limit_mb * 10**6)
    if (group / "memory.max").exists():
        (group / "memory.max").write_text(limit)
        if (group / "memory.swap.max").exists():
            (group / "memory.swap.max").write_text("0")
    else:
        (group / "memory.limit_in_bytes").write_text(limit)
        if (group / "memory.memsw.limit_in_bytes").exists():
            (group / "memory.memsw.limit_in_bytes").write_text(limit)
    return group


def _working_set_mb(group: Path) -> float:
    """The cgroup's memory without its inactive page cache. This includes the kernel's memory."""
    stat = keyed((group / "memory.stat").read_text())
    usage = group / ("memory.usage_in_bytes" if "total_inactive_file" in stat else "memory.current")
    return (int(usage.read_text()) - stat.get("total_inactive_file", stat["inactive_file"])) / 1e6


def _sample_until(stop: threading.Event, host: Host, group: Path) -> list[tuple[float, float]]:
    samples = []
    while True:
        samples.append((host.memory_mb(), _working_set_mb(group)))
        if stop.wait(SAMPLE_PERIOD_S):
            return samples


def _oom_kills() -> int:
    """Counted for the whole machine, because cgroup v1 forgets a pod's kills together with its cgroup."""
    return keyed(Path("/proc/vmstat").read_text())["oom_kill"]


def _measure(host: Host, minutes: float, limit_mb: int) -> list[Figure]:
    group, earlier_kills = _limit_memory(host, limit_mb), _oom_kills()
    system = Steersman(host)
    system.start()
    _roll_out(system, 0)
    system.apply(service("web", {"app": "web"}))
    run(*system.kubectl, "create", "ingress", "web", "--rule=web.example/*=web:80")
    host.wait_for(lambda: _request() == OK, "the Ingress is served")
    stop, rollouts, end = threading.Event(), 0, CLOCK.monotonic() + 60 * minutes
    with ThreadPoolExecutor() as threads:  # they inherit this thread's network namespace
        requests, sampling = threads.submit(_request_until, stop), threads.submit(_sample_until, stop, host, group)
        try:
            while (began := CLOCK.monotonic()) < end:
                rollouts += 1
                _roll_out(system, rollouts)
                if rollouts % ROLLOUTS_PER_REPORT == 0:
                    click.echo(f"{rollouts} rolling updates: working set {_working_set_mb(group):.0f} MB", err=True)
                time.sleep(max(0.0, began + ROLLOUT_PERIOD_S - CLOCK.monotonic()))
        finally:
            stop.set()
    outcomes, (pss, working_set) = requests.result(), zip(*sampling.result(), strict=True)
    click.echo(f"responses: {dict(outcomes)}", err=True)
    return [
        Figure(f"rolling updates of {REPLICAS} pods", rollouts, "updates"),
        Figure("requests through the Ingress", outcomes.total(), "requests"),
        at_most("failed requests", outcomes.total() - outcomes[OK], "requests", 0),
        at_most("OOM kills", _oom_kills() - earlier_kills, "kills", 0),
        Figure("peak working set of the cgroup", max(working_set), "MB", "limit", limit_mb),
        at_most("peak proportional set size", max(pss), "MB", limit_mb),
        Figure("proportional set size at the end", pss[-1], "MB", "at the start", pss[0]),
    ]


@click.command()
@click.option("--minutes", type=click.FloatRange(0, min_open=True), default=60, show_default=True, help="Duration.")
@click.option("--limit-mb", type=click.IntRange(1), default=512, show_default=True, help="The cluster's memory limit.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of a table.")
def small(minutes: float, limit_mb: int, as_json: bool) -> None:
    """Serve an application behind an Ingress, and replace its pods every 10 seconds, within a memory limit.

    Exits with 1 if a request fails or memory runs out, and then keeps the servers' logs.
    """
    if os.geteuid():
        raise click.ClickException("the benchmark creates namespaces and containers: run it with sudo")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clean up, as after Ctrl-C
    prepare_environment(())
    directory, kills = Path(tempfile.mkdtemp(prefix="steersman-small-")), _oom_kills()
    try:
        with booted(directory / "host") as host, images.registry(host, directory / "registry", 0):
            figures = _measure(host, minutes, limit_mb)
    except BenchError as error:
        sys.exit(f"bench: {error}; OOM kills: {_oom_kills() - kills}; the servers' logs are in {directory}")
    show(figures, as_json=as_json)
    if any(figure.good is False for figure in figures):
        sys.exit(f"bench: a goal was missed; the servers' logs are in {directory}")
    shutil.rmtree(directory)
