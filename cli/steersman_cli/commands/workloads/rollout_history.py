"""Lists the revisions of a workload, and rolls back to one of them.

Deployments store revisions in ReplicaSets. StatefulSets and DaemonSets store them in ControllerRevisions.
"""

from __future__ import annotations

import copy
from dataclasses import dataclass
from typing import Final

import click

from steersman import selectors
from steersman._client.rollouts import WORKLOADS, Workload
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Deployment
from steersman_cli.framework.merging import apply_edit
from steersman_cli.framework.process import program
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


@dataclass(slots=True)
class Rollback:
    """Restores a revision's template. Revision 0 means the previous revision.

    The revision is chosen once. If someone changes the template before the write, the rollback fails, because it would
    revert a change that the user has not seen.
    """

    client: AsyncClient
    to_revision: int
    outcome: str = "rolled back"
    revision: Revision | None = None  # the chosen one
    _original: Document | None = None
    _restored: Document | None = None

    async def change(self, document: Document) -> None:
        """The change for `update_object`. Raises click.ClickException."""
        workload = WORKLOADS[document["kind"]].from_dict(document)
        _check_not_paused(workload)
        if self._original is None or self._restored is None:
            self._original = copy.deepcopy(document)
            self._restored = copy.deepcopy(document)
            history = await revisions(self.client, workload)
            number = _revision_number(workload, history, self.to_revision)
            self.revision = history[number]
            if number == current_revision(workload, history):
                self.outcome = f"skipped rollback (current template already matches revision {number})"
            else:
                _restore(self._restored, history[number])
        if self._original["spec"]["template"] != document["spec"]["template"]:
            raise click.ClickException(
                f"the pod template of {workload.name} has just been changed by someone else, and was not rolled back"
            )
        apply_edit(self._original, self._restored, document)


def _check_not_paused(workload: Workload) -> None:
    if isinstance(workload, Deployment) and workload.spec.paused:
        resume = f"{program()} rollout resume deployment/{workload.name}"
        raise click.ClickException(
            f"you cannot rollback a paused deployment; resume it first with '{resume}' and try again"
        )


def _revision_number(workload: Workload, history: dict[int, Revision], to_revision: int) -> int:
    current = current_revision(workload, history)
    number = to_revision or max((candidate for candidate in history if candidate != current), default=0)
    if number not in history:
        if to_revision:
            raise click.ClickException(f"unable to find specified revision {to_revision} in history")
        if isinstance(workload, Deployment):
            raise click.ClickException(f'no rollout history found for deployment "{workload.name}"')
        raise click.ClickException("no last revision to roll back to")
    return number


def _restore(document: Document, revision: Revision) -> None:
    document["spec"]["template"] = copy.deepcopy(revision.template)
    if document["kind"] == "Deployment":
        document["spec"]["template"] = _without_hash(revision.template)
        current = document["metadata"].get("annotations") or {}
        annotations = {key: value for key, value in current.items() if key in DEPLOYMENT_ANNOTATIONS}
        annotations |= {key: value for key, value in revision.annotations.items() if key not in DEPLOYMENT_ANNOTATIONS}
        document["metadata"]["annotations"] = annotations
