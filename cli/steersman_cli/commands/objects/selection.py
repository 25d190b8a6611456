"""Selects a command's objects by name, label, field, type or manifest."""

from __future__ import annotations

from typing import Any

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.get import all_namespaces_option, fields_option, selector_option
from steersman_cli.framework.manifests import files_option, read_manifests, recursive_option, select_manifests
from steersman_cli.framework.options import option_group
from steersman_cli.framework.session import Session, Target, namespace_for, targets

# The parameter names of `selection_options`.
SELECTION_PARAMETERS = ("files", "recursive", "selector", "field_selector", "all_namespaces", "everything")
Selection = list[tuple[Target, str]]  # targets with exactly one name, each with its namespace

all_option = click.option("--all", "everything", is_flag=True, help="Select all objects of the type in the namespace.")
local_option = click.option("--local", is_flag=True, help="Use the manifests of -f, and do not contact the cluster.")
# A command passes the values of these options to `select_objects` as one mapping.
selection_options = option_group(
    files_option, recursive_option, selector_option, fields_option, all_namespaces_option, all_option
)


async def select_objects(
    session: Session,
    client: AsyncClient,
    what: tuple[str, ...],
    options: dict[str, Any],
    *,
    unnamed: bool = False,
) -> Selection:
    """Resolve the arguments and `selection_options` to objects. With `unnamed`, a bare type selects all its objects.

    Raises:
        click.ClickException: a type has no names, selector or --all, or names are combined with a selector or --all.
    """
    if options.get("files"):
        return (await select_manifests(session, client, what, options))[0]
    labels = options.get("selector", "")
    fields = options.get("field_selector", "")
    everywhere = options.get("all_namespaces", False)
    has_selector = labels or fields or options.get("everything")
    selected: Selection = []
    for target in await targets(session, client, what):
        if target.names:
            if has_selector:
                raise click.ClickException("name cannot be provided when a selector is specified")
            namespace = namespace_for(target.info, session)
            selected += [(Target(target.info, (name,)), namespace) for name in target.names]
            continue
        if not has_selector and not unnamed:
            raise click.ClickException("resource(s) were provided, but no name was specified")
        listed = await client.list(
            target.key, namespace_for(target.info, session, everywhere=everywhere), labels=labels, fields=fields
        )
        for document in listed.items:
            metadata = document["metadata"]
            selected.append((Target(target.info, (metadata["name"],)), metadata.get("namespace", "")))
    return selected


def local_documents(what: tuple[str, ...], options: dict[str, Any]) -> list[Document]:
    """Return the objects that a command with --local works on. Raises click.ClickException."""
    if what or not options["files"]:
        raise click.ClickException("you must specify resources by --filename when --local is set")
    if options["field_selector"]:
        raise click.ClickException("--field-selector cannot be combined with --local: use -l")
    manifests = read_manifests(options["files"], recursive=options["recursive"], selector=options["selector"])
    return [{"metadata": {}} | manifest.document for manifest in manifests]


def split_changes(words: tuple[str, ...]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Split arguments into object names and changes: KEY=VALUE, KEY-, or - for standard input."""
    first = next((i for i, word in enumerate(words) if "=" in word or word.endswith("-")), len(words))
    return words[:first], words[first:]
