"""Starts a converted project, takes it back to an earlier release, and removes it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from steersman.client import AsyncClient
from steersman.config import ClusterConfig
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _checks, _contents, _jobs, _rollback
from steersman_cli.compose.releases._objects import Objects
from steersman_cli.compose.releases._records import History
from steersman_cli.compose.releases._releasing import Author, Releaser
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._scope import Target
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._up import Up, UpOptions

__all__ = ["START_TIMEOUT_S", "Author", "ProjectRunner", "UpOptions"]

START_TIMEOUT_S: Final = 300.0  # for commands without --wait-timeout; it includes pulling images


class ProjectRunner:
    """Changes one Compose project in one namespace. Its caller holds the project's lock.

    `cluster` leads to the registry, which keeps the images of the releases. The methods raise ApiError and StartError.
    """

    def __init__(
        self,
        client: AsyncClient,
        project: str,
        namespace: str,
        say: Callable[[str], None],
        *,
        author: Author | None = None,
        cluster: ClusterConfig | None = None,
    ) -> None:
        self._client = client
        self._project = project
        self._namespace = namespace
        self._say = say
        self._author = author or Author()
        self._cluster = cluster
        self._remover = Remover(client, project, namespace, say, cluster=cluster)

    async def up(
        self,
        conversion: Conversion,
        project: Project,
        wanted: Sequence[str],
        timeout_s: float,
        options: UpOptions,
    ) -> None:
        """Release the `wanted` services, or all, each once its dependencies are met."""
        releaser = await self._releaser()
        existing = await self._remover.services()
        starts_nothing = options.only_dependencies and (options.no_deps or len(project.with_dependencies(wanted)) == 1)
        if not options.no_recreate and not starts_nothing:
            existing = await self._after_migrations(releaser.history, project, existing, timeout_s)
        await Up(releaser, conversion, project, wanted, options, existing).run(timeout_s)

    async def roll_back(self, number: int | None, timeout_s: float, *, spares: bool = True) -> list[str]:
        """Go back to a release, by default the one before what runs. Returns the lines that describe the outcome."""
        releaser = await self._releaser()
        record = _rollback.choose(releaser.history, number, self._project)
        stopped = await _rollback.stopped_services(releaser.target, await self._remover.services())
        destination = _rollback.Destination(record, record.contents, stopped, spares)
        return await _rollback.roll_back(releaser, destination, timeout_s, is_asked=True)

    async def await_migrations(self, project: Project, timeout_s: float) -> None:
        """Return once no migration runs."""
        history = History(self._client, self._project, self._namespace)
        await history.load()
        await self._after_migrations(history, project, await self._remover.services(), timeout_s)

    async def check_mounts(self, conversion: Conversion, name: str) -> None:
        """Create the missing directories of a service's bind mounts, and refuse a mount that is impossible."""
        await _checks.mounts(self._client, conversion, name, self._namespace)
        await _checks.create_sources(conversion, [name])

    async def down(self, *, volumes: bool) -> bool:
        """Remove the whole project, with its data if requested; return whether there was anything."""
        return await self._remover.down(await self._remover.services(), None, volumes=volumes, whole=True, grace=None)

    async def _releaser(self) -> Releaser:
        objects = Objects(self._client, self._project, self._namespace, self._say)
        history = History(self._client, self._project, self._namespace)
        await asyncio.gather(objects.load(), history.load())
        target = Target(self._client, self._project, self._namespace, self._remover, objects, self._say)
        return Releaser(target, history, self._author, self._cluster)

    async def _after_migrations(
        self, history: History, project: Project, existing: dict[str, Service], timeout_s: float
    ) -> dict[str, Service]:
        """The file may have renamed or dropped the migration that an earlier command has started."""
        names = {*_contents.migrations(project), *_jobs.recorded_migrations(history, existing)}
        return await _jobs.wait(self._remover, existing, names, timeout_s, self._say)
