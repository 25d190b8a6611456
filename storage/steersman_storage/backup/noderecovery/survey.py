"""Finds what a dead node leaves behind, from the cluster's objects. Pure functions.

Claims that one pod uses form a group, which is restored from one backup on one node. The annotation RECOVERY, which an
interrupted recovery has left on the volumes, links claims too.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec

from steersman.document import Document, annotations_of
from steersman.types import KubeObject, Node, Pod
from steersman_common.backups.savedobjects import controller_of, is_ephemeral_claim
from steersman_common.volumes import failover, inplace, local
from steersman_common.volumes.data import SWAPPING, State, belongs_to, is_provisioned, volume_state
from steersman_common.volumes.listing import compare
from steersman_storage.backup.contents.selection import claim_key
from steersman_storage.volumes.companions import ClaimUsers, claims_of, is_finished, linked
from steersman_storage.volumes.rehoming import revival_warnings

RECOVERY: Final = "steersman.io/recovery"  # annotation of a volume: a `Marker`
EPOCH: Final = "1970-01-01T00:00:00Z"


class Loss(msgspec.Struct, frozen=True):
    """The period whose writes a claim may lack. If `since` is None, it may lack all its data.

    The period ends with the recovery, and not with the node's last heartbeat: a node that has only lost its network
    keeps writing, and nobody can tell for how long.
    """

    since: str | None
    until: str


class Marker(msgspec.Struct, frozen=True):
    """The recovery that moves a volume away from `node`.

    Attributes:
        group: its claims, until all have moved.
        loss: lets a later run repeat what this volume has lost. None if that is unknown.
    """

    node: str = ""
    backup: str = ""
    group: tuple[str, ...] = ()
    loss: Loss | None = None


@dataclass(frozen=True, slots=True)
class Objects:
    """The objects of a cluster that a recovery reads. `workloads` have the kinds in `companions.WORKLOADS`."""

    nodes: Sequence[Document] = ()
    pods: Sequence[Document] = ()
    claims: Sequence[Document] = ()
    volumes: Sequence[Document] = ()
    workloads: Sequence[Document] = ()
    attachments: Sequence[Document] = ()


@dataclass(frozen=True, slots=True)
class Claim:
    """A claim whose data is, or was, on the dead node.

    Attributes:
        key: as "namespace/name".
        volume: its PersistentVolume.
        moved_to: the node on which an interrupted recovery has put it already.
        is_unpinned: its volume is a hand-made hostPath without node affinity, so other nodes would use other files.
        is_held: a recovery of this node keeps pods from starting on it.
    """

    key: str
    volume: Document
    moved_to: str = ""
    is_unpinned: bool = False
    is_held: bool = False

    @property
    def is_missing(self) -> bool:
        """Whether it still belongs to the node, which has reported its data as missing."""
        return not self.moved_to and volume_state(self.volume) == State.LOST

    @property
    def is_stalled(self) -> bool:
        return not self.moved_to and failover.is_stalled(KubeObject.from_dict(self.volume))


@dataclass(slots=True)
class Group:
    """Claims that stay together, and the pods that use them or will use them."""

    claims: list[Claim]
    pods: list[Document] = field(default_factory=list)

    @property
    def keys(self) -> set[str]:
        return {claim.key for claim in self.claims}

    @property
    def must_finish(self) -> bool:
        """Whether a recovery has switched some claims, and no pod has started on the others since."""
        is_begun = any(claim.moved_to for claim in self.claims)
        return is_begun and all(claim.is_held or claim.moved_to or claim.is_unpinned for claim in self.claims)


@dataclass(frozen=True, slots=True)
class Survey:
    """What a dead node leaves behind.

    Attributes:
        is_known: False if nothing in the cluster names the node.
        recovered: the claims that a recovery of the node has finished since the node's readiness last changed.
    """

    groups: list[Group]
    pods: list[Document]
    warnings: list[str]
    is_known: bool
    recovered: list[Claim] = field(default_factory=list)

    @property
    def claims(self) -> list[Claim]:
        return [claim for group in self.groups for claim in group.claims]


def survey(objects: Objects, node: str) -> Survey:
    volumes = with_unfinished_moves(objects.volumes)
    pods = [pod for pod in objects.pods if is_stuck(pod, node)]
    in_use = {key for pod in pods for key in claims_of(pod)}
    homes = {volume.name: volume.node for volume in compare(volumes.values(), objects.nodes, {})}
    claims, recovered = [], []
    warnings = list(_host_path_warnings(pods, node))
    changed_at = _readiness_changed_at(objects, node)
    for document in sorted(objects.claims, key=claim_key):
        key, volume = claim_key(document), volumes.get(document["spec"].get("volumeName", ""))
        if volume is None or not belongs_to(volume, document) or is_ephemeral_claim(document):
            continue
        home, marker = homes.get(volume["metadata"]["name"], ""), marker_of(volume)
        is_on_node = home == node or (not home and _is_tied_to(volume, node))
        is_held = annotations_of(document).get(SWAPPING, "").endswith(f"/{node}")
        if is_on_node and "deletionTimestamp" in document["metadata"]:
            warnings.append(
                f"the claim {key} is being deleted, so it is not restored, and a StatefulSet creates it again empty. "
                "`steer backup restore` with --claim and --into puts its data into another claim"
            )
        elif is_on_node:
            claims.append(Claim(key, volume, is_held=is_held))
            warnings += revival_warnings(volume)
            if inplace.is_stand_in(volume):
                warnings.append(
                    f"the claim {key} gets a volume of its own. Its directory on {node} stays as it is, and is not used "
                    "again if that node returns"
                )
        elif marker.node == node and marker.group:
            claims.append(Claim(key, volume, moved_to=home, is_held=is_held))
        elif marker.node == node and marker.loss is not None and marker.loss.until >= changed_at:
            recovered.append(Claim(key, volume, moved_to=home))
        elif key in in_use and "hostPath" in volume["spec"] and not home and not is_provisioned(volume):
            claims.append(Claim(key, volume, is_unpinned=True))
    names = {
        *(document["metadata"]["name"] for document in objects.nodes),
        *(pod["spec"].get("nodeName") for pod in objects.pods),
        *(attachment["spec"]["nodeName"] for attachment in objects.attachments),
        *(marker_of(volume).node for volume in volumes.values()),
        *homes.values(),
    }
    return Survey(_groups(claims, objects), pods, warnings, is_known=bool(claims) or node in names, recovered=recovered)


def _readiness_changed_at(objects: Objects, name: str) -> str:
    """Return the time that separates a node's present outage from earlier ones, whose markers stay on the volumes."""
    for node in map(Node.from_dict, objects.nodes):
        if node.name == name and (ready := node.condition("Ready")) and ready.last_transition_time:
            return ready.last_transition_time
    return EPOCH


