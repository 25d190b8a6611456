"""Rolls a workload back to one of its revisions."""

from __future__ import annotations

import asyncio
import copy
from dataclasses import dataclass, replace

import click

from steersman._client.rollouts import WORKLOADS, Workload
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Deployment
from steersman_cli.framework.merging import apply_edit
from steersman_cli.framework.process import program
from steersman_cli.framework.session import Session
from steersman_cli.revisions import Revision, current_revision, restore, revisions
from steersman_common.images.reference import parse
from steersman_common.notfound import ignoring
from steersman_common.pods import compose


@dataclass(slots=True)
class Rollback:
    """Restores a revision's template. Revision 0 means the previous revision.

    The revision is chosen once. If someone changes the template before the write, the rollback fails, because it would
    revert a change that the user has not seen. With `session`, it also fails if the revision's image is gone.
    """

    client: AsyncClient
    to_revision: int
    session: Session | None = None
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
                restore(self._restored, history[number])
                if self.session is not None:
                    await asyncio.to_thread(_check_image, self.session, self._restored, number)
        if self._original["spec"]["template"] != document["spec"]["template"]:
            raise click.ClickException(
                f"the pod template of {workload.name} has just been changed by someone else, and was not rolled back"
            )
        apply_edit(self._original, self._restored, document)


def _check_image(session: Session, workload: Document, number: int) -> None:
    """Refuse a revision of a Compose service whose image the cluster's registry no longer has.

    Only Compose records where an image came from. The nodes may pull any other one from elsewhere.
    """
    template, metadata = workload["spec"]["template"], workload["metadata"]
    name, digest = compose.image_of(template)
    if not digest or digest != (template["metadata"].get("annotations") or {}).get(compose.IMAGE_DIGEST):
        return
    from steersman_common.clusterimages.cluster_registry import ClusterRegistry  # noqa: PLC0415 - few rollouts need it

    cluster = replace(session.registry_config(), image_namespace=metadata["namespace"])
    with ignoring("Forbidden", "MethodNotAllowed"), ClusterRegistry.of(cluster) as registry:
        if not registry.has_image(parse(f"{name}@{digest}")):
            raise click.ClickException(
                f"{metadata['name']} was not rolled back, because the cluster's registry no longer has the image of "
                f"revision {number}, {name}@{digest}. Choose another revision with --to-revision, or check out that "
                "version and run `steer compose up --build`"
            )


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
