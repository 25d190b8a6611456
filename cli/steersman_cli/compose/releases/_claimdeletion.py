"""Deletes a claim that nothing mounts, although other services may still name it for their placement (`_colocation`).

Removing the name from those services would restart them. Nodes ignore such volumes, so their running pods need not
delay the deletion. An empty claim takes its place, so that their next pods still name an existing claim. If the command is
interrupted before that, the scheduler passes over the missing claim.
"""

from __future__ import annotations

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Pod
from steersman_cli.compose.conversion._claims import placement_claims
from steersman_cli.compose.releases._states import POLL_S
from steersman_common.notfound import ignoring
from steersman_common.pods.references import claim_names
from steersman_common.wellknown import CLAIM_FINALIZER
from steersman_storage.updates import update_object


def is_user(pod: Pod, claim: str) -> bool:
    """Whether a pod has a claim for more than its placement."""
    return claim in claim_names(pod) and claim not in placement_claims(pod.spec.to_dict())


async def release(client: AsyncClient, claim: Document) -> None:
    """Let a terminating claim go, once the only pods that hold it are those that it has placed."""
    name, namespace, uid = (claim["metadata"][key] for key in ("name", "namespace", "uid"))
    while True:
        holders = [pod for pod in await client.list(Pod, namespace) if name in claim_names(pod) and not pod.finished]
        if not holders:
            return
        if not any(is_user(pod, name) for pod in holders):
            break
        if not await client.pause(POLL_S):
            return  # in a simulation, nothing changes any more
    with ignoring("NotFound"):
        await update_object(client, "persistentvolumeclaims", name, namespace, _remove_finalizer, uid=uid)


def _remove_finalizer(claim: Document) -> None:
    metadata = claim["metadata"]
    metadata["finalizers"] = [name for name in metadata.get("finalizers", ()) if name != CLAIM_FINALIZER]


def empty_copy(claim: Document) -> Document:
    """Return a claim as `up` would create it."""
    metadata = claim["metadata"]
    annotations = {key: value for key, value in metadata.get("annotations", {}).items() if key.startswith("compose.")}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": metadata["name"], "labels": metadata["labels"], "annotations": annotations},
        "spec": {key: claim["spec"][key] for key in ("accessModes", "resources")},
    }