def with_unfinished_moves(documents: Iterable[Document]) -> dict[str, Document]:
    """Return the volumes by name, as they will be after `replacement.resume`."""
    volumes = {document["metadata"]["name"]: document for document in documents}
    for name, document in list(volumes.items()):
        if journal := annotations_of(document).get(local.JOURNAL):
            new = json.loads(journal)["new"]
            volumes.setdefault(new["metadata"]["name"], new)
            del volumes[name]
    return volumes


def marker_of(volume: Document) -> Marker:
    try:
        return msgspec.json.decode(annotations_of(volume).get(RECOVERY, "{}"), type=Marker)
    except msgspec.DecodeError:
        return Marker()


def begun_with(group: Group) -> str:
    """Return the backup from which an interrupted recovery has restored a part of a group, or ""."""
    return next((marker_of(claim.volume).backup for claim in group.claims if claim.moved_to), "")


def is_stuck(pod: Document, node: str) -> bool:
    """Whether a pod waits for a node that it does not belong to. A DaemonSet's pod does belong to its node."""
    is_daemon = controller_of(pod).get("kind") == "DaemonSet"
    return pod["spec"].get("nodeName") == node and not is_finished(pod) and not is_daemon


def _is_tied_to(volume: Document, node: str) -> bool:
    """Whether a volume's node affinity names only this node, as that of a CSI driver for local disks does."""
    terms = volume["spec"].get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", ())
    return bool(terms) and all(
        any((entry["operator"], entry.get("values")) == ("In", [node]) for entry in term.get("matchExpressions", ()))
        for term in terms
    )


def _host_path_warnings(pods: Iterable[Document], node: str) -> Iterator[str]:
    for pod in map(Pod.from_dict, pods):
        mounts = (mount for container in pod.spec.containers for mount in container.volume_mounts)
        written = {mount.name for mount in mounts if not mount.read_only}
        for volume in pod.spec.volumes:
            if volume.host_path and volume.name in written:
                yield f"the files of pod {pod.key} in the hostPath {volume.host_path.path} stay on {node}"


def _groups(claims: Sequence[Claim], objects: Objects) -> list[Group]:
    keys = {claim.key for claim in claims}
    users = ClaimUsers(objects.pods, objects.workloads).of(keys)
    links = [*(claims_of(pod) for pod in users), *(set(marker_of(claim.volume).group) for claim in claims)]
    return [
        Group([claim for claim in claims if claim.key in group], [pod for pod in users if claims_of(pod) & group])
        for group in linked(keys, links)
    ]
