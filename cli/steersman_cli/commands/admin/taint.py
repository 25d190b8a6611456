"""`taint`: add and remove the taints of nodes."""

from __future__ import annotations

import click

from steersman.client import AsyncClient
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session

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
@click.pass_obj
def taint(session: Session, words: tuple[str, ...], overwrite: bool) -> None:
    """Update the taints on nodes.

    \b
    Examples:
      # Add a taint
      steer taint nodes node-1 dedicated=db:NoSchedule
      # Remove it
      steer taint nodes node-1 dedicated:NoSchedule-
    """
    if words[0] not in ("node", "nodes", "no"):
        raise click.UsageError("only nodes can be tainted: use `taint nodes NAME… KEY[=VALUE]:EFFECT…`")
    names = [word for word in words[1:] if ":" not in word and not word.endswith("-") and "=" not in word]
    changes = [parse_taint(word) for word in words[1:] if word not in names]
    if not names or not changes:
        raise click.ClickException("at least one taint update is required")

    only_removals = all(removing for _, removing in changes)

    async def work(client: AsyncClient) -> None:
        for name in names:
            document = await client.get("v1/Node", name, "")
            taints = list(document.get("spec", {}).get("taints") or [])
            for requested, removing in changes:
                matching = [
                    t
                    for t in taints
                    if t["key"] == requested["key"] and (not requested["effect"] or t["effect"] == requested["effect"])
                ]
                if removing and not matching:
                    effect = f":{requested['effect']}" if requested["effect"] else ""
                    raise click.ClickException(f'taint "{requested["key"]}{effect}" not found')
                if not removing and matching and not overwrite and matching[0].get("value", "") != requested["value"]:
                    raise click.ClickException(
                        f"node {name} already has {requested['key']} taint(s) with same effect(s) and --overwrite is false"
                    )
                taints = [t for t in taints if t not in matching]
                if not removing:
                    taints.append({key: value for key, value in requested.items() if value})
            patch = {
                "metadata": {"resourceVersion": document["metadata"]["resourceVersion"]},
                "spec": {"taints": taints or None},
            }
            await client.patch("v1/Node", name, patch, "")
            replaced = overwrite and len(taints) <= len(document.get("spec", {}).get("taints") or [])
            print_line(f"node/{name} {'untainted' if only_removals else 'modified' if replaced else 'tainted'}")

    session.run(work)
