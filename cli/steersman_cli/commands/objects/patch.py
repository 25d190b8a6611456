"""`patch`: update fields of objects."""

from __future__ import annotations

from typing import Any, Final

import click

from steersman import goyaml
from steersman.client import AsyncClient
from steersman.manifests import manifests
from steersman.texts import SIZE_LIMIT, decoded
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.writes import WriteOptions, run_all, write_options
from steersman_cli.framework.manifests import files_option, recursive_option, select_manifests
from steersman_cli.framework.output import print_warnings
from steersman_cli.framework.session import Session, Target, namespace_for, single_target

PATCH_TYPES: Final = ("json", "merge", "strategic")


def _patch_of(text: str) -> Any:
    """Parse a YAML patch. A JSON patch is passed on as bytes, and the server validates it."""
    if text.lstrip().startswith(("{", "[")):
        return text.encode()
    try:
        return goyaml.load(text)
    except ValueError as error:
        raise click.ClickException(f'unable to parse "{text}": {error}') from error


def _text_of(file: Any) -> str:
    try:
        return decoded(file.read(SIZE_LIMIT + 1))
    except ValueError as error:
        raise click.ClickException(f"unable to read {file.name}: {error}") from error


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE NAME | TYPE/NAME")
@files_option
@recursive_option
@click.option("-p", "--patch", "text", default="", help="The patch, as JSON or YAML.")
@click.option("--patch-file", type=click.File("rb"), help="File that contains the patch.")
@click.option(
    "--type",
    "patch_type",
    default="strategic",
    show_default=True,
    metavar="|".join(PATCH_TYPES),
    help="Type of the patch.",
)
@click.option("--subresource", default="", help="Patch this subresource, such as status or scale.")
@write_options("steer-patch", client=False)
@click.pass_obj
def patch(
    session: Session,
    what: tuple[str, ...],
    files: tuple[str, ...],
    recursive: bool,
    text: str,
    patch_file: Any,
    patch_type: Any,
    subresource: str,
    write_flags: WriteOptions,
) -> int:
    """Update fields of an object.

    \b
    Examples:
      steer patch deploy/web -p '{"spec":{"paused":true}}'
      steer patch deploy/web --type json -p '[{"op":"replace","path":"/spec/replicas","value":2}]'
    """
    if patch_type not in PATCH_TYPES:
        raise click.ClickException(f'--type must be one of [{" ".join(PATCH_TYPES)}], not "{patch_type}"')
    document = _patch_of(_text_of(patch_file) if patch_file else text)
    if not document:
        raise click.ClickException("must specify --patch or --patch-file containing the contents of the patch")

    async def change(client: AsyncClient, target: Target, namespace: str) -> None:
        request = client.patch_request(
            target.key, target.names[0], document, namespace, format=patch_type, subresource=subresource
        )
        request.options.CopyFrom(write_flags.options(client))
        repeatable = patch_type != "json"  # a second attempt could append or remove another list item
        answer = await client.transport.unary(
            "Objects", "Patch", request, timeout=session.timeout, idempotent=repeatable
        )
        print_warnings(answer.warnings)
        unchanged = answer.outcome == pb.WriteResponse.UNCHANGED
        (stored,) = manifests(answer.object.json)
        write_flags.print_result(stored, "patched (no change)" if unchanged else "patched")

    async def work(client: AsyncClient) -> int:
        if files:
            selected, _ = await select_manifests(session, client, what, {"files": files, "recursive": recursive})
        else:
            target, name = await single_target(session, client, what)
            selected = [(Target(target.info, (name,)), namespace_for(target.info, session))]
        return await run_all(("", change(client, *item)) for item in selected)

    return session.run(work)
