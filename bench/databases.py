"""Compares SQLite and PostgreSQL on a default and a reserved volume with the same in a plain directory on the same disk.

It also compares PostgreSQL on a `replicated` volume with PostgreSQL on a `local` one, and on a sparse replicated volume
with a reserved one (`replicated`).

Flushes are counted for the whole disk, so nothing else may write to it. PostgreSQL comes from Debian's package
`postgresql`, and is left out where that is not installed.
"""

from __future__ import annotations

import os
import re
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from bench import replicated
from bench.harness import Figure, timed
from bench.volumes import KINDS, row, volume_and_directory
from steersman_common.volumes import failover
from steersman_node.volumes.diskimages import btrfs

ROUNDS: Final = 9
INSERTS: Final = 300
WAL_BYTES: Final = 1000 * 4096  # by default, a WAL grows to this size, and is then overwritten from its start
CLIENTS, TRANSACTIONS = 4, 500  # pgbench's clients, and the transactions of each
REPLICATED_CLIENTS, REPLICATED_GOAL = 8, 0.7
SPARSE_GOAL: Final = 0.8
PGBENCH: Final = max(Path("/usr/lib/postgresql").glob("*/bin/pgbench"), default=None)


class Round(NamedTuple):
    commits: int
    seconds: float


Database = Callable[[], Round]


@contextmanager
def sqlite(directory: Path, *, journal: str, keep_open: bool = False) -> Iterator[Database]:
    """Insert one row per transaction. Each round starts with an empty WAL, unless the database is kept open."""

    def connect() -> sqlite3.Connection:
        connection = sqlite3.connect(directory / f"{journal}-{keep_open}.db", isolation_level=None)
        connection.execute(f"pragma journal_mode={journal}")
        connection.execute("pragma synchronous=full")
        connection.execute("create table if not exists notes (id integer primary key, body blob)")
        return connection

    def insert(connection: sqlite3.Connection) -> Round:
        statement = "insert into notes (body) values (randomblob(200))"
        return Round(INSERTS, timed(lambda: connection.executemany(statement, [()] * INSERTS)))

    def connect_and_insert() -> Round:
        with closing(connect()) as connection:
            return insert(connection)

    if keep_open:
        with closing(connect()) as connection:
            connection.execute("insert into notes (body) values (randomblob(?))", [WAL_BYTES])
            yield partial(insert, connection)
    else:
        yield connect_and_insert


