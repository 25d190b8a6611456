"""Chooses the nodes on which a restore creates volumes. The data is always saved: if no node fits its pods, that is a warning.

The workloads may not exist yet, so those in the backup count too. Among the nodes that fit, the choice does not depend
on their load, so a repeated restore finds the data that it has already sent.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Node
from steersman_storage.backup.selection import of_kind
from steersman_storage.volumes.companions import WORKLOADS, ClaimUsers, claims_of
from steersman_storage.volumes.orphaned import VolumeError
from steersman_storage.volumes.placement import Fit, NodeFinder, ready_node


@dataclass(frozen=True, slots=True)
class Request:
    """A claim that needs a node.

    Attributes:
        saved_claim: the claim whose data it gets.
        home: the node that had the data. It is preferred.
        attempted: the node to which an interrupted restore has sent the data.
    """

    claim: str
    saved_claim: str
    home: str
    attempted: str | None = None
    is_shared: bool = False
    needs_btrfs: bool = False


@dataclass(slots=True)
class Destinations:
    """The choices of one restore. Each is made once, for all claims of a pod.

    Attributes:
        is_single_claim: whether the pod's other claims stay where they are, even if the user has named a node.
    """

    is_single_claim: bool = False
    _chosen: dict[str, str] = field(default_factory=dict)  # by claim

    async def choose(
        self,
        client: AsyncClient,
        request: Request,
        saved: Sequence[Document],
        target: str | None,
        warn: Callable[[str], None],
    ) -> Node:
        """`saved` has the backup's objects, and `target` is the user's choice. Raises ApiError, VolumeError."""
        if request.claim in self._chosen:
            nodes = {node.name: node for node in (await client.list(Node)).items}
            return ready_node(nodes, self._chosen[request.claim])
        finder = await NodeFinder.read(client, [request.claim, *self._chosen])
        if target is not None:
            ready_node(finder.nodes, target)
        finder.users = _with_saved(finder.users, saved, request)
        for claim, node in self._chosen.items():
            finder.place([claim], node)
        claims = {request.claim}
        if not request.is_shared:
            claims |= self._companions(finder, request.claim, follow=target is not None and not self.is_single_claim)
        if not (ready := finder.last_resorts(claims)):
            raise VolumeError("no node is Ready: see `steer get nodes`")
        if request.is_shared:
            self._chosen[request.claim] = target or ready[0]
            return finder.nodes[target or ready[0]]
        fit = await finder.fit(claims, needs_btrfs=request.needs_btrfs)
        node = target or _preferred(await _candidates(finder, fit, claims, request), request, saved)
        if warning := fit.warning(claims, node):
            warn(warning)
        self._chosen |= dict.fromkeys(claims, node)
        return finder.nodes[node]

    def _companions(self, finder: NodeFinder, claim: str, *, follow: bool) -> set[str]:
        """Return the other claims of a claim's pods that have no node yet, or that `follow` it to the user's node."""
        claims = {claim}
        while True:
            others = {key for pod in finder.users.all_of(claims) for key in claims_of(pod)} - claims - set(self._chosen)
            others = {key for key in others if key not in finder.homes or (follow and finder.homes[key])}
            if not others:
                return claims
            claims |= others


async def _candidates(finder: NodeFinder, fit: Fit, claims: set[str], request: Request) -> list[str]:
    """Return the nodes that fit. If all are busy, return those that the pods' selectors and tolerations allow."""
    ready = finder.last_resorts(claims)
    if not fit.pods and request.home in ready:
        return [request.home]
    if not fit.nodes:
        fit = await finder.fit_when_idle(claims, needs_btrfs=request.needs_btrfs)
    if fit.nodes and not fit.doubt:
        return sorted(fit.nodes)
    has_placed_companion = any(finder.homes.get(key) for pod in fit.pods for key in claims_of(pod) - claims)
    return [request.home] if request.home in ready and not has_placed_companion else ready[:1]


def _preferred(candidates: Sequence[str], request: Request, saved: Sequence[Document]) -> str:
    for node in (request.attempted, request.home):
        if node is not None and node in candidates:
            return node
    # The volumes of one lost node stay together, and those of several nodes are spread.
    saved_nodes = sorted({request.home, *(node["metadata"]["name"] for node in of_kind(saved, "Node"))})
    return candidates[saved_nodes.index(request.home) % len(candidates)]


def _with_saved(users: ClaimUsers, saved: Sequence[Document], request: Request) -> ClaimUsers:
    """Add the backup's pods, and its workloads that do not exist, as if they were in the claim's namespace."""
    origin, namespace = (key.partition("/")[0] for key in (request.saved_claim, request.claim))

    def documents(kind: str) -> list[Document]:
        own = [
            document
            for document in saved
            if f"{document['apiVersion']}/{document['kind']}" == kind
            and document["metadata"].get("namespace") == origin
        ]
        return [document | {"metadata": document["metadata"] | {"namespace": namespace}} for document in own]

    def identity(document: Document) -> tuple[str, str, str]:
        return document["kind"], document["metadata"]["namespace"], document["metadata"]["name"]

    existing = set(map(identity, users.workloads))
    workloads = list(users.workloads)
    for kind in WORKLOADS:
        workloads += [each for each in documents(kind) if identity(each) not in existing]
    return replace(users, workloads=workloads, saved_pods=documents("v1/Pod"))
