"""`apply view-last-applied`, `set-last-applied` and `edit-last-applied`: manage the last-applied-configuration
annotation.
"""

from __future__ import annotations

import json
from typing import Any

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.edit import Editable, Editing
from steersman_cli.commands.objects.get import selector_option
from steersman_cli.commands.objects.selection import all_option, select_objects
from steersman_cli.commands.objects.writes import WriteOptions, last_applied_json, run_all, write_options
from steersman_cli.formats.documents import print_documents
from steersman_cli.framework.editor import line_endings_option
from steersman_cli.framework.manifests import (
    files_option,
    read_manifests,
    recursive_option,
    targets_of,
)
from steersman_cli.framework.merging import apply_edit
from steersman_cli.framework.output import yaml_option
from steersman_cli.framework.session import Session, Target
from steersman_common.changes import LAST_APPLIED


def _applied(document: Document) -> Document | None:
    """Parse an object's last-applied annotation, if it has one."""
    annotation = (document["metadata"].get("annotations") or {}).get(LAST_APPLIED)
    return json.loads(annotation) if annotation else None


def _set_applied(document: Document, manifest: Document, namespace: str) -> None:
    document["metadata"].setdefault("annotations", {})[LAST_APPLIED] = last_applied_json(manifest, namespace)


def _missing_annotation_error(name: str) -> click.ClickException:
    return click.ClickException(
        f"no last-applied-configuration annotation found on resource: {name}, "
        "to create the annotation, run the command with --create-annotation"
    )


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE NAME… | TYPE/NAME…")
@files_option
@recursive_option
@selector_option
@all_option
@yaml_option
@click.pass_obj
def view_last_applied(session: Session, /, what: tuple[str, ...], output: str, **options: Any) -> None:
    """Print the last-applied-configuration annotation of an object.

    \b
    Examples:
      steer apply view-last-applied deploy/web
    """

    async def work(client: AsyncClient) -> None:
        for target, namespace in await select_objects(session, client, what, options):
            applied = _applied(await client.get(target.key, target.names[0], namespace, timeout=session.timeout))
            if applied is not None:
                print_documents([applied], output, single=True)

    session.run(work)


@click.command()
@files_option
@recursive_option
@click.option("--create-annotation", is_flag=True, help="Create the annotation if the object does not have it.")
@write_options("steer-apply", client=False)
@click.pass_obj
def set_last_applied(
    session: Session, files: tuple[str, ...], recursive: bool, create_annotation: bool, write_flags: WriteOptions
) -> int:
    """Set the last-applied-configuration annotation from manifests, and change nothing else.

    \b
    Examples:
      steer apply set-last-applied -f web.yaml --create-annotation
    """

    async def change(client: AsyncClient, target: Target, namespace: str, manifest: Document) -> None:
        def annotate(document: Document) -> None:
            if _applied(document) is None and not create_annotation:
                raise _missing_annotation_error(target.names[0])
            _set_applied(document, manifest, namespace)

        update = await write_flags.update(session, client, target, namespace, annotate)
        write_flags.print_result(update.after, "configured")

    async def work(client: AsyncClient) -> int:
        manifests = read_manifests(files, recursive=recursive)
        selected = await targets_of(session, client, manifests)
        return await run_all(
            ("", change(client, *item, manifest.document)) for item, manifest in zip(selected, manifests, strict=True)
        )

    return session.run(work)


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE NAME… | TYPE/NAME…")
@files_option
@recursive_option
@write_options("steer-apply", client=False, validate=True)
@line_endings_option
@click.pass_obj
def edit_last_applied(session: Session, /, what: tuple[str, ...], write_flags: WriteOptions, **options: Any) -> None:
    """Edit the last-applied-configuration annotation of an object.

    \b
    Examples:
      steer apply edit-last-applied deploy/web
    """

    async def work(client: AsyncClient) -> None:
        async def save(item: Editable, edited: Document) -> None:
            def change(document: Document) -> None:
                manifest = _applied(document) or {}
                apply_edit(item.document, edited, manifest)
                _set_applied(document, manifest, item.namespace)

            update = await write_flags.update(session, client, item.target, item.namespace, change, uid=item.uid)
            write_flags.print_result(update.after, "edited")

        items = []
        for target, namespace in await select_objects(session, client, what, options, unnamed=True):
            document = await client.get(target.key, target.names[0], namespace, timeout=session.timeout)
            applied = _applied(document)
            if applied is None:
                raise _missing_annotation_error(target.names[0])
            items.append(Editable(target, namespace, document["metadata"]["uid"], applied))
        await Editing(items, save, as_json=write_flags.output == "json", crlf=options["crlf"]).run()

    session.run(work)
