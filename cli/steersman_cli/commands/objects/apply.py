"""`apply` and `replace`: create or update objects from manifests."""

from __future__ import annotations

from typing import Any, Final

import click

from steersman.client import AsyncClient, encode
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.delete import Deletion, cascade_option, grace_option
from steersman_cli.commands.objects.get import selector_option
from steersman_cli.commands.objects.recreation import Recreation
from steersman_cli.commands.objects.writes import WriteOptions, run_all, send_write, write_options
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.manifests import (
    Manifest,
    check_namespace,
    files_option,
    read_manifests,
    recursive_option,
    targets_of,
)
from steersman_cli.framework.output import print_warnings
from steersman_cli.framework.session import FIELD_MANAGER, Session
from steersman_cli.framework.units import duration_option

VALIDATIONS: Final = {"strict": "STRICT", "warn": "WARN", "ignore": "IGNORE", "true": "STRICT", "false": "IGNORE"}
_OUTCOME_WORDS: Final = {"CREATED": "created", "CHANGED": "configured", "UNCHANGED": "unchanged"}
validate_option = click.option(
    "--validate",
    type=click.Choice(list(VALIDATIONS)),
    default="strict",
    help="How to handle unknown or duplicate fields: fail (strict), warn, or ignore them.  [default: strict]",
)


LAST_APPLIED: Final = {
    "edit-last-applied": "objects.lastapplied",
    "set-last-applied": "objects.lastapplied",
    "view-last-applied": "objects.lastapplied",
}


@click.group(cls=LazyGroup, modules=LAST_APPLIED, invoke_without_command=True)
@files_option
@recursive_option
@selector_option
@write_options(FIELD_MANAGER)
@validate_option
@click.option("--server-side", is_flag=True, help="Use server-side apply, which tracks the owner of each field.")
@click.option(
    "--force-conflicts", is_flag=True, help="With --server-side, take ownership of fields that other managers own."
)
@click.pass_context
def apply(
    context: click.Context,
    files: tuple[str, ...],
    recursive: bool,
    selector: str,
    write_flags: WriteOptions,
    validate: str,
    server_side: bool,
    force_conflicts: bool,
) -> int:
    """Create or update objects from manifests.

    \b
    Examples:
      steer apply -f web.yaml
      steer apply -R -f manifests/
      steer apply --server-side -f web.yaml
    """
    if context.invoked_subcommand:
        return 0
    if force_conflicts and not server_side:
        raise click.ClickException("--force-conflicts only works with --server-side")
    if server_side and write_flags.dry_run == "client":
        raise click.ClickException(
            "--dry-run=client doesn't work with --server-side (did you mean --dry-run=server instead?)"
        )
    session: Session = context.obj

    async def handle_object(client: AsyncClient, manifest: Manifest) -> None:
        check_namespace(session, manifest.document)
        (result,) = await client.apply(
            [manifest.document],
            namespace=session.namespace,
            dry_run=write_flags.dry_run != "none",  # only the server can tell what would change
            validation=VALIDATIONS[validate],
            server_side=server_side,
            force=force_conflicts,
            field_manager=write_flags.field_manager,
            timeout=session.timeout,
        )
        print_warnings(result.warnings)
        if server_side and result.error is not None and result.error.reason == "Conflict":
            raise click.ClickException(
                f"{result.error.message}\nRemove these fields from the manifest, set them to their current values, "
                "or take ownership of them with --force-conflicts."
            )
        write_flags.print_result(
            result.document, "serverside-applied" if server_side else _OUTCOME_WORDS[result.outcome]
        )

    async def work(client: AsyncClient) -> int:
        manifests = read_manifests(files, recursive=recursive, selector=selector)
        for manifest in manifests:
            metadata = manifest.document.get("metadata") or {}
            if not metadata.get("name") and metadata.get("generateName"):
                raise click.ClickException(f"from {metadata['generateName']}: cannot use generate name with apply")
        if not manifests:
            raise click.ClickException("no objects passed to apply")
        return await run_all(
            (f'error when applying "{manifest.source}"', handle_object(client, manifest)) for manifest in manifests
        )

    return session.run(work)


@click.command()
@files_option
@recursive_option
@write_options("steer-replace", save_config=True)
@validate_option
@click.option("--force", is_flag=True, help="Delete the objects and recreate them.")
@cascade_option
@grace_option
@duration_option(
    "--timeout", default=0.0, text="With --force, how long to wait for the old objects to be deleted. 0 means no limit."
)
@click.option(
    "--subresource", type=click.Choice(["status", "scale"]), default=None, help="Replace only this subresource."
)
@click.pass_obj
def replace(
    session: Session,
    /,
    files: tuple[str, ...],
    recursive: bool,
    write_flags: WriteOptions,
    validate: str,
    force: bool,
    subresource: str | None,
    **deletion: Any,
) -> int:
    """Replace existing objects with those in manifests.

    --force first checks that the new objects are valid. A claim whose manifest names its current volume is updated
    instead of deleted, and keeps its data. If the command is interrupted, repeat it, or bring the deleted objects back
    with `steer undo TYPE/NAME`.

    \b
    Examples:
      steer replace -f web.yaml
      steer replace --force -f job.yaml
    """
    if not force and (deletion["grace_period"] is not None or deletion["timeout"]):
        raise click.ClickException("--grace-period and --timeout must have --force specified")

    async def handle_object(client: AsyncClient, manifest: Manifest) -> None:
        document = manifest.document
        if write_flags.dry_run == "client":
            write_flags.print_result(write_flags.prepared(document), "replaced")
            return
        ((_, namespace),) = await targets_of(session, client, [manifest])
        if namespace:
            document = {**document, "metadata": {**document["metadata"], "namespace": namespace}}
        document = write_flags.prepared(document)
        request = pb.UpdateRequest(
            object=pb.Object(json=encode(document)),
            options=write_flags.options(client, VALIDATIONS[validate]),
            subresource=subresource or "",
        )
        write_flags.print_result(await send_write(session, client, "Update", request), "replaced")

    async def work(client: AsyncClient) -> int:
        manifests = read_manifests(files, recursive=recursive)
        for manifest in manifests:
            check_namespace(session, manifest.document)
        if force and write_flags.dry_run != "client":
            forced_deletion = Deletion(
                deletion["cascade"], deletion["grace_period"], timeout=deletion["timeout"], missing_is_fine=True
            )
            return await Recreation(session, client, write_flags, forced_deletion).run(manifests)
        return await run_all(
            (f'error when replacing "{manifest.source}"', handle_object(client, manifest)) for manifest in manifests
        )

    try:
        return session.run(work)
    except KeyboardInterrupt:
        if force:
            print_warnings(["objects may have been deleted: repeat the command, or run `steer undo TYPE/NAME`"])
        raise
