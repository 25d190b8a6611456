"""Finds the built-in objects that a custom resource manages. Its controller may not notice that one of them fails."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from steersman.document import Document
from steersman.types import DaemonSet, Deployment, Job, KubeObject, Pod, StatefulSet
from steersman.types.meta import PartialObject
from steersman.types.storage import PersistentVolumeClaim
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.relations import controlled

KINDS: Final = (Deployment, StatefulSet, DaemonSet, Job, Pod, PersistentVolumeClaim)
MAX_LISTED: Final = 200  # entries of a status
_BY_NAME: Final = {(kind.API_VERSION.rpartition("/")[0], kind.KIND): kind for kind in KINDS}


def of_resource(document: Document, cluster: Cluster, *, is_fine: bool) -> Iterator[KubeObject]:
    """Yield the parts that have not ended. A list in the status can span the cluster, so it counts only in doubt."""
    owner = PartialObject.from_dict(document)
    parts: list[KubeObject | None] = []
    for kind in KINDS:
        parts += controlled(kind, owner, cluster) if owner.namespace else ()
    if not is_fine:
        for group, kind_name, namespace, name in islice(inventory(document.get("status")), MAX_LISTED):
            if listed := _BY_NAME.get((group, kind_name)):
                parts.append(cluster.objects.get(listed, namespace or owner.namespace, name))
    for part in filter(None, parts):
        has_ended = part.finished if isinstance(part, Pod) else isinstance(part, Job) and part.status.finished
        if not has_ended:
            yield part


def inventory(status: Any) -> Iterator[tuple[str, str, str, str]]:
    """Yield the group, kind, namespace and name of the entries in a status, in the two forms that GitOps tools use."""
    match status:
        case {"resources": list(entries)} | {"inventory": list(entries) | {"entries": list(entries)}}:
            pass
        case _:
            return
    for entry in entries:
        match entry:
            case {"kind": str(kind), "name": str(name)} if "/" not in name:
                group = entry.get("group") or str(entry.get("apiVersion", "")).rpartition("/")[0]
                yield str(group), kind, str(entry.get("namespace") or "").replace("/", ""), name
            case {"id": str(identifier)} if identifier.count("_") == 3 and "/" not in identifier:
                namespace, name, group, kind = identifier.split("_")
                yield group, kind, namespace, name
