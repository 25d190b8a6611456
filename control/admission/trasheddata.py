"""Refuses to adopt a trashed volume's data as an orphan. Adopting is also the first step in deleting an orphan.

Trashed data can look orphaned to a user who may not list the trash, or on a second node that sees the same disk.

Also refuses to point a volume to a node on which another volume has adopted its old copy.
"""

from __future__ import annotations

from control.admission.chain import CREATE, Request, View
from steersman.errors import ApiError
from steersman_common.localvolumes import ADOPTED, SELECTED_NODE
from steersman_common.shell import shell_command
from steersman_common.trash import RESTORING, TrashedVolume


def validate(request: Request, view: View) -> ApiError | None:
    annotations = request.subject["metadata"].get("annotations") or {}
    if request.operation != CREATE:
        return None
    path = ((request.subject.get("spec") or {}).get("local") or {}).get("path")
    node, directory = annotations.get(SELECTED_NODE), str(path).rpartition("/")[2]
    adopter = view.find("PersistentVolume", "", f"{directory}-{node}") if path and node else None
    if (
        adopter
        and adopter["metadata"]["name"] != request.name
        and adopter["metadata"].get("annotations", {}).get(SELECTED_NODE) == node
    ):
        return request.forbidden(f"{path} on {node} has the data of the volume {directory}-{node}: choose another node")
    if ADOPTED not in annotations:
        return None
    for trashed in (TrashedVolume.from_dict(dict(item)) for item in view.objects(TrashedVolume.KIND, "")):
        # Under another name, another node's outdated copy may be adopted.
        is_same = trashed.name == request.name or trashed.spec.node == node
        if trashed.path == path and is_same and trashed.state != RESTORING:
            command = shell_command("steer volume restore {}", trashed.name)
            return request.forbidden(f"{path} is not orphaned, but in the trash. To get the data back, run `{command}`")
    return None
