"""Warns when an object in a lab gives pods write access to the user's own files.

A lab's nodes share the machine's file system, except for a few directories. In kind and minikube, the same hostPath
belongs to a disposable node, so tutorials write to /etc or /home without a second thought.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath

from control.admission.agentversions import pod_spec
from control.admission.chain import CREATE, UPDATE, Request, View
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.volumes.local import PROVISIONED_BY
from steersman_common.volumes.mountpoints import normalized


def validate(request: Request, view: View) -> ApiError | None:
    node_paths = view.config.lab_node_paths
    if not node_paths or request.operation not in (CREATE, UPDATE) or request.caller.is_member:
        return None
    if request.subresource not in ("", "ephemeralcontainers"):
        return None
    if COMPOSE_PROJECT in (request.subject["metadata"].get("labels") or {}):
        return None  # sharing the user's files is the purpose of a bind mount
    earlier = set(_writable_paths(request, request.old)) if request.old else set()
    for path, field in dict(_writable_paths(request, request.subject)).items():
        if (path, field) in earlier or any(path.is_relative_to(own) for own in node_paths):
            continue
        request.warnings.append(
            f"{field} {path}: in a lab, this is your own machine's {path}, and pods can change or delete its files. "
            "Unless you want that, mount it with readOnly, or use a claim of the default StorageClass"
        )
    return None


def _writable_paths(request: Request, document: Document) -> Iterator[tuple[PurePosixPath, str]]:
    """Yield each path of the node that pods can write to, with the field that names it."""
    if request.concerns("persistentvolumes"):
        for field in ("hostPath", "local"):
            if field in document["spec"] and PROVISIONED_BY not in annotations_of(document):
                yield _normalized(document["spec"][field].get("path", "")), field
        return
    spec = pod_spec(request, document)
    paths = {volume["name"]: volume["hostPath"]["path"] for volume in spec.get("volumes", ()) if "hostPath" in volume}
    for group in ("initContainers", "containers", "ephemeralContainers"):
        for container in spec.get(group, ()):
            for mount in container.get("volumeMounts", ()):
                if mount["name"] in paths and not mount.get("readOnly"):
                    yield _normalized(f"{paths[mount['name']]}/{mount.get('subPath', '')}"), "hostPath"


def _normalized(path: str) -> PurePosixPath:
    return PurePosixPath(normalized(path))
