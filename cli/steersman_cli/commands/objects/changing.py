"""Applies one change to every selected object: in the cluster, or with --local in the manifests."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import click

from steersman._mergepatch import create_merge_patch
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.commands.objects.selection import local_documents, select_objects
from steersman_cli.commands.objects.writes import WriteOptions, run_all
from steersman_cli.framework.session import Session, Target
from steersman_storage.updates import Update

# Edits a document in place. With --local, it gets no client.
ObjectChange = Callable[[AsyncClient | None, Document], Awaitable[None]]

resource_version_option = click.option(
    "--resource-version", default="", help="Update the object only if it has this resource version."
)


def change_selected(
    session: Session,
    what: tuple[str, ...],
    options: dict[str, Any],
    write_flags: WriteOptions,
    change: ObjectChange,
    report: Callable[[Update], None],
    *,
    failure: str = "",
) -> int:
    """Change and report each object, and return the exit code. `failure` is a prefix for the errors of a write."""
    resource_version = options.get("resource_version", "")

    async def change_manifest(before: Document) -> None:
        after = copy.deepcopy(before)
        await change(None, after)
        report(Update(before, after, create_merge_patch(before, after)))

    async def change_stored(client: AsyncClient, target: Target, namespace: str) -> None:
        try:
            update = await write_flags.update(
                session, client, target, namespace, partial(change, client), resource_version=resource_version
            )
        except ApiError as error:
            if not failure or error.reason == "NotFound":
                raise
            raise click.ClickException(f"{failure}: {error.message}") from error
        report(update)

    async def work(client: AsyncClient) -> int:
        selected = await select_objects(session, client, what, options)
        if resource_version and len(selected) > 1:
            raise click.ClickException("--resource-version may only be used with a single resource")
        return await run_all(("", change_stored(client, *item)) for item in selected)

    if not options.get("local"):
        return session.run(work)
    if write_flags.dry_run == "server":
        raise click.ClickException("cannot specify --local and --dry-run=server - did you mean --dry-run=client?")
    return asyncio.run(run_all(("", change_manifest(document)) for document in local_documents(what, options)))
