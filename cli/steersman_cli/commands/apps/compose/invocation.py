"""What the commands that release a project share: its conversion and its runner."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import click

from steersman import config as configuration
from steersman.client import AsyncClient
from steersman.types.storage import PersistentVolume
from steersman_cli.commands.apps.compose import findings
from steersman_cli.commands.apps.compose.control import Control
from steersman_cli.commands.apps.compose.selection import say
from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.conversion._claims import Claims
from steersman_cli.compose.conversion.convert import Conversion, convert
from steersman_cli.compose.conversion.origins import Site
from steersman_cli.compose.loading.project import Project, ProjectError
from steersman_cli.compose.releases import _cluster, _keptclaims, _publication, _site
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.lock import Lock
from steersman_cli.compose.releases.running import Author, ProjectRunner
from steersman_cli.framework.session import R
from steersman_common.pods import sysctls
from steersman_common.volumes import inplace
from steersman_common.volumes.local import SELECTED_NODE, node_of


@dataclass(frozen=True, slots=True)
class ProjectState:
    """What a conversion depends on in the cluster. `claim_nodes` has the node with each claim's data, or ""."""

    services: dict[str, Service]
    claims: Claims
    claim_nodes: dict[str, str]
    may_publish: bool


class Invocation(Control):
    """One run of a command that may load, convert and change the project."""

    publish: bool = False
    has_own_images: bool = False  # `adopt_running_images` has run
    _site: Site | None = None

    @property
    def site(self) -> Site:
        """How this machine relates to the cluster. Inside `run`, use `read_site`."""
        return self._site or self.run(self.read_site)

    @property
    def is_local(self) -> bool:
        """Whether the cluster is a lab."""
        return self.site.is_lab

    async def read_site(self, client: AsyncClient) -> Site:
        self._site = self._site or await _site.read(
            client, configuration.load(self.session.config, self.session.cluster)
        )
        return self._site

    def run(self, work: Callable[[AsyncClient], Awaitable[R]]) -> R:
        try:
            return super().run(work)
        except (StartError, _publication.NotServedError) as error:
            raise click.ClickException(str(error)) from None

    @cached_property
    def _allowed_sysctls(self) -> set[str]:
        names = {name for service in self.project.services.values() for name in service.get("sysctls") or ()}
        if unsafe := names - sysctls.SAFE:
            return self.run(lambda client: _cluster.allowed_sysctls(client, self.cluster, unsafe))
        return set()

    def converted(
        self,
        project: Project,
        services: Sequence[str],
        *,
        watching: bool = False,
        image_volumes: Mapping[str, Sequence[str]] | None = None,
        digests: Mapping[str, str] | None = None,
        state: ProjectState | None = None,
    ) -> Conversion:
        """Convert a project for the cluster's current state, and report where `services` will differ from Docker.

        Raises click.ClickException if that is unsafe. The keys below `develop` count only while `watching`.
        """
        state = state or self.run(self.read_state)
        conversion = converted(
            project,
            local=self.site.is_lab,
            node=self.site.node,
            nodes=self.site.nodes,
            current=_site.current(state.services),
            namespace=self.namespace,
            built=dict(digests or {}),
            claims=state.claim_nodes,
            known=state.claims,
            allowed_sysctls=self._allowed_sysctls,
            image_volumes=image_volumes,
            publish=state.may_publish,
        )
        found = findings.concerning(project, conversion.findings, services)
        found = [finding for finding in found if watching or finding.path[2:3] != ("develop",)]
        findings.enforce(project, found, allowed=self.allow_unsupported)
        return conversion

    async def read_state(self, client: AsyncClient) -> ProjectState:
        remover = self.remover(client)
        services, _ = await asyncio.gather(remover.services(), self.read_site(client))
        claims = await remover.claims(services)
        may_publish = self.publish or await _publication.is_confirmed(remover, services)
        volumes = await asyncio.gather(*(_keptclaims.volume_of(client, claim) for claim in claims.existing.values()))
        nodes = {}
        for (name, claim), volume in zip(claims.existing.items(), volumes, strict=True):
            if volume is None:
                nodes[name] = claim["metadata"].get("annotations", {}).get(SELECTED_NODE, "")
            elif inplace.is_in_place(volume):
                nodes[name] = inplace.node_of(volume)
            else:
                nodes[name] = node_of(PersistentVolume.from_dict(volume))
                if _binds.place_of(claim):
                    claims.relocated.add(name)
        return ProjectState(services, claims, nodes, may_publish)

    def runner(self, client: AsyncClient, lock: Lock | None = None) -> ProjectRunner:
        """`lock` is one from `holding`."""
        lock = lock or self.lock
        author = Author(lock.user, lock.identity) if lock else Author()
        return ProjectRunner(client, self.project_name, self.namespace, say, author=author, cluster=self.cluster)


def converted(project: Project, **options: Any) -> Conversion:
    """Convert a project with the options of `convert`. Raises click.ClickException."""
    try:
        return convert(project, **options)
    except OSError as error:
        raise click.ClickException(f"{error.filename}: {error.strerror}") from None
    except ProjectError as error:
        raise click.ClickException(str(error)) from None


def _allow_unsupported(ctx: click.Context, _option: click.Parameter, value: bool) -> None:
    if value and not ctx.resilient_parsing:
        ctx.obj.allow_unsupported = True


allow_unsupported_option = click.option(
    "--allow-unsupported",
    is_flag=True,
    expose_value=False,
    callback=_allow_unsupported,
    help="Continue although the file has keys that are unsafe to ignore.",
)
