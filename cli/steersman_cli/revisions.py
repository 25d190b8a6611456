"""Lists the revisions of a workload, and restores one in its document.

Deployments store revisions in ReplicaSets. StatefulSets and DaemonSets store them in ControllerRevisions.
"""

from __future__ import annotations

import copy
from dataclasses import dataclass
from typing import Final

from steersman import selectors
from steersman._client.rollouts import Workload
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Deployment
from steersman_common.changes import LAST_APPLIED
from steersman_common.wellknown import DEPLOYMENT_REVISION, POD_TEMPLATE_HASH

# These annotations describe the Deployment itself. All others belong to a revision, and a rollback restores them.
DEPLOYMENT_ANNOTATIONS: Final = (
    LAST_APPLIED,
    DEPLOYMENT_REVISION,
    *(f"deployment.kubernetes.io/{name}" for name in ("revision-history", "desired-replicas", "max-replicas")),
)


@dataclass(frozen=True, slots=True)
class Revision:
    """A pod template, and the annotations that were recorded with it."""

    template: Document
    annotations: dict[str, str]
    source: Document  # the ReplicaSet or ControllerRevision

    @property
    def created(self) -> str:
        """When this template was first rolled out, in RFC 3339 format."""
        return str(self.source["metadata"]["creationTimestamp"])


async def revisions(client: AsyncClient, workload: Workload) -> dict[int, Revision]:
    """A workload's revisions by their numbers."""
    labels = str(selectors.from_label_selector(workload.spec.selector))
    kind = "ReplicaSet" if isinstance(workload, Deployment) else "ControllerRevision"
    by_number = {}
    for document in await client.list(f"apps/v1/{kind}", workload.namespace, labels=labels):
        meta = document["metadata"]
        annotations = meta.get("annotations") or {}
        if not any(owner["uid"] == workload.uid for owner in meta.get("ownerReferences", ())):
            continue
        if isinstance(workload, Deployment):
            number, template = annotations.get(DEPLOYMENT_REVISION, ""), document["spec"]["template"]
        else:
            number, template = str(document["revision"]), dict(document["data"]["spec"]["template"])
            template.pop("$patch", None)
        if number.isdigit():
            by_number[int(number)] = Revision(template, annotations, document)
    return dict(sorted(by_number.items()))


def current_revision(workload: Workload, history: dict[int, Revision]) -> int:
    """Return a workload's current revision number, or 0 if it has none yet."""
    if isinstance(workload, Deployment):
        return int(workload.metadata.annotations.get(DEPLOYMENT_REVISION, "0") or 0)
    return max(history, default=0)


def revision_of_template(history: dict[int, Revision], template: Document) -> Revision | None:
    """Return the revision that has a workload's pod template, or None."""
    return next((revision for revision in history.values() if _without_hash(revision.template) == template), None)


def _without_hash(template: Document) -> Document:
    template = copy.deepcopy(template)
    (template.get("metadata", {}).get("labels") or {}).pop(POD_TEMPLATE_HASH, None)
    return template


def restore(document: Document, revision: Revision) -> None:
    """Give a workload the template and the annotations of one of its revisions."""
    document["spec"]["template"] = copy.deepcopy(revision.template)
    if document["kind"] == "Deployment":
        document["spec"]["template"] = _without_hash(revision.template)
        current = document["metadata"].get("annotations") or {}
        annotations = {key: value for key, value in current.items() if key in DEPLOYMENT_ANNOTATIONS}
        annotations |= {key: value for key, value in revision.annotations.items() if key not in DEPLOYMENT_ANNOTATIONS}
        document["metadata"]["annotations"] = annotations
