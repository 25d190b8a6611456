"""The options of `steer compose`, and the project that they name.

A command asks for what it needs with `passed`, and imports only that. Each class extends the one before it:

    Options       reads the Compose files
    Selection     finds the project in the cluster
    Control       holds the project's lock, and stops or removes services
    Invocation    converts the project, and releases it
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from functools import cached_property, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from steersman_cli.framework.session import R, Session

if TYPE_CHECKING:
    from steersman_cli.compose.loading.project import Project


@dataclass
class Options:
    """The options of `steer compose`. `named` are the services on its command line."""

    session: Session
    files: tuple[Path, ...]
    name: str
    profiles: tuple[str, ...]
    env_files: tuple[Path, ...]
    named: tuple[str, ...] = ()
    allow_unsupported: bool = False

    @classmethod
    def passed(cls, command: Callable[..., R]) -> Callable[..., R]:
        """Decorate a command, so that its first argument is an instance of this class."""

        @click.pass_obj
        @wraps(command)
        def with_instance(options: Options, /, **parameters: Any) -> R:
            return command(cls(**vars(options)), **parameters)

        return with_instance

    def select(self, services: Sequence[str]) -> tuple[str, ...]:
        """Return the named services of the Compose file with their steps, or all enabled services.

        Call this before reading `project`, because naming a service enables it.
        """
        self.named = tuple(services)
        check_known(services, self.project.all_services)
        return self.project.with_steps(self.named) or tuple(self.project.services)

    @cached_property
    def project(self) -> Project:
        from steersman_cli.compose.loading.project import ProjectError, load  # noqa: PLC0415 - slower than all of `ps`

        try:
            return load(
                self.files, name=self.name, profiles=self.profiles, env_files=self.env_files, services=self.named
            )
        except ProjectError as error:
            raise click.ClickException(str(error)) from None


def check_known(services: Sequence[str], known: Collection[str]) -> None:
    for name in services:
        if name not in known:
            raise click.ClickException(f"no such service: {name}; the project's services are {', '.join(known)}")
