"""`apply` and `replace`: create or update objects from manifests."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace as with_fields
from typing import Any, Final

import click

from steersman.client import AsyncClient, encode
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.delete import Deletion, cascade_option, grace_option
from steersman_cli.commands.objects.get import selector_option
from steersman_cli.commands.objects.recreation import CLAIM, Recreation
from steersman_cli.commands.objects.writes import WriteOptions, run_all, send_write, write_options
from steersman_cli.formats.documents import list_of, print_documents, without_managers
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.manifests import (
    Manifest,
    check_namespace,
    files_option,
    read_manifests,
    recursive_option,
    targets_of,
)
from steersman_cli.framework.merging import overwritten_fields
from steersman_cli.framework.options import ignored_option, option_group
from steersman_cli.framework.output import print_warnings
from steersman_cli.framework.process import program
from steersman_cli.framework.rawoption import raw_option
from steersman_cli.framework.roundtrips import OrderedWrites, send_alone
from steersman_cli.framework.session import FIELD_MANAGER, Session
from steersman_cli.framework.units import duration_option
from steersman_common.changes import LAST_APPLIED
from steersman_common.notfound import or_none

_OUTCOME_WORDS: Final = {"CREATED": "created", "CHANGED": "configured", "UNCHANGED": "unchanged"}
force_options = option_group(
    cascade_option,
    grace_option,
    duration_option(
        "--timeout",
        default=0.0,
        text="With --force, how long to wait for the old objects to be deleted. 0 means no limit.",
    ),
    ignored_option("--wait", is_flag=True),  # --force always waits, also in kubectl
)
# The kinds whose deletion takes data with it. `apply --force` is often run on whole directories, and never deletes them.
_WITH_DATA: Final = {
    "v1/PersistentVolumeClaim": "its volume's data",
    "v1/PersistentVolume": "or release the volume's data",
    "v1/Namespace": "all objects in it",
    "apiextensions.k8s.io/v1/CustomResourceDefinition": "all objects of its kind",
}
SUBCOMMANDS: Final = {
    "edit-last-applied": "objects.lastapplied",
    "set-last-applied": "objects.lastapplied",
    "view-last-applied": "objects.lastapplied",
}


@click.group(cls=LazyGroup, modules=SUBCOMMANDS, invoke_without_command=True)
@files_option
@recursive_option
@selector_option
@write_options(FIELD_MANAGER, validate=True)
@click.option("--server-side", is_flag=True, help="Use server-side apply, which tracks the owner of each field.")
@click.option(
    "--force-conflicts", is_flag=True, help="With --server-side, take ownership of fields that other managers own."
)
@click.option(
    "--force",
    is_flag=True,
    help="Delete and recreate an object if it cannot be updated, except a volume, bound claim, namespace or CRD.",
)
@force_options
@click.option(
    "--overwrite/--no-overwrite",
    default=True,
    help="Overwrite fields that have changed since the last apply.  [default: overwrite]",
)
@click.option(
    "--subresource", type=click.Choice(["status", "scale"]), help="With --server-side, apply to this subresource."
)
@ignored_option("--openapi-patch", is_flag=True)
@click.pass_context
def apply(
    context: click.Context,
    /,
    files: tuple[str, ...],
    recursive: bool,
    selector: str,
    write_flags: WriteOptions,
    server_side: bool,
    force_conflicts: bool,
    **options: Any,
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
    if options["force"] and server_side:
        raise click.ClickException("--force cannot be used with --server-side")
    if options["force"] and write_flags.dry_run == "server":
        raise click.ClickException("--dry-run=server cannot be used with --force")
    if options["subresource"] and not server_side:
        raise click.ClickException("--subresource can only be specified for --server-side")
    session: Session = context.obj

    async def apply_subresource(client: AsyncClient, manifest: Manifest) -> None:
        ((target, namespace),) = await targets_of(session, client, [manifest])
        request = client.patch_request(
            target.key, manifest.name, manifest.document, namespace, subresource=options["subresource"]
        )
        request.format = pb.PatchRequest.APPLY
        request.force = force_conflicts
        request.options.CopyFrom(write_flags.options(client))
        write_flags.print_result(await send_write(session, client, "Patch", request), "serverside-applied")

    async def recreate(client: AsyncClient, manifest: Manifest, refusal: ApiError) -> None:
        await _check_no_data_is_lost(session, client, manifest, refusal)
        deletion = Deletion(
            options["cascade"], options["grace_period"], timeout=options["timeout"], missing_is_fine=True, quiet=True
        )
        flags = with_fields(write_flags, save_config=True)
        if await Recreation(session, client, flags, deletion, "configured").run([manifest]):
            raise click.ClickException(f"{manifest.document['kind']} {manifest.name} was not recreated")

    def request_for(client: AsyncClient, manifest: Manifest) -> pb.ApplyRequest:
        request = pb.ApplyRequest(
            object=pb.Object(json=encode(manifest.document)),
            namespace=session.namespace,
            options=write_flags.options(client),
            server_side=server_side,
            force=force_conflicts,
        )
        request.options.dry_run = write_flags.dry_run != "none"  # only the server can tell what would change
        return request

    async def handle_object(client: AsyncClient, manifest: Manifest, writes: OrderedWrites) -> None:
        check_namespace(session, manifest.document)
        if options["subresource"]:
            await apply_subresource(client, manifest)
            return
        if options["overwrite"] or server_side:
            result = await writes.next_result()
        else:
            await _check_nothing_is_overwritten(session, client, manifest)
            result = await send_alone(client, request_for(client, manifest), session.timeout)
        print_warnings(result.warnings)
        if options["force"] and result.error is not None and result.error.reason == "Invalid":
            await recreate(client, manifest, result.error)
            return
        if server_side and result.error is not None and result.error.reason == "Conflict":
            raise click.ClickException(
                f"{result.error.message}\nRemove these fields from the manifest, set them to their current values, "
                "or take ownership of them with --force-conflicts."
            )
        write_flags.print_result(
            result.document, "serverside-applied" if server_side else _OUTCOME_WORDS[result.outcome]
        )

    async def work(client: AsyncClient) -> int:
        nonlocal write_flags
        manifests = read_manifests(files, recursive=recursive, selector=selector)
        for manifest in manifests:
            metadata = manifest.document.get("metadata") or {}
            if not metadata.get("name") and metadata.get("generateName"):
                raise click.ClickException(f"from {metadata['generateName']}: cannot use generate name with apply")
        if not manifests:
            raise click.ClickException("no objects passed to apply")
        results: list[Document] = []
        if len(manifests) > 1 and _prints_list(write_flags.output):
            write_flags = with_fields(write_flags, collected=results)
        requests = (request_for(client, each) for each in manifests if _is_in_namespace(session, each))
        # With --force, an object is recreated before the next one is applied.
        writes = OrderedWrites(client, requests, session.timeout, stop_on_error=options["force"])
        code = await run_all(
            (f'error when applying "{manifest.source}"', handle_object(client, manifest, writes))
            for manifest in manifests
        )
        if results and write_flags.output:
            items = results if write_flags.managed else [without_managers(document) for document in results]
            print_documents([list_of(items) | {"metadata": {}}], write_flags.output, single=True)
        return code

    with _advice_on_interrupt(is_forced=options["force"]):
        return session.run(work)


def _is_in_namespace(session: Session, manifest: Manifest) -> bool:
    try:
        check_namespace(session, manifest.document)
    except click.ClickException:
        return False
    return True


def _prints_list(output: str | None) -> bool:
    """Whether several results are wrapped in a List, as kubectl does for every format but names.

    Released versions printed JSON and templates for each object, which programs may rely on. These formats therefore
    follow kubectl only under its name. The YAML that they printed had no separators, and so was not valid.
    """
    if not output or output == "name" or output.startswith("custom-columns"):
        return False
    return output == "yaml" or program() == "kubectl"


@contextmanager
def _advice_on_interrupt(*, is_forced: bool) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        if is_forced:
            print_warnings(["objects may have been deleted: repeat the command, or run `steer undo TYPE/NAME`"])
        raise


async def _check_no_data_is_lost(session: Session, client: AsyncClient, manifest: Manifest, refusal: ApiError) -> None:
    """Refuse to recreate an object that holds data. `refusal` says why its update failed. Raises ClickException."""
    ((target, namespace),) = await targets_of(session, client, [manifest])
    if target.key not in _WITH_DATA:
        return
    live = await or_none(client.get(target.key, manifest.name, namespace, timeout=session.timeout))
    if live is None or (target.info.kind == CLAIM and not live["spec"].get("volumeName")):
        return
    raise click.ClickException(
        f"{refusal.message}\nIt was not recreated, because that would delete {_WITH_DATA[target.key]}. "
        "Correct the manifest, or use `steer delete` first to start empty"
    )


async def _check_nothing_is_overwritten(session: Session, client: AsyncClient, manifest: Manifest) -> None:
    """Refuse a manifest that would revert a change made since the last apply. Raises click.ClickException."""
    ((target, namespace),) = await targets_of(session, client, [manifest])
    live = await or_none(client.get(target.key, manifest.name, namespace, timeout=session.timeout))
    if live is None:
        return
    applied = json.loads(live["metadata"].get("annotations", {}).get(LAST_APPLIED) or "{}")
    (planned,) = await client.apply([manifest.document], namespace=session.namespace, dry_run=True, validation="IGNORE")
    if planned.error is None and (fields := list(overwritten_fields(applied, live, planned.document))):
        raise click.ClickException(
            f"{target.resource}/{manifest.name}: {', '.join(fields)} changed since the last apply, and --overwrite is false"
        )


@click.command()
@files_option
@recursive_option
@write_options("steer-replace", save_config=True, validate=True)
@click.option("--force", is_flag=True, help="Delete the objects and recreate them.")
@force_options
@click.option(
    "--subresource", type=click.Choice(["status", "scale"]), default=None, help="Replace only this subresource."
)
@raw_option("PUT")
@click.pass_obj
def replace(
    session: Session,
    /,
    files: tuple[str, ...],
    recursive: bool,
    write_flags: WriteOptions,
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
            options=write_flags.options(client),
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

    with _advice_on_interrupt(is_forced=force):
        return session.run(work)
