"""What a command acts on: a project in a cluster, and some services of a release."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.compose.releases._objects import Objects
from steersman_cli.compose.releases._removal import Remover

Dependencies = Mapping[str, Mapping[str, Document]]  # each service's `depends_on`


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """Which services of a release a command acts on.

    Attributes:
        started: in dependency order. The following four are among these.
        kept: they are started with the configuration that they have.
        forced: they get new containers even if nothing has changed.
        stopped: they get the release's configuration, but do not run.
        on_trial: they must stay healthy for their `monitor` period.
        awaited: they must become healthy, or complete.
        routed: their names, ports and hosts become the release's.
        leaving: they are removed.
        order: replaces the release's dependencies for the first start. Exited containers then get a second one.
        annotations: for the workloads. They are no part of the release.
        is_first: the project has no earlier release, so each service is published as it starts, as with Docker.
        is_rollback: the hosts keep the restrictions that they have.
    """

    started: Sequence[str] = ()
    kept: Collection[str] = ()
    forced: Collection[str] = ()
    stopped: Collection[str] = ()
    on_trial: Collection[str] = ()
    awaited: Collection[str] = ()
    routed: Collection[str] = ()
    leaving: Collection[str] = ()
    order: Dependencies | None = None
    annotations: Mapping[str, str] = field(default_factory=dict)
    is_first: bool = False
    is_rollback: bool = False
    ignores_failed_dependencies: bool = False
    quiet: bool = False


@dataclass(frozen=True, slots=True)
class Target:
    """A project in a cluster. `objects` must be loaded."""

    client: AsyncClient
    project: str
    namespace: str
    remover: Remover
    objects: Objects
    say: Callable[[str], None]
