"""Decides which volumes a backup saves, which of them are copied together, and which it has to leave out."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from steersman.document import Document, annotations_of
from steersman.types import Node, Pod
from steersman_common.backups.results import OPT_OUT
from steersman_common.pods.references import claim_names
from steersman_common.volumes import inplace
from steersman_common.volumes.data import SWAPPING, State, awaited_backup, is_provisioned, volume_state
from steersman_common.volumes.listing import MISSING, Volume, compare
from steersman_common.volumes.local import JOURNAL
from steersman_storage.backup.contents.catalog import Omission

NO_DATA_YET: Final = "it has no data yet"  # why a manifest skips a volume that was never mounted


@dataclass(slots=True)
class Group:
    """Volumes that are copied at the same moment, because the same pods use them."""

    node: str
    volumes: list[Volume]
    pods: list[Pod]


@dataclass(slots=True)
class Selection:
    """The plan for the volumes of a backup."""

    groups: list[Group] = field(default_factory=list)
    skipped: list[Omission] = field(default_factory=list)
    failed: list[Omission] = field(default_factory=list)


def of_kind(objects: Sequence[Document], kind: str) -> list[Document]:
    """The objects of a kind of the core API group."""
    return [document for document in objects if (document["apiVersion"], document["kind"]) == ("v1", kind)]


def label(name: str, claim: str) -> str:
    """How messages name a volume."""
    return f"claim {claim}" if claim else f"volume {name}"


def claim_key(claim: Document) -> str:
    return f"{claim['metadata']['namespace']}/{claim['metadata']['name']}"


def bound_claim(volume: Volume) -> str:
    """The claim through which pods can use a volume, or "". A claim with a released volume's name has other data."""
    return "" if volume_state(volume.document) == State.RELEASED else volume.claim


def is_opted_out(claim: Document) -> bool:
    return bool(claim["metadata"].get("annotations", {}).get(OPT_OUT) == "false")


def is_readable(volume: Document) -> bool:
    """Whether backups read a PersistentVolume's data."""
    return is_provisioned(volume) or inplace.is_claimed(volume)


def select_volumes(objects: Sequence[Document], namespace: str = "") -> Selection:
    """Plan the backup of the volumes among a cluster's objects, or only of one namespace's."""
    documents, node_documents = of_kind(objects, "PersistentVolume"), of_kind(objects, "Node")
    nodes = {node.name: node for node in map(Node.from_dict, node_documents)}
    ready = sorted(name for name, node in nodes.items() if node.ready)
    pods = [pod for pod in map(Pod.from_dict, of_kind(objects, "Pod")) if pod.spec.node_name and not pod.finished]
    users: dict[str, list[Pod]] = {}
    for pod in pods:
        for name in claim_names(pod):
            users.setdefault(f"{pod.namespace}/{name}", []).append(pod)
    claims = [c for c in of_kind(objects, "PersistentVolumeClaim") if namespace in ("", c["metadata"]["namespace"])]
    opted_out = {claim_key(claim) for claim in claims if is_opted_out(claim)}
    wanted = {claim["spec"].get("volumeName") for claim in claims if not is_opted_out(claim)}
    swapping = {c["spec"].get("volumeName") for c in claims if SWAPPING in c["metadata"].get("annotations", {})}
    selection = Selection()
    for name, omission in _foreign_volumes(documents):
        if name in wanted:
            advice = f"Back it up in another way, and annotate the claim with {OPT_OUT}=false"
            selection.failed.append(Omission(omission.what, f"{omission.reason}. {advice}"))
        else:
            selection.skipped.append(omission)
    selection.skipped += dict.fromkeys(_inline_volumes(pods))
    selection.failed += _claims_without_volume(claims, documents)
    for volume in compare(list(filter(is_readable, documents)), node_documents, {}):
        subject, node = label(volume.name, volume.claim), volume.node or next(iter(ready), "")
        if namespace and not volume.claim.startswith(f"{namespace}/"):
            continue
        is_released = volume_state(volume.document) == State.RELEASED  # a claim of that name has other data
        if volume.is_being_erased:
            reason = "it is an orphaned copy whose deletion has not finished; see `steer volume list`"
            selection.skipped.append(Omission(label(volume.name, ""), reason))
        elif volume.claim in opted_out and not is_released:
            selection.skipped.append(Omission(subject, f'it has the annotation {OPT_OUT}: "false"'))
        elif volume.is_being_deleted and volume.name not in swapping:
            continue
        elif volume.status == MISSING:
            selection.failed.append(Omission(subject, "its data is missing; see `steer volume list`"))
        elif volume.name in swapping:
            selection.failed.append(Omission(subject, "its restore has not finished. Repeat the restore"))
        elif node not in ready:
            selection.failed.append(Omission(subject, f"{node} is not Ready" if node else "no node is Ready"))
        elif inplace.is_in_place(volume.document) and (obstacle := inplace.unreadable_message(nodes[node])):
            selection.failed.append(Omission(subject, obstacle))
        else:
            _add(selection.groups, Group(node, [volume], [] if is_released else list(users.get(volume.claim, ()))))
    return selection


