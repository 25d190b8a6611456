"""Chooses the nodes on which a restore creates volumes. The data is always saved: if no node fits its pods, that is a warning.

The workloads may not exist yet, so those in the backup count too. Among the nodes that fit, the choice does not depend
on their load, so a repeated restore finds the data that it has already sent.

`_best_node` has all rules in the order in which they apply, unless the user has named a node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Node
from steersman_storage.backup.contents.selection import of_kind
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
        if not any(node.ready for node in finder.nodes.values()):
            raise VolumeError("no node is Ready: see `steer get nodes`")
        finder.users = _with_saved(finder.users, saved, request)
        for claim, node in self._chosen.items():
            finder.place([claim], node)

        if request.is_shared:  # every node has its data, so the choice binds no pod and no other claim
            claims = {request.claim}
            node = target or finder.last_resorts(claims)[0]
        else:
            moves_companions = target is not None and not self.is_single_claim
            claims = self._with_companions(finder, request.claim, moves_companions=moves_companions)
            fit = await finder.fit(claims, needs_btrfs=request.needs_btrfs)
            node = target or await _best_node(finder, fit, claims, request, saved)
            if warning := fit.warning(claims, node):
                warn(warning)
        self._chosen |= dict.fromkeys(claims, node)
        return finder.nodes[node]

    def _with_companions(self, finder: NodeFinder, claim: str, *, moves_companions: bool) -> set[str]:
        """Return a claim, and the claims that must go to the same node because they share a pod with it."""

        def goes_along(key: str) -> bool:
            if key in self._chosen:
                return False
            if key not in finder.homes:  # it has no volume yet, or only one on a deleted node
                return True
            is_tied_to_a_node = bool(finder.homes[key])
            return moves_companions and is_tied_to_a_node

        claims = {claim}
        while True:  # a companion's other pods can have further claims
            others = _other_claims(finder.users.all_of(claims), claims)
            companions = set(filter(goes_along, others))
            if not companions:
                return claims
            claims |= companions


async def _best_node(
    finder: NodeFinder, fit: Fit, claims: set[str], request: Request, saved: Sequence[Document]
) -> str:
    """Return the node for a request's claim and its companions. `fit` says where their pods could run now."""
    ready = finder.last_resorts(claims)

    # 1. Without a pod, nothing speaks against the node that had the data.
    if not fit.pods and request.home in ready:
        return request.home

    # 2. A node that fits the pods. If all are too busy now, one that their selectors and tolerations allow.
    if not fit.nodes:
        fit = await finder.fit_when_idle(claims, needs_btrfs=request.needs_btrfs)
    if fit.nodes and not fit.doubt:
        if request.attempted is not None and request.attempted in fit.nodes:
            return request.attempted
        if request.home in fit.nodes:
            return request.home
        # The volumes of one lost node stay together, and those of several nodes are spread.
        saved_nodes = sorted({request.home, *(node["metadata"]["name"] for node in of_kind(saved, "Node"))})
        return sorted(fit.nodes)[saved_nodes.index(request.home) % len(fit.nodes)]

    # 3. No node is known to fit. The node that had the data, unless the pods' other claims tie them to a node.
    pods_are_tied = any(finder.homes.get(key) for key in _other_claims(fit.pods, claims))
    if request.home in ready and not pods_are_tied:
        return request.home

    # 4. Any Ready node. The one with the pods' other claims comes first.
    return ready[0]


def _other_claims(pods: Iterable[Document], claims: set[str]) -> set[str]:
    return {key for pod in pods for key in claims_of(pod)} - claims


def _with_saved(users: ClaimUsers, saved: Sequence[Document], request: Request) -> ClaimUsers:
    """Add the backup's pods, and its workloads that do not exist, as if they were in the claim's namespace."""
    origin = request.saved_claim.partition("/")[0]
    namespace = request.claim.partition("/")[0]

    def documents(kind: str) -> list[Document]:
        copies = []
        for document in saved:
            metadata = document["metadata"]
            if f"{document['apiVersion']}/{document['kind']}" == kind and metadata.get("namespace") == origin:
                copies.append(document | {"metadata": metadata | {"namespace": namespace}})
        return copies

    def identity(document: Document) -> tuple[str, str, str]:
        return document["kind"], document["metadata"]["namespace"], document["metadata"]["name"]

    existing = set(map(identity, users.workloads))
    workloads = list(users.workloads)
    for kind in WORKLOADS:
        workloads += [workload for workload in documents(kind) if identity(workload) not in existing]
    return replace(users, workloads=workloads, saved_pods=documents("v1/Pod"))
