"""The command `bench/run http2`: client-go against a member and against kube-apiserver, which take turns.

Both servers sync their logs to disk, and each figure is a median. The row for CPU time counts the servers' processes,
and depends less on the machine's load. With `--baseline`, the member is also compared with another version.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

import click
import uvloop

from bench import apiserver
from bench.apiserver import HOST, Api
from bench.harness import Figure, at_most, noise_gauge, rss_mb, show, timed
from bench.peers.rows.api import WATCHED_PATHS
from bench.rest import NAMESPACE as CONFIG_MAPS
from bench.rest import config_map
from bench.servers import request_of, run_load
from bench.targets import MEDIA, ROOT, Sample, Target, build_client_go, running_target
from steersman import Client

WATCHES: Final = 1_000
SDK_GETS: Final = 500
SETTLE_S: Final = 5.0  # before memory is read
NOISE: Final = 1.1  # "no slower" allows this factor


def _write_kubeconfig(target: Target) -> Path:
    cluster = {"server": f"https://{HOST}:{target.port}", "certificate-authority": "ca.crt"}
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "bench",
        "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "admin"}}],
        "clusters": [{"name": "bench", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"client-certificate": "admin.crt", "client-key": "admin.key"}}],
    }
    path = target.pki / "kubeconfig"
    path.write_text(json.dumps(kubeconfig))
    return path


@contextmanager
def _running_controllers(target: Target) -> Iterator[None]:
    """Run Kubernetes' controllers. They add ReplicaSets, endpoints and statuses, which are most of the listed bytes."""
    with apiserver.running(
        "kube-controller-manager",
        f"--kubeconfig={_write_kubeconfig(target)}",
        "--controllers=deployment,replicaset,endpoint,endpointslice,serviceaccount,root-ca-cert-publisher",
        f"--root-ca-file={target.pki}/ca.crt",
        "--kube-api-qps=500",
        "--leader-elect=false",
        "--secure-port=0",
    ):
        Api(target.port, target.pki, "admin").wait_for("/api/v1/namespaces/default/serviceaccounts/default")
        yield


def _in_turns(targets: list[Target], rounds: int, work: Callable[[int, Target], float]) -> list[Sample]:
    """Return each target's median. `work` gets the number of the round."""
    samples = [[target.measure(partial(work, number)) for target in targets] for number in range(rounds)]
    return [
        Sample(median(sample.elapsed_s for sample in column), median(sample.cpu_s for sample in column))
        for column in zip(*samples, strict=True)
    ]


def _rows(what: str, samples: list[Sample], count: int, peer: str, goal: float) -> list[Figure]:
    """The operations per second, whose ratio must reach `goal`, and the CPU time of one operation."""
    ours, theirs = samples
    rate, peer_rate = count / ours.elapsed_s, count / theirs.elapsed_s
    return [
        Figure(what, rate, "/s", peer, peer_rate, f"ratio at least {goal:.2g}", rate >= goal * peer_rate),
        Figure("  the server's CPU time for each", 1e3 * ours.cpu_s / count, "ms", peer, 1e3 * theirs.cpu_s / count),
    ]


def _client_go_s(arguments: list[str], prefix: str, number: int, target: Target) -> float:
    return float(subprocess.check_output(target.client_go(f"-prefix={prefix}-{number}", *arguments)))


def _beside_kubernetes(targets: list[Target], rounds: int, requests: int) -> Iterator[Figure]:
    with _running_controllers(targets[1]):
        for target in targets:
            target.populate()
        time.sleep(SETTLE_S)
    for name, media in MEDIA.items():
        work = partial(_client_go_s, [f"-media={media}", "-task=watch", *WATCHED_PATHS], "")
        samples = _in_turns(targets, 5 * rounds, work)
        yield from _rows(f"list and watch {len(WATCHED_PATHS)} kinds, {name}", samples, 1, "Kubernetes", 1)
    for name, media in MEDIA.items():
        for task in ("create", "get"):
            work = partial(_client_go_s, [f"-media={media}", f"-task={task}", f"-count={requests}"], name.lower())
            samples = _in_turns(targets, rounds, work)
            yield from _rows(f"{task}s over HTTP/2, {name}", samples, requests, "Kubernetes", 1.5)