def _claims_without_volume(claims: Sequence[Document], volumes: Sequence[Document]) -> Iterator[Omission]:
    """The claims that should have data, but have no PersistentVolume to read it from."""
    names = {volume["metadata"]["name"] for volume in volumes}
    for claim in claims:
        if claim["spec"].get("volumeName") in names or is_opted_out(claim) or "deletionTimestamp" in claim["metadata"]:
            continue
        subject = label("", claim_key(claim))
        if claim.get("status", {}).get("phase") == "Lost":  # a Bound claim may just be newer than the list of volumes
            yield Omission(subject, "its PersistentVolume does not exist. If a move was interrupted, repeat it")
        elif awaited_backup(claim):
            yield Omission(subject, "its restore has not finished. Repeat the restore, or delete the claim")


def _stands_alone(volume: Volume) -> bool:
    """Return whether a volume must be copied separately, so that it cannot spoil the copy of other volumes.

    This applies to shared volumes, which cannot be frozen, and to new volumes, which may have no data.
    """
    return not volume.node or volume_state(volume.document) == State.EMPTY


def _add(groups: list[Group], new: Group) -> None:
    """Add a group, and merge it with the groups that share a pod with it."""
    uids = {pod.uid for pod in new.pods}
    if not _stands_alone(new.volumes[0]):
        for other in list(groups):
            if (
                other.node == new.node
                and not _stands_alone(other.volumes[0])
                and any(pod.uid in uids for pod in other.pods)
            ):
                groups.remove(other)
                new.volumes[:0] = other.volumes
                new.pods += [pod for pod in other.pods if pod.uid not in uids]
    groups.append(new)


def _foreign_volumes(documents: Sequence[Document]) -> Iterator[tuple[str, Omission]]:
    """The PersistentVolumes that a backup cannot read, by name."""
    for document in documents:
        if JOURNAL in annotations_of(document):
            name = document["metadata"]["name"]
            yield (
                name,
                Omission(label(name, ""), "it is only the journal of a move. If that was interrupted, repeat it"),
            )
        elif inplace.is_in_place(document):
            if not inplace.is_claimed(document):
                name, path = document["metadata"]["name"], document["spec"]["local"]["path"]
                yield name, Omission(label(name, ""), f"no claim uses its directory {path}")
        elif not is_provisioned(document):
            spec = document["spec"]
            claim = f"{spec['claimRef']['namespace']}/{spec['claimRef']['name']}" if "claimRef" in spec else ""
            source = next((source for source in ("hostPath", "local", "nfs") if source in spec), "non-local")
            kind = f"a volume of the CSI driver {spec['csi']['driver']}" if "csi" in spec else f"a {source} volume"
            name = document["metadata"]["name"]
            yield name, Omission(label(name, claim), f"it is {kind} that the cluster did not provision")


def _inline_volumes(pods: Sequence[Pod]) -> Iterator[Omission]:
    """The volumes outside the cluster that pods name directly and can write to."""
    for pod in pods:
        containers = (*pod.spec.init_containers, *pod.spec.containers)
        written = {mount.name for container in containers for mount in container.volume_mounts if not mount.read_only}
        for volume in pod.spec.volumes:
            if volume.name in written and (volume.host_path or volume.nfs):
                subject = f"hostPath {volume.host_path.path}" if volume.host_path else f"NFS volume {volume.name}"
                yield Omission(f"{subject} in namespace {pod.namespace}", "only the data of claims is backed up")
