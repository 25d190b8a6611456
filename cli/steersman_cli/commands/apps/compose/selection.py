"""The project and the namespace that the options of `steer compose` select.

This is all that the commands which change no object need. It imports neither the loader nor the conversion, which would take
longer than such a command does.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

import click

from steersman import config as configuration
from steersman._client.reads import Reads
from steersman.errors import ApiError
from steersman_cli.commands.apps.compose.options import Options, check_known
from steersman_cli.compose.conversion._claims import PROJECT, object_name
from steersman_cli.compose.loading import naming
from steersman_cli.compose.loading.naming import CONTEXT_KEY
from steersman_cli.compose.releases import _states
from steersman_cli.compose.releases._advice import compose_command
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import R
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command

if TYPE_CHECKING:
    from steersman.client import AsyncClient


def say(text: str) -> None:
    """Print progress."""
    print_line(text, err=True)


class Selection(Options):
    """A project in its cluster."""

    def check_services(self, services: Sequence[str], existing: Collection[str]) -> None:
        """Raise click.ClickException for a service that is neither among the `existing` ones nor in the Compose file."""
        if all(name in existing for name in services):
            return
        has_file = bool(self.files or naming.default_files())
        if not has_file and not existing:
            raise click.ClickException(f"project {self.project_name} has no services in namespace {self.namespace}")
        check_known(services, dict.fromkeys((*sorted(existing), *(self.project.all_services if has_file else ()))))

    @cached_property
    def project_name(self) -> str:
        """The project's name. This loads the project only if the name depends on it."""
        if "project" in vars(self):
            return self.project.name
        return naming.literal_name(self.files, self.name, self.env_files) or self.project.name

    @cached_property
    def namespace(self) -> str:
        """The namespace from --namespace, or else the namespace named after the project.

        A user without a role there gets the context's namespace if the project is already in it, and otherwise an error.
        """
        self._check_context()
        if self.session.explicit_namespace:
            return self.session.namespace
        usual = object_name(self.project_name)
        try:
            own = configuration.load(self.session.config, self.session.cluster).namespace
            if own in ("default", usual):
                return usual
            return self.session.read(lambda client: self._usual_or_own(client, usual, own))
        except (configuration.ConfigError, ApiError):  # the command itself reports these
            return usual

    def _check_context(self) -> None:
        """Refuse to act on another cluster than Uncloud's `x-context` names, unless the command line chooses it."""
        is_loaded = "project" in vars(self)
        if self.session.cluster or not (is_loaded or (not self.name and naming.may_have_context(self.files))):
            return
        wanted = self.project.document.get(CONTEXT_KEY)
        if not wanted or not isinstance(wanted, str):  # as for Uncloud, a mapping is only a place for YAML anchors
            return
        current = configuration.load(self.session.config).name
        if current != wanted:
            raise click.ClickException(
                f"{self.project.line(CONTEXT_KEY)}: {CONTEXT_KEY} names the cluster {wanted}, but the current one is "
                f"{current}. Choose one with `{shell_command('steer --cluster {} compose', wanted)}`, or change the key"
            )

    async def _usual_or_own(self, client: Reads, usual: str, own: str) -> str:
        with ignoring("Forbidden"):
            await client.list("pods", usual, limit=1)
            return usual
        for kind in (*_states.WORKLOADS, "persistentvolumeclaims"):  # only the claims remain after `down`
            if (await client.list(kind, own, labels=f"{PROJECT}={self.project_name}")).items:
                return own
        raise click.ClickException(
            f"project {self.project_name} belongs in namespace {usual}, where you may not list pods. Ask for a role "
            f"there, or start a separate copy in your own namespace with `{shell_command('steer -n {} compose up', own)}`"
        )

    def command(self, template: str, *values: object) -> str:
        """Return a Compose command for this project."""
        return compose_command(self.project_name, self.namespace, template, *values)

    def read(self, work: Callable[[Reads], Awaitable[R]]) -> R:
        """Run `work` with a client that only reads, for the project's namespace."""
        self.session.namespace = self.namespace
        return self.session.read(work)

    def run(self, work: Callable[[AsyncClient], Awaitable[R]]) -> R:
        """Run `work` with a client for the project's namespace."""
        self.session.namespace = self.namespace
        return self.session.run(work)

    async def containers(self, client: Reads) -> list[_states.Container]:
        """The project's containers, by service and then by age."""
        return await _states.containers(client, self.namespace, self.project_name)

    async def services(self, client: Reads) -> dict[str, _states.Service]:
        """The project's services that exist in the cluster, by name."""
        return await _states.services(client, self.namespace, self.project_name)

    async def running(self, client: Reads, service: str, index: int | None = None) -> list[_states.Container]:
        """The running containers of a service, or the one with this number. Raises click.ClickException if none runs."""
        containers = [
            container
            for container in await self.containers(client)
            if container.service == service and container.state == "running" and not container.is_one_off
        ]
        if not containers:
            existing = await self.services(client)
            self.check_services([service], existing)
            raise click.ClickException(await self.absence(client, service, existing.get(service)))
        if index is not None and index > len(containers):
            raise click.ClickException(f"service {service} has no container {index}: {len(containers)} are running")
        return containers if index is None else [containers[index - 1]]

    async def absence(self, client: Reads, name: str, service: _states.Service | None) -> str:
        """Say why a service has no running container, and what to do."""
        if service is None:
            return f"service {name} is not running in namespace {self.namespace}: start it with `{self.command('up')}`"
        start = service.command("start {}", name)
        if await _states.asleep(client, self.namespace, [service]):
            return f"service {name} is asleep: a request wakes it, and so does `{start}`"
        why = shell_command("steer why -n {} {}/{}", self.namespace, service.workload["kind"].lower(), service.name)
        for container in service.containers:
            if container.state == "unknown":
                return f"the state of service {name} is {container.summary}: see `{why}`"
        if service.is_stopped or service.has_succeeded:
            return f"service {name} is not running: start it with `{start}`"
        if service.containers and all(container.state == "exited" for container in service.containers):
            return f"service {name} is not running: start it with `{start}`, or see `{why}`"
        return f"service {name} is not running: see `{why}`"
