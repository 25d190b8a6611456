"""Tells the users of `rollout undo` and `undo` that a workload's image tag has changed.

A pod template names a tag, and a node always starts the tag's current image. Restoring a template therefore does not
restore its image. Users who may not read a namespace's images are told nothing about them.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from steersman._client.rollouts import WORKLOADS
from steersman.client import AsyncClient
from steersman.config import ConfigError
from steersman.document import Document
from steersman.errors import ApiError
from steersman.undoing import Undoing
from steersman_cli.framework.session import Session
from steersman_cli.images import reach
from steersman_cli.revisions import current_revision, revision_of_template, revisions
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.clusterimages.history import TagHistory
from steersman_common.images import namespaces
from steersman_common.images.reference import ImageNameError, Reference, short_digest
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command


async def since(session: Session, workload: Document, time: str) -> list[str]:
    """Return a warning for each of a workload's tags whose image is not the one that it had at `time`."""
    try:
        histories = await asyncio.to_thread(_histories, session, workload)
    except ApiError as error:
        return [f"cannot check whether the image tags of {_label(workload)} have changed: {error.message}"]
    warnings = []
    for name, tag in histories.items():
        if (digest := tag.digest_at(time)) != tag.digest:
            warnings.append(
                f"the tag {name.familiar} has changed since this version of {_label(workload)}, so new containers run "
                f"the image {short_digest(tag.digest)}, not {short_digest(digest)}. {_advice(workload, name, tag, digest)}"
            )
    return warnings


async def after_undo(session: Session, client: AsyncClient, result: Undoing) -> list[str]:
    """Return the warnings for the workloads that an undo has restored, or would restore."""
    warnings = []
    for step in result.steps:
        about = step.object
        if about.kind not in reach.WORKLOADS or step.action not in ("change", "create") or step.conflicts:
            continue
        with suppress(ApiError):  # the undo's own result must stand
            workload = await client.get(f"{about.api_version}/{about.kind}", about.name, about.namespace)
            time = result.time
            if about.kind in WORKLOADS:
                history = await revisions(client, WORKLOADS[about.kind].from_dict(workload))
                earlier = [revision for revision in history.values() if revision.created < result.time]
                restored = earlier[-1] if earlier else None
                if result.undone_by:
                    restored = revision_of_template(history, workload["spec"]["template"]) or restored
                time = min(time, restored.created) if restored else time
            warnings += await since(session, workload, time)
    return warnings


async def after_failed_rollback(session: Session, client: AsyncClient, workload: Document) -> list[str]:
    """Return the warnings for a workload that stays at its revision: only its image may need to go back."""
    typed = WORKLOADS[workload["kind"]].from_dict(workload)
    history = await revisions(client, typed)
    current = history.get(current_revision(typed, history))
    return await since(session, workload, current.created) if current else []


def _advice(workload: Document, name: Reference, tag: TagHistory, digest: str) -> str:
    if not tag.kept:
        return "The registry no longer keeps the earlier image: build or load that version again"
    text = "To point the tag back"
    if digest not in tag.kept:
        text = "The registry no longer keeps the earlier image. To point the tag to another one"
        digest = tag.kept[0]
    text += f", run `{tag.command(name, digest)}`"
    if workload["kind"] not in WORKLOADS:
        return text
    restart = shell_command("steer rollout restart {}", _label(workload), namespace=workload["metadata"]["namespace"])
    return f"{text}, and then `{restart}`"


def _histories(session: Session, workload: Document) -> dict[Reference, TagHistory]:
    """Return the histories of those of a workload's tags that the cluster's registry serves. Raises ApiError."""
    histories = {}
    with suppress(ConfigError), ClusterRegistry.of(session.registry_config()) as registry:
        for name in reach.tags_of(workload):
            with ignoring("NotFound", "Forbidden", "MethodNotAllowed"), suppress(ImageNameError):
                histories[name] = registry.history(namespaces.qualified(name, workload["metadata"]["namespace"]))
    return histories


def _label(workload: Document) -> str:
    return f"{workload['kind'].lower()}/{workload['metadata']['name']}"
