"""Selects a command's objects by name, label, field, type or manifest."""

from __future__ import annotations

from typing import Any

import click

from steersman.client import AsyncClient
from steersman_cli.commands.objects.get import all_namespaces_option, fields_option, selector_option
from steersman_cli.framework.manifests import files_option, read_manifests, recursive_option, targets_of
from steersman_cli.framework.options import F
from steersman_cli.framework.session import Session, Target, namespace_for, targets

# What `selection_options` are handed on as.
SELECTION_PARAMETERS = ("files", "recursive", "selector", "field_selector", "all_namespaces", "everything")
Chosen = list[tuple[Target, str]]  # each with one name, and its namespace

all_option = click.option("--all", "everything", is_flag=True, help="Select all objects of the type in the namespace.")


def selection_options(function: F) -> F:
    """The options by which objects are chosen; a command hands them to `select_objects` as one mapping."""
    for option in (all_option, all_namespaces_option, fields_option, selector_option, recursive_option, files_option):
        function = option(function)
    return function


async def select_objects(
    session: Session, client: AsyncClient, what: tuple[str, ...], options: dict[str, Any], *, unnamed: bool = False
) -> Chosen:
    """The objects that `what` and the options of `selection_options` mean; a type alone means all of it where `unnamed` are.

    Raises:
        click.ClickException: nothing chooses among them, or names and something else do.
    """
    if options["files"]:
        return await targets_of(session, client, read_manifests(options["files"], recursive=options["recursive"]))
    labels, fields, everywhere = options["selector"], options["field_selector"], options["all_namespaces"]
    several = labels or fields or options["everything"]
    found: Chosen = []
    for target in await targets(session, client, what):
        if target.names:
            if several:
                raise click.ClickException("name cannot be provided when a selector is specified")
            place = namespace_for(target.info, session)
            found += [(Target(target.info, (name,)), place) for name in target.names]
            continue
        if not several and not unnamed:
            raise click.ClickException("resource(s) were provided, but no name was specified")
        listed = await client.list(
            target.key, namespace_for(target.info, session, everywhere=everywhere), labels=labels, fields=fields
        )
        for document in listed.items:
            metadata = document["metadata"]
            found.append((Target(target.info, (metadata["name"],)), metadata.get("namespace", "")))
    return found
