"""`edit`: edit objects in a text editor."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.manifests import flattened, parsed_text
from steersman_cli.commands.objects.selection import select_objects
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.formats.documents import list_of, without_managers
from steersman_cli.framework.editor import line_endings_option, run_editor, save_rejected_edit
from steersman_cli.framework.errors import cause_lines, print_errors
from steersman_cli.framework.manifests import files_option, recursive_option
from steersman_cli.framework.merging import apply_edit
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.session import Session, Target
from steersman_cli.framework.yamltext import yaml_text

HELP: Final = (
    "# Edit the object below. These comment lines are ignored. An empty or unchanged file cancels the edit.\n#\n"
)
CANCELLED: Final = "Edit cancelled, no changes made."


class Editable(NamedTuple):
    """The document that the editor shows for one stored object."""

    target: Target
    namespace: str
    uid: str
    document: Document


@dataclass(slots=True)
class Editing:
    """Opens documents in the editor until all edits are saved or the user gives up. An unsaved text is kept in a file."""

    items: list[Editable]
    save: Callable[[Editable, Document], Awaitable[None]]
    as_json: bool
    crlf: bool

    async def run(self) -> None:
        """Raises ApiError, click.ClickException."""
        if not self.items:
            raise click.ClickException("edit cancelled, no objects found")
        documents = [item.document for item in self.items]
        root = documents[0] if len(documents) == 1 else list_of(documents)
        original = json.dumps(root, indent=4, ensure_ascii=False) + "\n" if self.as_json else yaml_text(root)
        text = original
        problems: list[str] = []
        try:
            while True:
                comments = "".join(f"# {line}\n" for problem in problems for line in problem.split("\n"))
                shown = text if self.as_json and not problems else HELP + comments + text
                suffix = ".json" if self.as_json else ".yaml"
                edited = await asyncio.to_thread(run_editor, shown, crlf=self.crlf, suffix=suffix)
                if not edited.strip() or edited in (original, text):
                    if problems:
                        raise click.ClickException("Edit cancelled, no valid changes were saved.")
                    print_line(CANCELLED)
                    return
                text = edited
                problems = await self._save_all(text)
                if not problems:
                    return
        except BaseException:  # also Ctrl-C, and a lost connection
            if text != original:
                save_rejected_edit(text)
            raise

    async def _save_all(self, text: str) -> list[str]:
        """Save each changed document. Return the problems that the user can correct in the editor."""
        duplicate_keys: list[str] = []
        try:
            documents = flattened(parsed_text(text, duplicate_keys))
            identities = [_identity(document) for document in documents]
        except ValueError as error:
            print_line(f"error: the edited file had a syntax error: {error}", err=True)
            return [f"The edited file had a syntax error: {error}"]
        print_warnings(duplicate_keys)
        indexes = [self._index_of(identity) for identity in identities]
        if all(self.items[index].document == document for index, document in zip(indexes, documents, strict=True)):
            print_line(CANCELLED)
            return []
        problems = []
        for index, document in zip(indexes, documents, strict=True):
            item = self.items[index]
            if document == item.document:
                continue
            try:
                await self.save(item, document)
            except ApiError as error:
                if error.reason not in ("Invalid", "BadRequest"):
                    raise
                subject = f'{item.target.resource} "{item.target.names[0]}"'
                print_errors(click.ClickException(f"{subject} is invalid"))
                problems += [f"{subject} was not valid:", *(f"* {line}" for line in cause_lines(error)), ""]
            else:
                self.items[index] = item._replace(document=document)
        return problems

    def _index_of(self, identity: _Identity) -> int:
        for index, item in enumerate(self.items):
            stored = _identity(item.document)
            if identity in (stored, stored._replace(namespace=None)):
                return index
        raise click.ClickException("At least one of apiVersion, kind and name was changed")


class _Identity(NamedTuple):
    api_version: Any
    kind: Any
    namespace: Any
    name: Any


def _identity(document: Document) -> _Identity:
    metadata = document.get("metadata") or {}
    if not isinstance(metadata, dict):
        raise ValueError("metadata must be a mapping")
    return _Identity(document.get("apiVersion"), document.get("kind"), metadata.get("namespace"), metadata.get("name"))


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE [NAME…] | TYPE/NAME…")
@files_option
@recursive_option
@write_options("steer-edit", client=False, save_config=True, validate=True)
@click.option("--subresource", type=click.Choice(["status", "scale"]), help="Edit this subresource.")
@click.option("--output-patch", is_flag=True, help="Print the merge patch that was sent.")
@line_endings_option
@click.pass_obj
def edit(session: Session, /, what: tuple[str, ...], write_flags: WriteOptions, **options: Any) -> None:
    """Edit objects in your editor.

    The editor is $KUBE_EDITOR or $EDITOR. If the server rejects the result, the file is reopened with the errors.

    Changes that others make in the meantime are kept. If they have changed a field that you edited, the command
    fails and stores your text in a file.

    \b
    Examples:
      steer edit deploy/web
    """
    subresource = options["subresource"] or ""

    async def work(client: AsyncClient) -> None:
        async def save(item: Editable, edited: Document) -> None:
            version = edited["metadata"].get("resourceVersion")
            is_precondition = version and version != item.document["metadata"].get("resourceVersion")
            update = await write_flags.update(
                session,
                client,
                item.target,
                item.namespace,
                lambda current: apply_edit(item.document, write_flags.prepared(edited), current),
                subresource=subresource,
                uid=item.uid,
                resource_version=str(version) if is_precondition else "",
            )
            if options["output_patch"]:
                print_line(f"Patch: {json.dumps(update.patch, separators=(',', ':'), sort_keys=True)}")
            if update.patch.get("status") and update.after.get("status") == update.before.get("status"):
                print_warnings(["the status was not changed: edit it with --subresource=status"])
            write_flags.print_result(update.after, "edited")

        items = []
        for target, namespace in await select_objects(session, client, what, options, unnamed=True):
            stored = await client.get(
                target.key, target.names[0], namespace, subresource=subresource, timeout=session.timeout
            )
            items.append(Editable(target, namespace, stored["metadata"].get("uid", ""), without_managers(stored)))
        await Editing(items, save, as_json=write_flags.output == "json", crlf=options["crlf"]).run()

    session.run(work)
