"""The state that commands share (cluster, namespace, client), and the resolution of resource names."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

import click

from steersman import config as configuration
from steersman._client.reads import Reads
from steersman._contexts import Login, kubectl_files
from steersman._kinds import find_kind
from steersman.transport import Transport
from steersman.v1 import objects_pb2 as pb
from steersman_cli.framework.onechange import CommandTransport, OpenChange
from steersman_cli.framework.process import program

if TYPE_CHECKING:
    from steersman.client import AsyncClient

R = TypeVar("R")
FIELD_MANAGER = "steer"  # the default field manager of commands
# Timeout of the first connection. A failed leader is replaced well within this time, and users should not wait longer
# by default.
CONNECT_TIMEOUT_S = 5.0


@dataclass(slots=True)
class Session:
    """The global options of one invocation, and a cache of the kinds that the cluster serves."""

    is_simulated: ClassVar[bool] = False  # whether it works on a copy of the cluster, with its output hidden

    cluster: str = ""
    namespace: str = ""
    config: Path | None = None
    timeout: float = 30.0
    acting: tuple[tuple[str, str], ...] = ()  # metadata for impersonation
    has_connection_flags: bool = False  # whether the command line has --server, --token or a TLS flag
    explicit_namespace: bool = field(init=False)  # whether the command line sets the namespace
    _kinds: list[pb.KindInfo] = field(default_factory=list)
    _change: OpenChange = field(default_factory=OpenChange)

    def __post_init__(self) -> None:
        self.explicit_namespace = bool(self.namespace)

    def run(self, work: Callable[[AsyncClient], Awaitable[R]]) -> R:
        """Run `work` with a connected client. The writes of all runs are one change.

        Raises ConfigError and ApiError, which `main` shows.
        """

        async def with_client() -> R:
            async with self.connect() as client:
                self.join_change(client)
                return await work(client)

        return asyncio.run(with_client())

    def join_change(self, client: AsyncClient) -> None:
        """Make a client's writes part of the same change as those of `run`."""
        if isinstance(client.transport, CommandTransport):
            client.transport.change = self._change

    def end_change(self) -> None:
        """Let the next write start another change."""
        self._change.revision = 0

    def read(self, work: Callable[[Reads], Awaitable[R]]) -> R:
        """Like `run`, with only the client's calls that read objects. The command then starts sooner."""

        async def with_client() -> R:
            client = self.connect_for_reading()
            try:
                return await work(client)
            finally:
                await client.transport.close()

        return asyncio.run(with_client())

    def call(self, service: str, method: str, request: Any) -> Any:
        """Make one gRPC call, and return its response."""
        return self.run(lambda client: client.transport.unary(service, method, request, timeout=self.timeout))

    def registry_config(self) -> configuration.ClusterConfig:
        """The configuration for the cluster's image registry, with the identity of --as. Raises ConfigError."""
        cluster = configuration.load(self.config, self.cluster)
        if not self.acting:
            return cluster
        return replace(cluster, login=replace(cluster.login or Login({}, None, (), ""), impersonation=self.acting))

    def connect(self) -> AsyncClient:
        """A new client, whose writes are recorded as one change. Raises ConfigError."""
        from steersman.client import AsyncClient  # noqa: PLC0415 - `read` does without it

        transport = self._transport()
        return AsyncClient(transport, namespace=self.namespace, field_manager=FIELD_MANAGER, lossless=False)

    def connect_for_reading(self) -> Reads:
        """A new client for `read`. Raises ConfigError."""
        transport = self._transport()
        return Reads(transport, namespace=self.namespace, lossless=False)

    def _transport(self) -> Transport:
        """Load the configuration, and take its namespace unless the command line has one."""
        cluster = configuration.load(self.config, self.cluster)
        self.namespace = self.namespace or cluster.namespace
        return CommandTransport.from_config(
            cluster, metadata=self.acting, limit_s=self.timeout, patience_s=CONNECT_TIMEOUT_S
        )

    async def kinds(self, client: Reads) -> list[pb.KindInfo]:
        """Return the served kinds. The result is cached."""
        if not self._kinds:
            self._kinds = list(await client.kinds(timeout=self.timeout))
        return self._kinds

    async def kind(self, client: Reads, name: str, api_version: str = "") -> pb.KindInfo:
        """Resolve a plural, singular, short name or Kind, optionally written as NAME.GROUP or NAME.VERSION.GROUP.

        Raises:
            click.ClickException: the cluster has no such kind, or not in the requested `api_version`.
        """
        if info := find_kind(name, await self.kinds(client), api_version):
            return info
        suffix = f" in {api_version}" if api_version else ""
        raise click.ClickException(f'the server doesn\'t have a resource type "{name}"{suffix}')


