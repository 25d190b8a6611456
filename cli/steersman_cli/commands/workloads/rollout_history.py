"""Rolls a workload back to one of its revisions."""

from __future__ import annotations

import copy
from dataclasses import dataclass

import click

from steersman._client.rollouts import WORKLOADS, Workload
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Deployment
from steersman_cli.framework.merging import apply_edit
from steersman_cli.framework.process import program
from steersman_cli.revisions import Revision, current_revision, restore, revisions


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
                restore(self._restored, history[number])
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