def _http1_s(task: str, requests: int, number: int, target: Target) -> float:
    def request(index: int) -> bytes:
        name = f"http1-{number}-{index}"
        if task == "create":
            return request_of("POST", CONFIG_MAPS, config_map(name))
        return request_of("GET", f"{CONFIG_MAPS}/{name}")

    rate, _ = uvloop.run(run_load(target, requests, request, 201 if task == "create" else 200))
    return requests / rate


def _sdk_gets_s(_number: int, target: Target) -> float:
    with Client.connect(path=str(_write_kubeconfig(target))) as client:
        client.get("namespaces", "default")
        return timed(lambda: [client.get("namespaces", "default") for _ in range(SDK_GETS)])


def _watches_mb(target: Target) -> float:
    """The memory of watches from client-go, with as many for each kind."""
    before = rss_mb(target.pids[0])
    paths = [WATCHED_PATHS[number % len(WATCHED_PATHS)] for number in range(WATCHES)]
    command = target.client_go("-task=watch", "-hold", *paths)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        assert client.stdout is not None
        if not client.stdout.readline():
            raise RuntimeError("the client failed")
        time.sleep(SETTLE_S)
        return rss_mb(target.pids[0]) - before


def _beside_baseline(targets: list[Target], rounds: int, requests: int) -> Iterator[Figure]:
    time.sleep(SETTLE_S)
    ours, theirs = (rss_mb(target.pids[0]) for target in targets)
    yield Figure("an empty member's memory", ours, "MB", "baseline", theirs, "at most 5 MB more", ours <= theirs + 5)
    ours, theirs = map(_watches_mb, targets)
    yield at_most(f"memory of {WATCHES:,} watches", ours, "MB", 1, beside="baseline", beside_value=theirs)
    for task in ("create", "get"):
        samples = _in_turns(targets, rounds, partial(_http1_s, task, requests))
        yield from _rows(f"{task}s over HTTP/1.1", samples, requests, "baseline", 1 / NOISE)
    samples = _in_turns(targets, rounds, _sdk_gets_s)
    yield from _rows("the SDK's gets through a kubeconfig", samples, SDK_GETS, "baseline", 1 / NOISE)


def _figures(baseline: Path | None, rounds: int, requests: int) -> Iterator[Figure]:
    yield noise_gauge()
    with running_target(ROOT) as ours, running_target(None) as theirs:
        yield from _beside_kubernetes([ours, theirs], rounds, requests)
    if baseline is not None:
        with running_target(ROOT) as ours, running_target(baseline) as theirs:
            yield from _beside_baseline([ours, theirs], rounds, requests)


@click.command()
@click.option(
    "--baseline",
    type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path),
    help="Also compare memory, HTTP/1.1 and the SDK with the member of this checkout, which needs its own .venv.",
)
@click.option("--rounds", default=3, show_default=True, help="Measurements of each row.")
@click.option("--requests", default=3_000, show_default=True, help="Creates or gets in one measurement.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of a table.")
def http2(baseline: Path | None, rounds: int, requests: int, as_json: bool) -> None:
    """Load a member and kube-apiserver with client-go. Exits with 1 if a goal is missed."""
    apiserver.require_programs("go", "kube-controller-manager", *apiserver.PROGRAMS)
    build_client_go()
    figures = []
    for figure in _figures(baseline, rounds, requests):
        figures.append(figure)
        if not as_json:
            show([figure], as_json=False)
    if as_json:
        show(figures, as_json=True)
    sys.exit(any(figure.good is False for figure in figures))
