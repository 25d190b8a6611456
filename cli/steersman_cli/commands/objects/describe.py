"""`describe`: show an object with its related objects and events."""

from __future__ import annotations

import click

from steersman._client.reads import Reads
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.commands.objects.descriptions import description
from steersman_cli.commands.objects.get import all_namespaces_option, selector_option
from steersman_cli.framework.manifests import files_option, recursive_option, select_manifests
from steersman_cli.framework.options import chunk_size_option
from steersman_cli.framework.session import Session, Target, namespace_for, targets
from steersman_common.notfound import ignoring


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE [NAME…] | TYPE/NAME…")
@files_option
@recursive_option
@selector_option
@all_namespaces_option
@click.option("--show-events/--no-show-events", default=True, help="Show the events of each object.  [default: show]")
@chunk_size_option
@click.pass_obj
def describe(
    session: Session,
    what: tuple[str, ...],
    files: tuple[str, ...],
    recursive: bool,
    selector: str,
    all_namespaces: bool,
    show_events: bool,
) -> None:
    """Show the details of objects, including their events.

    \b
    Examples:
      steer describe pod web-1
      steer describe nodes
      steer describe pods -l app=web
    """

    async def work(client: Reads) -> None:
        if files:
            given = {"files": files, "recursive": recursive, "selector": selector}
            selected, _ = await select_manifests(session, client, what, given, only_warn=True)
        else:
            named_targets = await targets(session, client, what)
            selected = [
                (target, namespace_for(target.info, session, everywhere=all_namespaces)) for target in named_targets
            ]
        printed = 0
        for target, namespace in selected:
            if target.names:
                documents = [each for name in target.names for each in await _named(client, target, name, namespace)]
            else:
                documents = list((await client.list(target.key, namespace, labels=selector)).items)
            for document in documents:
                if printed:
                    click.echo("\n")
                click.echo(await description(client, document, show_events=show_events), nl=False)
                printed += 1
        if not printed:
            click.echo(f"No resources found in {session.namespace} namespace.", err=True)

    session.read(work)


async def _named(client: Reads, target: Target, name: str, namespace: str) -> list[Document]:
    """Return the object of that name or, as in kubectl, the objects whose names start with it. Raises ApiError."""
    try:
        return [await client.get(target.key, name, namespace)]
    except ApiError as error:
        if error.reason == "NotFound":
            with ignoring("Forbidden"):
                listed = await client.list(target.key, namespace)
                if matching := [each for each in listed.items if each["metadata"]["name"].startswith(name)]:
                    return matching
        raise
