"""Lets a running migration finish before a command replaces any container. A killed `up` may have left one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping

from steersman_cli.compose.releases._records import History
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._states import POLL_S, Container, Service
from steersman_cli.compose.releases._waiting import StartError


def running(existing: Mapping[str, Service], migrations: Iterable[str]) -> list[str]:
    """Return those of some migrations that run, or are about to."""
    jobs = {name: existing[name] for name in migrations if name in existing and existing[name].kind == "jobs"}
    return sorted(name for name, job in jobs.items() if any(map(_is_at_work, job.current)))


def recorded_migrations(history: History, existing: Mapping[str, Service]) -> list[str]:
    """Return the running Jobs that some release has as migrations."""
    jobs = running(existing, existing)
    if not jobs:  # the records need not be decoded
        return []
    plans = [item for record in history.records for item in record.contents.services.items()]
    return [job for job in jobs if any(name == job and plan.is_migration for name, plan in plans)]


async def wait(
    remover: Remover,
    existing: dict[str, Service],
    migrations: Collection[str],
    timeout_s: float,
    say: Callable[[str], None],
) -> dict[str, Service]:
    """Wait until none of these migrations runs, and return the services as they are then. Raises StartError."""
    for name in running(existing, migrations):
        say(f"service/{name} is still running from an earlier command: waiting for it to finish")
    try:
        async with asyncio.timeout(timeout_s):
            while running(existing, migrations):
                await asyncio.sleep(POLL_S)
                existing = await remover.services()
    except TimeoutError:
        names = running(existing, migrations)
        stop = existing[names[0]].command("stop {}", names)
        raise StartError(
            f"no service was changed, because service {', '.join(names)} is still running after {timeout_s:g} s. "
            f"Try again later, or end it with `{stop}`"
        ) from None
    return existing


def _is_at_work(container: Container) -> bool:
    return container.state == "running" or (container.state == "created" and not container.delay)
