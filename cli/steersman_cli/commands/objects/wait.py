"""`wait`: wait for a condition on objects."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click

from steersman._client.waits import has_condition
from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.selection import select_objects, selection_options
from steersman_cli.commands.objects.writes import WriteOptions, run_all
from steersman_cli.formats.documents import managed_fields_option, output_option
from steersman_cli.framework.session import Session, Target
from steersman_cli.framework.units import duration_option
from steersman_common.text.jsonpath import JsonPathError, relaxed, text_of


def condition_of(text: str) -> Callable[[Document], bool]:
    """The test that `--for` names: `condition=Ready[=false]`, `jsonpath=PATH[=VALUE]`, `create`.

    Raises:
        click.UsageError: it is none of these.
    """
    condition_type, _, rest = text.partition("=")
    if condition_type == "create" and not rest:
        return lambda _: True
    if condition_type == "condition" and rest:
        return lambda document: has_condition(document, rest)
    if condition_type == "jsonpath" and rest:
        path, has_expected, value = rest.partition("}=")
        path = path + "}" if has_expected else path
        if not has_expected and not rest.startswith("{"):
            path, has_expected, value = rest.partition("=")
        json_path = relaxed(path)
        value = value.strip("'\"")

        def has_value(document: Document) -> bool:
            try:
                values = json_path.values(document)
            except JsonPathError:  # the list is still too short for the index
                return False
            return bool(values) and (not has_expected or any(text_of(actual) == value for actual in values))

        return has_value
    raise click.UsageError(
        f"unrecognized condition --for={text}: use condition=NAME[=STATUS], jsonpath=PATH[=VALUE], create or delete"
    )


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE NAME… | TYPE/NAME…")
@selection_options
@click.option(
    "--for",
    "goal",
    required=True,
    help="The condition to wait for: condition=NAME[=STATUS], jsonpath=PATH[=VALUE], create or delete.",
)
@duration_option("--timeout", default="30s", text="How long to wait before giving up, such as 90s or 5m.")
@output_option()
@managed_fields_option
@click.pass_obj
def wait(session: Session, /, what: tuple[str, ...], goal: str, timeout: float, **options: Any) -> int:
    """Wait for a condition on one or many objects.

    \b
    Examples:
      steer wait pod/web-1 --for condition=Ready
      steer wait pods -l app=web --for delete --timeout 2m
    """
    for_deletion = goal == "delete"
    test = (lambda _: False) if for_deletion else condition_of(goal)
    flags = WriteOptions(output=options["output"], managed=options["show_managed_fields"])

    async def handle_object(client: AsyncClient, target: Target, namespace: str) -> None:
        (name,) = target.names
        document = {"apiVersion": target.info.api_version, "kind": target.info.kind, "metadata": {"name": name}}
        try:
            if for_deletion:
                await client.wait_for_deletion(target.key, name, namespace, timeout=timeout)
            elif goal == "create" or not test(document := await _existing(client, target, name, namespace)):
                document = await client.wait(target.key, name, test, namespace, timeout=timeout)
        except TimeoutError:
            resource = f"{target.info.plural}/{name}"
            raise click.ClickException(f"timed out waiting for the condition on {resource}") from None
        flags.print_result(document, "deleted" if for_deletion else "condition met")

    async def work(client: AsyncClient) -> int:
        selected = await select_objects(session, client, what, options)
        if not selected and not for_deletion:
            raise click.ClickException("no matching resources found")
        return await run_all(("", handle_object(client, *selection)) for selection in selected)

    return session.run(work)


async def _existing(client: AsyncClient, target: Target, name: str, namespace: str) -> Document:
    """Read an object with only the permission to list. Raises ApiError if it does not exist."""
    listed = await client.list(target.key, namespace, fields=f"metadata.name={name}")
    return listed.items[0] if listed.items else await client.get(target.key, name, namespace)
