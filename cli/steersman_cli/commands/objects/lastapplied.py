"""`apply view-last-applied`, `set-last-applied` and `edit-last-applied`: manage the last-applied-configuration
annotation.
"""

from __future__ import annotations

import asyncio
import json

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.edit import CANCELLED, run_editor
from steersman_cli.commands.objects.writes import WriteOptions, last_applied_json, run_all, send_write, write_options
from steersman_cli.formats.documents import print_documents
from steersman_cli.framework.manifests import (
    files_option,
    parse_manifests,
    read_manifests,
    recursive_option,
    targets_of,
)
from steersman_cli.framework.output import print_line, yaml_option
from steersman_cli.framework.session import Session, Target, label_of, namespace_for, single_target
from steersman_cli.framework.yamltext import yaml_text
from steersman_common.changes import LAST_APPLIED


def _applied(document: Document) -> Document | None:
    """Parse an object's last-applied annotation, if it has one."""
    annotation = (document["metadata"].get("annotations") or {}).get(LAST_APPLIED)
    return json.loads(annotation) if annotation else None


async def _write_annotation(
    session: Session, client: AsyncClient, write_flags: WriteOptions, target: Target, namespace: str, manifest: Document
) -> Document:
    """Write the annotation; return the object."""
    patch = {"metadata": {"annotations": {LAST_APPLIED: last_applied_json(manifest, namespace)}}}
    request = client.patch_request(target.key, target.names[0], patch, namespace)
    request.options.CopyFrom(write_flags.options(client))
    return await send_write(session, client, "Patch", request)


def _missing_annotation_error(name: str) -> click.ClickException:
    return click.ClickException(
        f"no last-applied-configuration annotation found on resource: {name}, "
        "to create the annotation, run the command with --create-annotation"
    )


@click.command()
@click.argument("what", nargs=-1, required=True, metavar="TYPE NAME | TYPE/NAME")
@yaml_option
@click.pass_obj
def view_last_applied(session: Session, what: tuple[str, ...], output: str) -> None:
    """Print the last-applied-configuration annotation of an object.

    \b
    Examples:
      steer apply view-last-applied deploy/web
    """

    async def ask(client: AsyncClient) -> Document:
        target, name = await single_target(session, client, what)
        return await client.get(target.key, name, namespace_for(target.info, session), timeout=session.timeout)

    applied = _applied(session.run(ask))
    if applied is not None:
        print_documents([applied], output, single=True)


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
        document = await client.get(target.key, target.names[0], namespace, timeout=session.timeout)
        if _applied(document) is None and not create_annotation:
            raise _missing_annotation_error(target.names[0])
        write_flags.print_result(
            await _write_annotation(session, client, write_flags, target, namespace, manifest), "configured"
        )

    async def work(client: AsyncClient) -> int:
        manifests = read_manifests(files, recursive=recursive)
        selected = await targets_of(session, client, manifests)
        return await run_all(
            ("", change(client, *item, manifest.document)) for item, manifest in zip(selected, manifests, strict=True)
        )

    return session.run(work)


@click.command()
@click.argument("what", nargs=-1, required=True, metavar="TYPE NAME | TYPE/NAME")
@write_options("steer-apply", client=False)
@click.pass_obj
def edit_last_applied(session: Session, what: tuple[str, ...], write_flags: WriteOptions) -> None:
    """Edit the last-applied-configuration annotation of an object.

    \b
    Examples:
      steer apply edit-last-applied deploy/web
    """

    async def work(client: AsyncClient) -> None:
        target, name = await single_target(session, client, what)
        namespace = namespace_for(target.info, session)
        document = await client.get(target.key, name, namespace, timeout=session.timeout)
        applied = _applied(document)
        if applied is None:
            raise _missing_annotation_error(name)
        text = yaml_text(applied)
        changed = await asyncio.to_thread(run_editor, text)
        if not changed.strip() or changed == text:
            print_line(CANCELLED)
            return
        (manifest,) = parse_manifests(label_of(document["apiVersion"], document["kind"], name), changed)
        named_target = Target(target.info, (name,))
        write_flags.print_result(
            await _write_annotation(session, client, write_flags, named_target, namespace, manifest.document), "edited"
        )

    session.run(work)
