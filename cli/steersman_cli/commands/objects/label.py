"""`label` and `annotate`: update the labels and annotations of objects."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.changing import change_selected, resource_version_option
from steersman_cli.commands.objects.selection import local_option, selection_options, split_changes
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.framework.session import Session
from steersman_storage.updates import Update

_LABEL_VALUE: Final = re.compile(r"(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?")


@dataclass(frozen=True, slots=True)
class MetadataField:
    """The differences between updating labels and updating annotations."""

    field: str
    noun: str
    command: str
    conflict_message: Callable[[list[str]], str]  # for existing values, without --overwrite
    outcome: Callable[[Mapping[str, str], Mapping[str, str]], str]  # the word to print, from the old and new values


def _label_outcome(before: Mapping[str, str], after: Mapping[str, str]) -> str:
    return "not labeled" if before == after else "unlabeled" if len(after) < len(before) else "labeled"


LABELS: Final = MetadataField("labels", "label", "label", "\n".join, _label_outcome)
ANNOTATIONS: Final = MetadataField(
    "annotations",
    "annotation",
    "annotate",
    lambda conflicts: f"--overwrite is false but found the following declared annotation(s): {'; '.join(conflicts)}",
    lambda _before, _after: "annotated",
)


def split(words: tuple[str, ...], kind: MetadataField) -> tuple[tuple[str, ...], dict[str, str | None]]:
    """Split arguments into object names and changes. A value of None removes its key.

    Raises:
        click.ClickException: an object follows a change, a key is both set and removed, or a label value is invalid.
    """
    names, assignments = split_changes(words)
    changes: dict[str, str | None] = {}
    for word in assignments:
        key, equals, value = word.partition("=")
        if not equals and not word.endswith("-"):
            raise click.ClickException(f"all resources must be specified before {kind.noun} changes: {word}")
        key = key if equals else word[:-1]
        if key in changes and (changes[key] is None) == bool(equals):
            raise click.ClickException(f"can not both modify and remove {_with_article(kind.noun)} in the same command")
        if equals and kind is LABELS and (_LABEL_VALUE.fullmatch(value) is None or len(value) > 63):
            raise click.ClickException(
                f'invalid label value: "{word}": a valid label must be an empty string or consist of at most 63 '
                f"alphanumeric characters, "
                "'-', '_' or '.', and must start and end with an alphanumeric character"
            )
        changes[key] = value if equals else None
    return names, changes


def _with_article(noun: str) -> str:
    return f"an {noun}" if noun[0] in "aeiou" else f"a {noun}"


def _command(kind: MetadataField) -> Any:
    @click.argument("words", nargs=-1, metavar="TYPE NAME… KEY=VALUE… [KEY-…]")
    @click.option("--overwrite", is_flag=True, help="Allow existing values to be overwritten.")
    @click.option("--list", "listing", is_flag=True, help=f"Print the resulting {kind.field}.")
    @resource_version_option
    @local_option
    @selection_options
    @write_options(f"steer-{kind.noun}", client=True)
    @click.pass_obj
    def command(
        session: Session,
        /,
        words: tuple[str, ...],
        overwrite: bool,
        listing: bool,
        write_flags: WriteOptions,
        **options: Any,
    ) -> int:
        what, changes = split(words, kind)
        if not changes and not listing:
            raise click.ClickException(f"at least one {kind.noun} update is required")

        async def change(_client: AsyncClient | None, document: Document) -> None:
            before: dict[str, str] = document["metadata"].get(kind.field) or {}
            conflicts = [
                f"'{key}' already has a value ({before[key]})" + ", and --overwrite is false" * (kind is LABELS)
                for key, value in changes.items()
                if value is not None and key in before and before[key] != value
            ]
            if conflicts and not overwrite:
                raise click.ClickException(kind.conflict_message(conflicts))
            merged = {key: value for key, value in (before | changes).items() if value is not None}
            if merged != before:
                document["metadata"][kind.field] = merged

        def report(update: Update) -> None:
            before = update.before["metadata"].get(kind.field) or {}
            after = update.after["metadata"].get(kind.field) or {}
            for key, value in changes.items():
                if value is None and key not in before and kind is LABELS:
                    click.echo(f'label "{key}" not found.', err=bool(write_flags.output))
            if listing:
                for key, value in after.items():
                    click.echo(f"{key}={value}")
            else:
                write_flags.print_result(update.after, kind.outcome(before, after))

        return change_selected(session, what, options, write_flags, change, report)

    command.__doc__ = f"""Update the {kind.field} on objects.

    \b
    Examples:
      steer {kind.command} pod web-1 tier=front
      steer {kind.command} pods -l app=web tier=back --overwrite
      # Remove the {kind.noun} "tier"
      steer {kind.command} pod web-1 tier-
    """
    return command


label = click.command("label")(_command(LABELS))
annotate = click.command("annotate")(_command(ANNOTATIONS))
