"""Reads a cluster for the checks. Missing data is recorded, so that an incomplete check cannot pass silently."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeVar

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import KubeObject, Node
from steersman_common.cluster import versions
from steersman_common.network.ipfamilies import host_of
from steersman_common.notfound import ignoring
from steersman_installer.flags import Flags
from steersman_installer.upgradecheck.hosts import HostFacts

K = TypeVar("K", bound=KubeObject)
PAGE_SIZE: Final = 500
NOT_EXAMINED: Final = "some hosts were not examined: use --dry-run with --ssh"


class Affected(NamedTuple):
    """An object or host that a change affects. `breaks` means that an application is known to stop working."""

    description: str
    breaks: bool = False


@dataclass
class Cluster:
    """A snapshot of a cluster's objects and host facts.

    Attributes:
        member_version: the version of the member that answered.
        members: the address of each member, by name.
        documents: the objects by the plural name of their kind, or why they could not be listed.
        enforcing_namespaces: see `access.enforcing_namespaces`.
        gaps: a message for each piece of data that the current check could not get.
    """

    member_version: str
    members: dict[str, str]
    documents: dict[str, list[Document] | str]
    hosts: dict[str, HostFacts] = field(default_factory=dict)
    gaps: set[str] = field(default_factory=set)
    enforcing_namespaces: set[str] = field(default_factory=set)

    def all(self, plural: str) -> list[Document]:
        documents = self.documents[plural]
        if isinstance(documents, str):
            self.gaps.add(f"cannot list {plural}: {documents}")
            return []
        return documents

    def views(self, plural: str, view: type[K]) -> list[K]:
        return [view.from_dict(document) for document in self.all(plural)]

    @property
    def nodes(self) -> list[Node]:
        return self.views("nodes", Node)

    @property
    def versions(self) -> set[versions.Build]:
        return versions.running(self.member_version, self.nodes)

    def facts(self, names: Collection[str]) -> Iterator[tuple[str, HostFacts]]:
        for name in sorted(names):
            if name not in self.hosts:
                self.gaps.add(NOT_EXAMINED)
            elif self.hosts[name].failure:
                self.gaps.add(f"cannot examine host {name}: {self.hosts[name].failure}")
            else:
                yield name, self.hosts[name]

    def member_flags(self) -> Iterator[Flags]:
        for name, facts in self.facts(self.members):
            if (flags := facts.flags("control")) is None:
                self.gaps.add(f"cannot read the flags of member {name}: it has no systemd unit")
            else:
                yield flags


def label(kind: str, obj: KubeObject) -> str:
    """An object's name as the arguments of a command."""
    return f"{kind.lower()}/{obj.name}" + (f" -n {obj.namespace}" if obj.namespace else "")


async def read(client: AsyncClient, kinds: dict[str, str]) -> Cluster:
    """Read the nodes, and the objects of `kinds` that match their field selectors. Raises ApiError."""
    status, nodes = await client.cluster_status(), await client.list("nodes")
    members = {member.name: host_of(member.grpc_address) for member in status.members}
    documents = {kind.partition(".")[0]: await _list(client, kind, fields) for kind, fields in kinds.items()}
    return Cluster(status.version, members, documents | {"nodes": list(nodes)})


async def _list(client: AsyncClient, kind: str, fields: str) -> list[Document] | str:
    documents: list[Document] = []
    try:
        async for page in pages(client, kind, fields):
            documents += page
    except ApiError as error:
        return error.message
    return documents


async def pages(
    client: AsyncClient, kind: str, fields: str = "", size: int = PAGE_SIZE
) -> AsyncIterator[list[Document]]:
    """Yield a kind's objects in all namespaces. A kind that the cluster does not serve has none. Raises ApiError."""
    token = ""
    with ignoring("NotFound"):
        while True:
            page = await client.list(kind, fields=fields, limit=size, continue_token=token)
            yield list(page)
            if not (token := page.continue_token):
                return
