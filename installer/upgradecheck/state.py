"""Reads a cluster for the checks. Missing data is recorded, so that an incomplete check cannot pass silently."""

from __future__ import annotations

import asyncio
import json
import re
from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeVar

from installer.flags import Flags
from installer.upgradecheck.hosts import HostFacts
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import KubeObject, Node
from steersman_common.cluster import versions
from steersman_common.network.ipfamilies import host_of
from steersman_common.notfound import ignoring
from steersman_storage import nodepages

K = TypeVar("K", bound=KubeObject)
PAGE_SIZE: Final = 500
PARALLEL_NODES: Final = 16


class Affected(NamedTuple):
    """An object or host that a change affects. `breaks` means that an application is known to stop working."""

    description: str
    breaks: bool = False


@dataclass
class Cluster:
    """A snapshot of a cluster's objects, node statistics and host facts.

    Attributes:
        versions: the builds of the answering member and of all agents.
        members: the address of each member, by name.
        documents: the objects by the plural name of their kind, or why they could not be listed.
        summaries: each node's /stats/summary with its pods' "threads" added, or why it could not be read.
        refused: the objects that this release would not create.
        unvalidated: why `refused` may be incomplete.
        gaps: a message for each piece of data that the current check could not get.
    """

    versions: set[versions.Build]
    members: dict[str, str]
    documents: dict[str, list[Document] | str]
    summaries: dict[str, Document | str] = field(default_factory=dict)
    hosts: dict[str, HostFacts] = field(default_factory=dict)
    gaps: set[str] = field(default_factory=set)
    refused: list[Affected] = field(default_factory=list)
    unvalidated: list[str] = field(default_factory=list)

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

    def summary(self, node: str) -> Document:
        summary = self.summaries.get(node, "the node does not exist")
        if isinstance(summary, str):
            self.gaps.add(f"cannot read the usage of node {node}: {summary}")
            return {}
        return summary

    def facts(self, names: Collection[str]) -> Iterator[tuple[str, HostFacts]]:
        for name in sorted(names):
            if name not in self.hosts:
                self.gaps.add("some hosts were not examined: use --dry-run with --ssh")
            elif self.hosts[name].failure:
                self.gaps.add(f"cannot examine host {name}: {self.hosts[name].failure}")
            else:
                yield name, self.hosts[name]

    def unexamined(self, names: Collection[str], condition: str) -> Iterator[Affected]:
        """Warn about the hosts without facts, so that a check that can only warn is complete without --ssh."""
        if not self.hosts.keys() >= set(names):
            yield Affected(f"any host that was not examined, if {condition}. To find out, use --dry-run with --ssh")

    def member_flags(self) -> Iterator[Flags]:
        for name, facts in self.facts(self.members):
            if (flags := facts.flags("control")) is None:
                self.gaps.add(f"cannot read the flags of member {name}: it has no systemd unit")
            else:
                yield flags

    def agent_flags(self, node: str) -> Flags:
        """Return a node's agent flags, or no flags if they are unknown.

        Unknown flags are not recorded in `gaps`, because the checks read only flags that an old agent cannot have.
        """
        return self.hosts.get(node, HostFacts()).flags("node") or Flags()


def label(kind: str, obj: KubeObject) -> str:
    """An object's name as the arguments of a command."""
    return f"{kind.lower()}/{obj.name}" + (f" -n {obj.namespace}" if obj.namespace else "")


async def read(client: AsyncClient, kinds: dict[str, str]) -> Cluster:
    """Read the nodes, and the objects of `kinds` that match their field selectors. Raises ApiError."""
    status, nodes = await client.cluster_status(), await client.list("nodes")
    members = {member.name: host_of(member.grpc_address) for member in status.members}
    documents = {kind.partition(".")[0]: await _list(client, kind, fields) for kind, fields in kinds.items()}
    running = versions.running(status.version, map(Node.from_dict, nodes))
    cluster = Cluster(running, members, documents | {"nodes": list(nodes)})
    slots = asyncio.Semaphore(PARALLEL_NODES)

    async def read_summary(node: Node) -> None:
        async with slots:
            cluster.summaries[node.name] = await _summary(client, node.name)

    await asyncio.gather(*map(read_summary, cluster.nodes))
    return cluster


async def _summary(client: AsyncClient, node: str) -> Document | str:
    status, summary = await nodepages.read(client, node, "stats/summary")
    if status != 200:
        return summary
    status, metrics = await nodepages.read(client, node, "metrics/cadvisor")
    if status != 200:
        return metrics
    threads = Counter[str]()
    for text, count in re.findall(r"^container_threads\{(.*)\} (\S+)", metrics, re.MULTILINE):
        labels = dict(re.findall(r'(?<!\w)(\w+)="([^"]*)"', text))
        if labels.get("container"):
            threads[f"pod/{labels['pod']} -n {labels['namespace']}"] += int(float(count))
    return {**json.loads(summary), "threads": threads}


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
