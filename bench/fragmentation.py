"""Compares PostgreSQL on a `replicated` and a `local` volume, after half an hour of writes has fragmented the first."""

from __future__ import annotations

from typing import Final

from bench import databases
from bench.harness import Figure

MINUTES: Final = 30


def run() -> list[Figure]:
    if not databases.PGBENCH:
        raise SystemExit("bench: install the package postgresql")
    return [databases.compare_classes(databases.REPLICATED_CLIENTS, after_minutes=MINUTES)]
