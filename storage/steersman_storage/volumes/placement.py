"""Asks the scheduler on which nodes the pods of some claims could run. Every command that chooses a volume's node asks this.

The scheduler knows only the pods that have a node. So the pods that will start beside their volumes are sent along: the
other pods of a stopped StatefulSet, or those whose claims the same command has just placed. A pod's other claims stay in
the question too, so the answer is the node that has them.

Callers add their own rules for room and for existing copies, and decide what happens if no node fits.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1.scheduling_pb2 import FitRequest
from steersman_common.nodes.recovery import recover_command
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover
from steersman_common.volumes.listing import compare
from steersman_storage.volumes.companions import ClaimUsers, claims_of, is_finished, read_users
from steersman_storage.volumes.orphaned import VOLUMES, VolumeError

CALL_TIMEOUT_S: Final = 30.0
MAX_ASSUMED: Final = 900  # the scheduler takes 1,000 pods in one call
ANY_POD: Final = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "any", "namespace": "default"},
    "spec": {"containers": [{"name": "any"}]},
}


@dataclass(frozen=True, slots=True)
class Fit:
    """Where some pods could run.

    Attributes:
        nodes: the Ready nodes that fit, the best first. For claims without pods they are sorted by name, so that
            repeated commands agree.
        refusal: why there is none.
        doubt: why `nodes` is only a guess.
    """

    pods: Sequence[Document]
    nodes: list[str]
    refusal: str = ""
    doubt: str = ""

    @property
    def subject(self) -> str:
        """Such as "the pod shop/db-0"."""
        names = [f"{pod['metadata']['namespace']}/{pod['metadata']['name']}" for pod in self.pods]
        return f"the pod{'s' if len(names) > 1 else ''} {', '.join(names)}" if names else "a pod"

    def warning(self, claims: Iterable[str], node: str) -> str:
        """Return what the user must know if the claims go to a node, or ""."""
        placed = f"the data of {', '.join(sorted(claims))} goes to {node}"
        if self.doubt:
            return f"{placed}, but it was not checked that a pod can use it there: {self.doubt}"
        if node in self.nodes or not self.pods:
            return ""
        reason = f"The nodes that fit: {', '.join(self.nodes)}" if self.nodes else self.refusal
        return f"{placed}, where {self.subject} cannot be scheduled now. {reason}"


class NodeFinder:
    """Answers for one group of claims after another. The pods of a `lost_node` count as deleted."""

    def __init__(
        self,
        client: AsyncClient,
        nodes: Sequence[Document],
        volumes: Sequence[Document],
        users: ClaimUsers,
        lost_node: str = "",
    ) -> None:
        self.nodes = {node.name: node for node in map(Node.from_dict, nodes)}
        self.users = users
        self._client = client
        self._lost_node = lost_node
        self._placed: dict[str, str] = {}  # the node of each claim that this command has placed
        # The node of each bound claim, or "" if its volume is not tied to one. A claim on a deleted node is left out.
        self.homes: dict[str, str] = {}
        places = {volume.name: volume.node for volume in compare(volumes, nodes, {})}
        for volume in volumes:
            claim, home = volume["spec"].get("claimRef") or {}, places.get(volume["metadata"]["name"], "")
            is_bound = "uid" in claim and volume.get("status", {}).get("phase") not in ("Released", "Failed")
            if is_bound and (not home or home in self.nodes):
                self.homes[f"{claim['namespace']}/{claim['name']}"] = home

    @classmethod
    async def read(cls, client: AsyncClient, claims: Iterable[str]) -> NodeFinder:
        """Read what is needed to place these claims. Raises ApiError."""
        users = await read_users(client, {key.partition("/")[0] for key in claims if "/" in key})
        return cls(client, (await client.list("nodes")).items, (await client.list(VOLUMES)).items, users)

    def place(self, claims: Iterable[str], node: str) -> None:
        """Count the pods of these claims as running on a node."""
        self._placed |= dict.fromkeys(claims, node)

    async def fit(self, claims: set[str], *, needs_btrfs: bool = False) -> Fit:
        """Return where all pods of these claims could run, and leave room for those that wait. Raises ApiError."""
        return await self.fit_pods(self.users.all_of(claims), claims, needs_btrfs=needs_btrfs)

    async def fit_when_idle(self, claims: set[str], *, needs_btrfs: bool = False) -> Fit:
        """Like `fit`, but as if no other pod existed. Raises ApiError."""
        pods = []
        for pod in self.users.all_of(claims):
            spec = {key: pod["spec"][key] for key in ("nodeSelector", "tolerations", "volumes") if key in pod["spec"]}
            spec["affinity"] = {"nodeAffinity": pod["spec"].get("affinity", {}).get("nodeAffinity")}
            metadata = {key: pod["metadata"][key] for key in ("name", "namespace")}
            pods.append(pod | {"metadata": metadata, "spec": spec | {"containers": [{"name": "any"}]}})
        return await self.fit_pods(pods, claims, needs_btrfs=needs_btrfs, spares_waiting=False)

    async def fit_pods(
        self, pods: Sequence[Document], claims: set[str], *, needs_btrfs: bool = False, spares_waiting: bool = True
    ) -> Fit:
        """Return where some pods could run if these claims went along. Raises ApiError."""
        request = FitRequest(
            pods=[self._encoded(pod, claims) for pod in pods or [ANY_POD]],
            assumed=self._assumed(pods, claims, spares_waiting=spares_waiting)[:MAX_ASSUMED],
            lost_node=self._lost_node,
        )
        doubt = f"you may not list the kinds {', '.join(self.users.unreadable)}" if self.users.unreadable else ""
        try:
            answer = await self._client.transport.unary("Scheduling", "Fit", request, timeout=CALL_TIMEOUT_S)
        except ApiError as error:
            if error.reason not in ("Forbidden", "MethodNotAllowed"):
                raise
            names, refusal = self.last_resorts(claims), "No other node is Ready"
            if pods:
                doubt = f"the scheduler cannot be asked ({error.message})"
            else:
                names = [name for name in names if not self.nodes[name].spec.taints] or names
        else:
            names = list(answer.nodes) if pods else sorted(answer.nodes)
            refusal = answer.refused.rstrip(".") or f"It fits only on {', '.join(names)}"
        usable = [name for name in names if name in self.nodes and self.nodes[name].ready]
        if names and not usable:
            refusal += ", which is not Ready"
        elif usable and needs_btrfs:
            refusal = f"There is no Btrfs for a replicated volume on {', '.join(usable)}"
            usable = [name for name in usable if failover.FEATURE in self.nodes[name].status.declared_features]
        return Fit(pods, usable, "" if usable else refusal, doubt)

    def last_resorts(self, claims: set[str]) -> list[str]:
        """Return the Ready nodes, for data that needs a place although the scheduler names none.

        The node with the other claims of the same pods comes first, and nodes with taints come last.
        """
        homes = self.homes | self._placed
        beside = {homes.get(key) for pod in self.users.of(claims) for key in claims_of(pod) - claims}
        ready = [node for node in self.nodes.values() if node.ready and node.name != self._lost_node]
        ready.sort(
            key=lambda node: (node.name not in beside, node.spec.unschedulable, bool(node.spec.taints), node.name)
        )
        return [node.name for node in ready]

    def _assumed(self, pods: Sequence[Document], claims: set[str], *, spares_waiting: bool) -> list[FitRequest.Assumed]:
        """Return the other pods that will start beside their volumes, and that the scheduler does not count yet."""
        homes = dict(self._placed)
        if spares_waiting:
            namespaces = {key.partition("/")[0] for key in claims}
            for key, node in self.homes.items():
                if node and self.nodes[node].ready and key.partition("/")[0] in namespaces:
                    homes.setdefault(key, node)
        for pod in self.users.pods:
            node = pod["spec"].get("nodeName")
            if node and not is_finished(pod):
                for key in claims_of(pod):
                    if homes.get(key) == node:
                        del homes[key]
        assumed = []
        for pod in self.users.of(set(homes) - claims):
            used = claims_of(pod)
            if not used & claims and (used & self._placed.keys() or self.users.is_wanted(pod, pods)):
                node = homes[min(used & homes.keys())]
                assumed.append(FitRequest.Assumed(pod=self._encoded(pod, used), node=node))
        return assumed

    def _encoded(self, pod: Document, moving: set[str]) -> bytes:
        """Return a pod's JSON without the claims that move, and without those that have no volume yet."""
        volumes = []
        for volume in pod["spec"].get("volumes", ()):
            key = f"{pod['metadata']['namespace']}/{volume.get('persistentVolumeClaim', {}).get('claimName')}"
            if key in self.homes and key not in moving and key not in self._placed:
                volumes.append(volume)
        return json.dumps(pod | {"spec": pod["spec"] | {"volumes": volumes}}).encode()


def has_replicated(volumes: Iterable[Document]) -> bool:
    return any(annotations_of(volume).get(failover.REPLICATED) == "true" for volume in volumes)


def ready_node(nodes: Mapping[str, Node], name: str) -> Node:
    """Raises VolumeError unless the node exists and is Ready."""
    if name not in nodes:
        raise VolumeError(f'there is no node "{name}"; the nodes are {", ".join(sorted(nodes))}')
    if not nodes[name].ready:
        raise VolumeError(
            f"{name} is not Ready. Start it or, if it is gone for good, run `{recover_command(name)}` or "
            f"`{shell_command('steer delete node {}', name)}`"
        )
    return nodes[name]