@contextmanager
def postgres(
    directory: Path, clients: int = CLIENTS, limit: str = f"--transactions={TRANSACTIONS}"
) -> Iterator[Database]:
    """Run pgbench's default transaction against a server with default settings, which listens only on a Unix socket."""
    home = directory / "postgres"
    home.mkdir()
    shutil.chown(home, "postgres")

    def call(program: str, *arguments: str) -> str:
        assert PGBENCH
        environment = {"PGDATA": f"{home}/data", "PGHOST": str(home)}
        argv = [str(PGBENCH.with_name(program)), *arguments]
        done = subprocess.run(
            argv, user="postgres", cwd=home, env=environment, capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise RuntimeError(f"{program} ended with {done.returncode}: {done.stderr.strip()}")
        return done.stdout

    def transact() -> Round:
        report = call("pgbench", "--no-vacuum", f"--client={clients}", limit)
        commits = int(re.findall(r"actually processed: (\d+)", report)[0])
        return Round(commits, commits / float(re.findall(r"tps = ([\d.]+)", report)[0]))

    call("initdb", "--no-sync", "--auth=peer")
    call("pg_ctl", "start", "--log=log", f"--options=-h '' -k {home}")
    try:
        call("pgbench", "--initialize", "--quiet", f"--scale={clients}")
        yield transact
    finally:
        call("pg_ctl", "stop")


DATABASES: Final = (
    ("SQLite, new WAL", partial(sqlite, journal="wal")),
    ("SQLite, reused WAL", partial(sqlite, journal="wal", keep_open=True)),
    ("SQLite, rollback journal", partial(sqlite, journal="delete")),
    ("pgbench", postgres),
)


def flushes(directory: Path) -> int:
    """Return the number of flushes that the disk below a directory has completed, or 0 if the kernel does not tell."""
    number = directory.stat().st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    disk = device.parent if (device / "partition").exists() else device
    return int((disk / "stat").read_text().split()[15]) if disk.exists() else 0


def measure(database: Database, directory: Path) -> tuple[float, float]:
    """Run one round, and return its commits per second and the flushes per commit of the disk below `directory`."""
    before = flushes(directory)
    commits, seconds = database()
    return commits / seconds, (flushes(directory) - before) / commits


def turn_with_round(database: Database, directory: Path, update_copy: Callable[[], None]) -> float:
    """Return the commits per second during one round of the failover copy, which competes for the same disk."""
    with ThreadPoolExecutor() as pool:
        updating = pool.submit(update_copy)
        rate = measure(database, directory)[0]
        updating.result()
    return rate


def compare_reservations() -> Figure:
    """Compare the default replicated volume with one that has `size: reserved`."""
    limit = f"--time={failover.PERIOD_S:.0f}"
    with (
        replicated.volume_with_copy("1Gi") as (sparse, update_sparse),
        replicated.volume_with_copy("1Gi", is_reserved=True) as (reserved, update_reserved),
        postgres(sparse, REPLICATED_CLIENTS, limit) as first,
        postgres(reserved, REPLICATED_CLIENTS, limit) as second,
    ):
        update_sparse()
        update_reserved()
        os.sync()
        rates = [
            (turn_with_round(first, sparse, update_sparse), turn_with_round(second, reserved, update_reserved))
            for _ in range(ROUNDS)
        ]
    value, baseline = (median(column) for column in zip(*rates, strict=True))
    what = f"sparse replicated volume: pgbench, {REPLICATED_CLIENTS} at a time"
    is_met = value >= SPARSE_GOAL * baseline
    return Figure(what, value, "commits/s", "a reserved one", baseline, f"≥ {SPARSE_GOAL:g} ×", is_met)


def compare_classes(clients: int, after_minutes: int = 0) -> Figure:
    """For `after_minutes`, only the replicated volume gets turns, and they are not counted."""
    limit = f"--time={failover.PERIOD_S:.0f}"
    with (
        replicated.volume_with_copy("1Gi") as (volume, update_copy),
        volume_and_directory("1Gi", {}) as (default, _),
        postgres(volume, clients, limit) as first,
        postgres(default, clients, limit) as second,
    ):
        replicated_turn = partial(turn_with_round, first, volume, update_copy)
        update_copy()
        os.sync()
        for minute in range(1, after_minutes + 1):
            rate = median(replicated_turn() for _ in range(round(60 / failover.PERIOD_S)))
            print(f"minute {minute} of {after_minutes}: {rate:.0f} commits/s", file=sys.stderr, flush=True)
        rates = [(replicated_turn(), measure(second, default)[0]) for _ in range(ROUNDS)]
    value, baseline = (median(column) for column in zip(*rates, strict=True))
    what = f"replicated volume: pgbench, {clients} at a time"
    if after_minutes:
        what += f", after {after_minutes} minutes"
    if clients != REPLICATED_CLIENTS:
        return Figure(what, value, "commits/s", "a local volume", baseline)
    is_met = value >= REPLICATED_GOAL * baseline
    return Figure(what, value, "commits/s", "a local volume", baseline, f"≥ {REPLICATED_GOAL:g} ×", is_met)


def run() -> list[Figure]:
    figures = []
    for kind, settings, goal in KINDS:
        with volume_and_directory("1Gi", settings) as (volume, directory):
            for name, start in DATABASES:
                if start is postgres and not PGBENCH:
                    print("bench: pgbench is left out: install the package postgresql", file=sys.stderr)
                    continue
                with start(volume) as first, start(directory) as second:
                    os.sync()
                    rounds = [
                        zip(measure(first, directory), measure(second, directory), strict=True) for _ in range(ROUNDS)
                    ]
                rates, counts = zip(*rounds, strict=True)
                figures.append(row(f"{kind} volume: {name}", "commits/s", list(rates), goal))
                if all(in_directory for _, in_directory in counts):
                    figures.append(row("  flushes of the disk", "/commit", list(counts), None))
    if reason := btrfs.unsupported_reason():
        print(f"bench: replicated volumes are left out: {reason}", file=sys.stderr)
        return figures
    if PGBENCH:
        figures += [compare_classes(REPLICATED_CLIENTS), compare_classes(1), compare_reservations()]
    figures += replicated.round_costs() + replicated.disk_use()
    return figures
