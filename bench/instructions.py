"""The command `bench/run instructions`: counts the servers' instructions with callgrind, beside earlier commits.

A count hardly depends on the machine's load, so it shows a change of a few percent that timing would hide. It includes
all threads of one server, but not its children, the kernel's work or cache misses. That server is a member, except in
the row `real-pod`, which adds an agent (`realpods.py`).

Each row first runs once without counting, so that imports and caches are warm. The timers of the server and of the
simulated node are slowed down as much as callgrind slows down the code, and periodic work is left out (`slowtimers.py`).
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

import click
import uvloop

from bench import apiserver, callgrind, realpods
from bench.apiserver import HOST, Api
from bench.peers.main import prepare_environment
from bench.peers.rows.api import WATCHED_PATHS
from bench.peers.systems.kubernetes_api import deployment
from bench.realpods import DEPLOYMENTS
from bench.rest import NAMESPACE as CONFIG_MAPS
from bench.rest import config_map
from bench.servers import Connection, request_of, run_load
from bench.targets import MEDIA, ROOT, Target, build_client_go, running_target
from steersman_control.registry.schemas import BUSY_DOCUMENTS
from tests.support.releases import RELEASES, released_steer

TIMERS: Final = callgrind.Timers(slowdown=50, long_s=0.5)
REQUESTS: Final = 160  # in one round
PODS: Final = 30
REAL_POD: Final = "real-pod"
CURRENT: Final = "this checkout"


Begin = Callable[[], None]  # starts the count again, to leave out TLS handshakes


class Row(NamedTuple):
    """One kind of work.

    Attributes:
        run: does one round. It gets a prefix for the names of its objects.
        operations: how many operations a round has.
        setup: provides what the rounds with these prefixes need.
    """

    run: Callable[[Target, str, Begin], object]
    operations: int
    setup: Callable[[Target, Sequence[str]], AbstractContextManager[None]] = lambda _target, _prefixes: nullcontext()


def _create(target: Target, prefix: str, begin: Begin) -> None:
    def request(number: int) -> bytes:
        return request_of("POST", CONFIG_MAPS, config_map(f"{prefix}-{number}"))

    uvloop.run(run_load(target, REQUESTS, request, 201, begin))


def _get(target: Target, prefix: str, begin: Begin) -> None:
    def request(number: int) -> bytes:
        return request_of("GET", f"{CONFIG_MAPS}/{prefix}-{number}")

    uvloop.run(run_load(target, REQUESTS, request, 200, begin))


def _typed_client(arguments: Sequence[str], target: Target, prefix: str, _begin: Begin) -> None:
    subprocess.check_output(target.client_go(f"-media={MEDIA['typed']}", f"-prefix={prefix}", *arguments))


async def _deploy(target: Target, name: str) -> None:
    """Create a Deployment, and watch it until all its pods are available."""
    connection = await Connection.open(target.port, target.tls)
    await connection.expect(201, request_of("POST", DEPLOYMENTS, json.dumps(deployment(name, PODS, "app:1")).encode()))
    events = connection.follow(request_of("GET", f"{DEPLOYMENTS}?watch=true&fieldSelector=metadata.name={name}"))
    received = b""
    while f'"availableReplicas":{PODS}'.encode() not in received:
        _, data = await asyncio.wait_for(events.get(), apiserver.TIMEOUT_S)
        received += data
    connection.close()


@contextmanager
def _config_maps(target: Target, prefixes: Sequence[str]) -> Iterator[None]:
    for prefix in prefixes:
        _create(target, prefix, lambda: None)
    yield


@contextmanager
def _application(target: Target, _prefixes: Sequence[str]) -> Iterator[None]:
    target.populate()
    yield


@contextmanager
def _running_node(target: Target, _prefixes: Sequence[str]) -> Iterator[None]:
    """Run one simulated node that reports as much as a real agent."""
    command = (*TIMERS.command("bench.hollow"), f"{HOST}:{target.grpc_port}", str(target.pki), "1", "1", "1")
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as node:
        try:
            Api(target.port, target.pki, "admin").wait_for("/api/v1/nodes/hollow-0")
            yield
        finally:
            node.kill()


ROWS: Final = {
    "create": Row(_create, REQUESTS),
    "get": Row(_get, REQUESTS, _config_maps),
    "typed-create": Row(partial(_typed_client, ["-task=create", f"-count={REQUESTS}"]), REQUESTS),
    "list-and-watch": Row(partial(_typed_client, ["-task=watch", *WATCHED_PATHS]), 1, _application),
    "pod": Row(lambda target, prefix, _begin: uvloop.run(_deploy(target, prefix)), PODS, _running_node),
}


def _callgrind(target: Target, *command: str) -> None:
    subprocess.run(["vgdb", f"--pid={target.pids[0]}", *command], check=True, capture_output=True)


def _count(target: Target, dumps: Path, row: Row, prefix: str) -> float:
    """Run one round, and return the instructions for each operation."""
    begin = partial(_callgrind, target, "zero")
    begin()
    row.run(target, prefix, begin)
    _callgrind(target, "dump")
    return callgrind.take_total(dumps) / row.operations


def _measure_member(checkout: Path, names: Sequence[str], rounds: int) -> Iterator[tuple[str, list[float]]]:
    """Yield each row's name, with the instructions of one operation in each round."""
    with tempfile.TemporaryDirectory(prefix="steersman-callgrind-") as directory:
        command = (
            *callgrind.server_command(checkout, "control", TIMERS, Path(directory)),
            "--node-lease=1h",
        )
        with running_target(checkout, command) as target, ExitStack() as setups:
            for number in range(BUSY_DOCUMENTS // REQUESTS):  # under load, a member compiles a check of the schema
                _create(target, f"busy-{number}", lambda: None)
            prefixes = {name: [f"{name}-{number}" for number in range(1 + rounds)] for name in names}
            for name in names:
                setups.enter_context(ROWS[name].setup(target, prefixes[name]))
                ROWS[name].run(target, prefixes[name].pop(), lambda: None)
            _callgrind(target, "instrumentation", "on")
            for name in names:
                yield name, [_count(target, Path(directory), ROWS[name], prefix) for prefix in prefixes[name]]


def _measure(checkout: Path, names: Sequence[str], rounds: int) -> Iterator[tuple[str, list[float]]]:
    if member_rows := [name for name in names if name in ROWS]:
        yield from _measure_member(checkout, member_rows, rounds)
    if REAL_POD in names:
        for figure, counts in realpods.measure(checkout, rounds):
            yield f"{REAL_POD} {figure}", counts


def _line(version: str, name: str, counts: list[float], current: list[float]) -> str:
    line = f"{version:<14} {name:<25} {median(counts):>13,.0f}  [{min(counts):,.0f} to {max(counts):,.0f}]"
    if version == CURRENT:
        return line
    return f"{line}  {median(counts) / median(current):.2f} times those of {CURRENT}"


@click.command()
@click.option(
    "--beside",
    "versions",
    multiple=True,
    metavar="VERSION|COMMIT",
    help="Also count this release or commit, which is installed in build/released. Can be repeated.",
)
@click.option(
    "--row",
    "row_names",
    multiple=True,
    type=click.Choice([*ROWS, REAL_POD]),
    help="Run only this row. Can be repeated.",
)
@click.option("--rounds", default=3, show_default=True, help="Measurements of each row.")
def instructions(versions: Sequence[str], row_names: Sequence[str], rounds: int) -> None:
    """Count a server's instructions for one operation. Prints the median of the rounds, and their range.

    \b
    Examples:
      bench/run instructions --beside 0.7.0
      bench/run instructions --row create --row get
    """
    apiserver.require_programs("go", "valgrind", "vgdb")
    names = [name for name in (*ROWS, REAL_POD) if name in row_names] or list(ROWS)
    if names != [REAL_POD]:
        build_client_go()
    if REAL_POD in names:
        prepare_environment(())
    checkouts = {CURRENT: ROOT}
    for version in versions:
        checkouts[version] = released_steer(RELEASES.get(version, version), Path(sys.executable)).parents[2]
    current: dict[str, list[float]] = {}
    for version, checkout in checkouts.items():
        for name, counts in _measure(checkout, names, rounds):
            click.echo(_line(version, name, counts, current.setdefault(name, counts)))
