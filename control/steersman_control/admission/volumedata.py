"""The rules that protect the data of provisioned volumes, whichever client writes.

A write that Kubernetes accepts is never refused: it gets a warning, and its data is kept. Only the steps of moves and
adoptions, which Kubernetes does not have, can be refused.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from steersman.document import annotations_of
from steersman.errors import ApiError
from steersman.types import Namespace, Node, Pod
from steersman.types.storage import PersistentVolume, StorageClass
from steersman_common.text.shell import shell_command
from steersman_common.volumes import local, trash
from steersman_common.volumes.data import State, belongs_to, claim_users, deletion_claim, is_provisioned, volume_state
from steersman_common.volumes.trash import TrashedVolume
from steersman_common.wellknown import VOLUME_FINALIZER
from steersman_control.admission.chain import CREATE, DELETE, UPDATE, Request, View


def admit_claim(request: Request, view: View) -> ApiError | None:
    """Say where a deleted claim's data goes, and that a new claim of the same name does not get it."""
    claim, name = request.subject, request.name
    spec = claim.get("spec") or {}
    if request.operation == DELETE:
        document = view.find("PersistentVolume", "", spec["volumeName"]) if spec.get("volumeName") else None
        if document and belongs_to(document, claim) and local.PROVISIONED_BY in annotations_of(document):
            volume = PersistentVolume.from_dict(dict(document))
            period_s = _trash_period(volume, view)
            stored_node = view.find("Node", "", local.node_of(volume))
            node = Node.from_dict(dict(stored_node)) if stored_node else None
            warning = f"when the claim {name} is deleted, {trash.fate_of(volume, period_s, node)}"
            if period_s and trash.is_restorable(volume, node):
                warning += f". {trash.restore_advice(volume.name, name, request.namespace)}"
            request.warnings.append(warning)
    elif request.operation == CREATE and view.namespace and not (spec.get("volumeName") or spec.get("dataSource")):
        owner = (view.namespace["metadata"].get("uid"), f"{request.namespace}/{name}", trash.TRASHED)
        if earlier := [item for item in _trash(view) if (item.spec.namespace_uid, item.claim, item.state) == owner]:
            newest = max(earlier, key=lambda item: item.deletion_order)
            request.warnings.append(f"the claim {name} does not get its earlier data, {_whereabouts(newest, view)}")
    return None


def admit_limit(request: Request, view: View) -> ApiError | None:
    """Keep a claim's limit in a namespace whose storage is limited. A quota counts only the sizes that claims request."""
    annotations = annotations_of(request.subject)
    was_unlimited = annotations_of(request.old).get(local.UNLIMITED) == "true"
    if request.operation == DELETE or annotations.get(local.UNLIMITED) != "true" or was_unlimited:
        return None
    if rule := _storage_rule(request.namespace, view):
        annotations[local.UNLIMITED] = "false"
        request.warnings.append(f"the claim {request.name} is limited to its size, because of the namespace's {rule}")
    return None


def _storage_rule(namespace: str, view: View) -> str | None:
    """Name an object that limits how much the claims of a namespace may request."""
    for quota in view.objects("ResourceQuota", namespace):
        if any(name.endswith("requests.storage") for name in (quota.get("spec") or {}).get("hard") or ()):
            return f"ResourceQuota {quota['metadata']['name']}"
    for limit_range in view.objects("LimitRange", namespace):
        for limit in (limit_range.get("spec") or {}).get("limits") or ():
            if limit.get("type") == "PersistentVolumeClaim" and "storage" in (limit.get("max") or ()):
                return f"LimitRange {limit_range['metadata']['name']}"
    return None


def _whereabouts(trashed: TrashedVolume, view: View) -> str:
    stored_node = view.find("Node", "", trashed.spec.node)
    if trashed.spec.node and not trashed.is_shared and not (stored_node and Node.from_dict(dict(stored_node)).ready):
        state = "is not Ready" if stored_node else "has left the cluster"
        return f"whose node {trashed.spec.node} {state}. Restore it from a backup, or bring that node back"
    namespace, _, claim = trashed.claim.partition("/")
    return f"which is in the trash. {trash.restore_advice(trashed.name, claim, namespace)}"