@dataclass(frozen=True, slots=True)
class Target:
    """A resource type and the selected names. No names means all objects of the type."""

    info: pb.KindInfo
    names: tuple[str, ...] = ()

    @property
    def type(self) -> pb.Type:
        return pb.Type(api_version=self.info.api_version, kind=self.info.kind)

    @property
    def key(self) -> str:
        """`api_version/Kind`, as the client's string kinds are written."""
        return f"{self.info.api_version}/{self.info.kind}"

    @property
    def resource(self) -> str:
        """The plural name with its API group, such as `deployments.apps` or `pods`."""
        return qualified(self.info.plural, self.info.api_version)


def default_kubeconfig() -> Path:
    """The kubeconfig that `--context` refers to. Raises click.UsageError if there is none."""
    files = kubectl_files()
    if not any(Path(file).is_file() for file in files.split(os.pathsep)):
        raise click.UsageError(f"--context needs a kubeconfig, but {files} does not exist. Did you mean --cluster?")
    return Path(files)


def qualified(name: str, api_version: str) -> str:
    """A resource or kind name with its group, as kubectl prints it."""
    group = api_version.rpartition("/")[0]
    return f"{name}.{group}" if group else name


def label_of(api_version: str, kind: str, name: str) -> str:
    """Format an object's name as kubectl does, such as `deployment.apps/web` or `pod/web-1`."""
    return f"{qualified(kind.lower(), api_version)}/{name}"


async def targets(session: Session, client: Reads, words: Sequence[str]) -> list[Target]:
    """Read `pods`, `pods a b`, `pod/a deploy/b`, `pods,services`, `all` as kubectl does.

    Raises:
        click.UsageError: no type is named, or the forms are mixed.
    """
    if not words:
        raise click.UsageError(
            f'You must specify the type of resource to get. Use "{program()} api-resources" for a complete list of '
            f"supported resources."
        )
    if any("/" in word for word in words):
        if not all("/" in word for word in words):
            raise click.ClickException(
                "there is no need to specify a resource type as a separate argument when passing arguments in resource/name form "
                f"(e.g. '{program()} get resource/<resource_name>' instead of '{program()} get resource resource/<resource_name>'"
            )
        selected = []
        for word in words:
            kind, _, name = word.partition("/")
            if not kind or not name or "/" in name:
                raise click.ClickException("arguments in resource/name form must have a single resource and name")
            selected.append(Target(await session.kind(client, kind), (name,)))
        return selected
    names = tuple(words[1:])
    result = []
    for word in filter(None, words[0].split(",")):
        if word == "all":
            result += [Target(info, names) for info in await session.kinds(client) if "all" in info.categories]
        else:
            result.append(Target(await session.kind(client, word), names))
    return result


def namespace_for(info: pb.KindInfo, session: Session, *, everywhere: bool = False) -> str:
    return "" if everywhere or not info.namespaced else session.namespace


async def single_target(session: Session, client: Reads, words: Sequence[str]) -> tuple[Target, str]:
    """Exactly one object: `deploy/web` or `deploy web`."""
    selected = await targets(session, client, words)
    names = [(target, name) for target in selected for name in target.names]
    if len(names) != 1:
        raise click.UsageError("specify exactly one object, such as `deploy/web` or `deploy web`")
    return names[0]
