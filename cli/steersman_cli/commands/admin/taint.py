"""`taint`: add and remove the taints of nodes."""

from __future__ import annotations

from typing import Any

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.changing import change_selected
from steersman_cli.commands.objects.get import selector_option
from steersman_cli.commands.objects.selection import all_option
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.framework.session import Session
from steersman_storage.updates import Update

EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")


def parse_taint(text: str) -> tuple[dict[str, str], bool]:
    """Parse `key[=value]:Effect` (add) or `key[:Effect]-` (remove). Return the taint and whether to remove it.

    Raises:
        click.UsageError: the text has neither form.
    """
    removing = text.endswith("-")
    body, _, effect = text.removesuffix("-").partition(":")
    key, _, value = body.partition("=")
    if not key or (effect and effect not in EFFECTS) or (not removing and not effect):
        if effect and effect not in EFFECTS:
            raise click.UsageError(f"invalid taint effect: {effect}, unsupported taint effect")
        raise click.UsageError(
            f"invalid taint spec: {text}: use KEY[=VALUE]:EFFECT to add a taint or KEY[:EFFECT]- to remove one. "
            f"The effects are {', '.join(EFFECTS)}"
        )
    return {"key": key, "value": value, "effect": effect}, removing


@click.command()
@click.argument("words", nargs=-1, required=True, metavar="nodes NAME… KEY[=VALUE]:EFFECT… [KEY-…]")
@click.option("--overwrite", is_flag=True, help="Allow the values of existing taints to be overwritten.")
@selector_option
@all_option
@write_options("steer-taint", validate=True)
@click.pass_obj
def taint(
    session: Session, /, words: tuple[str, ...], overwrite: bool, write_flags: WriteOptions, **options: Any
) -> int:
    """Update the taints on nodes.

    \b
    Examples:
      # Add a taint
      steer taint nodes node-1 dedicated=db:NoSchedule
      # Remove it
      steer taint nodes node-1 dedicated:NoSchedule-
    """
    resource, _, first_name = words[0].partition("/")
    if resource not in ("node", "nodes", "no"):
        raise click.UsageError("only nodes can be tainted: use `taint nodes NAME… KEY[=VALUE]:EFFECT…`")
    names = [word for word in words[1:] if ":" not in word and not word.endswith("-") and "=" not in word]
    changes = [parse_taint(word) for word in words[1:] if word not in names]
    if not changes:
        raise click.ClickException("at least one taint update is required")
    if options["selector"] and options["everything"]:
        raise click.ClickException("setting 'all' parameter with a non empty selector is prohibited")
    if not (first_name or names or options["selector"] or options["everything"]):
        raise click.ClickException("at least one resource name must be specified since 'all' parameter is not set")

    async def change(_client: AsyncClient | None, node: Document) -> None:
        for requested, removing in changes:
            _change_taint(node, requested, removing=removing, overwrite=overwrite)

    def report(update: Update) -> None:
        if all(removing for _, removing in changes):
            outcome = "untainted"
        elif overwrite and len(_taints(update.after)) <= len(_taints(update.before)):
            outcome = "modified"
        else:
            outcome = "tainted"
        write_flags.print_result(update.after, outcome)

    return change_selected(session, (words[0], *names), options, write_flags, change, report)


def _taints(node: Document) -> list[Document]:
    return list(node.get("spec", {}).get("taints") or [])


def _change_taint(node: Document, requested: dict[str, str], *, removing: bool, overwrite: bool) -> None:
    key = requested["key"]
    effect = requested["effect"]
    matching = [each for each in _taints(node) if each["key"] == key and effect in ("", each["effect"])]
    if removing and not matching:
        raise click.ClickException(f'taint "{key}{":" if effect else ""}{effect}" not found')
    if not removing and matching and not overwrite and matching[0].get("value", "") != requested["value"]:
        raise click.ClickException(
            f"node {node['metadata']['name']} already has {key} taint(s) with same effect(s) and --overwrite is false"
        )
    taints = [each for each in _taints(node) if each not in matching]
    if not removing:
        taints.append({field: value for field, value in requested.items() if value})
    if taints:
        node.setdefault("spec", {})["taints"] = taints
    else:
        del node["spec"]["taints"]