def admit_volume(request: Request, view: View) -> ApiError | None:
    """Retain a volume whose protection is removed by hand. Its node would erase it while in use, or skip the trash."""
    document = request.subject
    if request.operation != UPDATE or not _is_erasable(document) or _is_erasable(request.old or document):
        return None
    volume = PersistentVolume.from_dict(document)
    reference = volume.spec.claim_ref
    claim = view.find("PersistentVolumeClaim", reference.namespace, reference.name) if reference else None
    if _trash_period(volume, view) or (claim and belongs_to(document, claim)):
        document["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
        request.warnings.append(
            f"without {VOLUME_FINALIZER}, the data could be erased at once, so the reclaim policy is now Retain"
        )
    return None


def validate(request: Request, view: View) -> ApiError | None:
    """Refuse to move a volume that is in use, or to give a volume the data of another."""
    document = request.subject
    if not (document.get("spec") or {}).get("local"):
        return None
    if request.operation == CREATE:
        problem = _path_problem(document, view)
        return request.forbidden(problem) if problem else None
    is_new_move = annotations_of(document).get(local.MOVING_TO) not in (
        None,
        annotations_of(request.old).get(local.MOVING_TO),
    )
    if is_new_move and (claim := document["spec"].get("claimRef")) and not _is_lost(document, view):
        pods = (Pod.from_dict(dict(pod)) for pod in view.objects("Pod", claim.get("namespace", "")))
        if users := claim_users(pods, claim.get("name", "")):
            return request.forbidden(f"the pod {users[0].key} uses the volume: stop the pod first")
    return None


def _path_problem(new: Mapping[str, Any], view: View) -> str:
    """Return why a new volume may not have its path, or "". Adopting is also the first step in deleting an orphan."""
    name, path = new["metadata"].get("name"), new["spec"]["local"].get("path", "")
    node, directory = annotations_of(new).get(local.SELECTED_NODE), path.rpartition("/")[2]
    for other_name in {directory, f"{directory}-{node}"} - {name, ""}:
        other = view.find("PersistentVolume", "", other_name)
        if (
            other
            and annotations_of(other).get(local.SELECTED_NODE) == node
            and local.ADOPTED in {*annotations_of(new), *annotations_of(other)}
        ):
            return f"{path} on {node} has the data of the volume {other_name}: choose another node"
        is_original = annotations_of(other).get(local.MOVED_FROM, "").startswith(f"{node}/")
        is_deletion = (new["spec"].get("claimRef") or {}).get("name") == deletion_claim(directory)
        if other and is_original and is_deletion and _is_lost(other, view):
            return f"{path} on {node} is the last copy of {other_name}, whose moved data is missing: adopt it"
    # Trashed data looks orphaned to a user who may not list the trash, or on a second node that sees the same disk.
    if local.ADOPTED in annotations_of(new):
        for trashed in _trash(view):
            # Under another name, another node's outdated copy may be adopted.
            is_same = trashed.name == name or trashed.spec.node == node
            if trashed.path == path and is_same and trashed.state != trash.RESTORING:
                command = shell_command("steer volume restore {}", trashed.name)
                return f"{path} is not orphaned, but in the trash. To get the data back, run `{command}`"
    return ""


def _is_erasable(volume: Mapping[str, Any]) -> bool:
    """Whether the node erases a volume as soon as it is deleted. Without any finalizer, the data becomes an orphan."""
    finalizers = volume["metadata"].get("finalizers")
    deletes = is_provisioned(volume) and (volume.get("spec") or {}).get("persistentVolumeReclaimPolicy") == "Delete"
    return bool(deletes and finalizers and VOLUME_FINALIZER not in finalizers)


def _is_lost(volume: Mapping[str, Any], view: View) -> bool:
    node = view.find("Node", "", annotations_of(volume).get(local.SELECTED_NODE, ""))
    return node is None or volume_state(volume) == State.LOST


def _trash_period(volume: PersistentVolume, view: View) -> float:
    storage_class = view.find("StorageClass", "", volume.spec.storage_class_name)
    settings = view.find("Namespace", "", trash.SETTINGS_NAMESPACE)
    return trash.period_of(
        volume,
        StorageClass.from_dict(dict(storage_class)) if storage_class else None,
        Namespace.from_dict(dict(settings)) if settings else None,
    )


def _trash(view: View) -> Iterator[TrashedVolume]:
    return (TrashedVolume.from_dict(dict(item)) for item in view.objects(TrashedVolume.KIND, ""))
