"""`edit`: edit objects in a text editor."""

from __future__ import annotations

import asyncio
import itertools
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

import click

from steersman._mergepatch import create_merge_patch
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.manifests import manifests
from steersman.texts import read_text
from steersman_cli.commands.objects.writes import WriteOptions, send_write, write_options
from steersman_cli.formats.documents import without_managers
from steersman_cli.framework.errors import cause_lines, print_errors
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session, namespace_for, single_target
from steersman_cli.framework.yamltext import yaml_text


def _editor_command(editor: str) -> list[str]:
    """Split $EDITOR into arguments. On Windows, backslashes do not escape, and paths with spaces need no quotes."""
    if sys.platform == "win32":
        words = [word.strip("\"'") for word in shlex.split(editor, posix=False)]
        for count in range(len(words), 0, -1):
            if program := shutil.which(" ".join(words[:count])):  # this also finds code.cmd for "code"
                return [program, *words[count:]]
        return words
    else:
        return shlex.split(editor)


def run_editor(text: str) -> str:
    """Open `text` in the user's editor, and return the result without its leading comments. Raises
    click.ClickException.
    """
    editor = (
        os.environ.get("KUBE_EDITOR") or os.environ.get("EDITOR") or ("notepad" if sys.platform == "win32" else "vi")
    )
    with tempfile.NamedTemporaryFile("w+", encoding="utf-8", suffix=".yaml", delete=False) as file:
        file.write(text)
    path = Path(file.name)
    try:
        code = subprocess.run([*_editor_command(editor), file.name], check=False).returncode
        lines = read_text(path).replace("\r\n", "\n").splitlines(keepends=True)
    except FileNotFoundError as error:
        raise click.ClickException(
            f'unable to launch the editor "{editor}": set EDITOR to an installed editor'
        ) from error
    except ValueError as error:
        saved_path = path.rename(path.with_suffix(".kept.yaml"))
        raise click.ClickException(f"cannot read the edited file, which was saved as {saved_path}: {error}") from error
    finally:
        path.unlink(missing_ok=True)
    if code != 0:
        raise click.ClickException(f'there was a problem with the editor "{editor}"')
    return "".join(itertools.dropwhile(lambda line: line.startswith("#"), lines))


HELP: Final = (
    "# Edit the object below. These comment lines are ignored. An empty or unchanged file cancels the edit.\n#\n"
)


CANCELLED: Final = "Edit cancelled, no changes made."


def _save_rejected_edit(text: str) -> None:
    """Save a rejected edit to a temporary file, and print its path."""
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="steer-edit-", suffix=".yaml", delete=False) as file:
        file.write(text)
    click.echo(f'A copy of your changes has been stored to "{file.name}"', err=True)


@click.command()
@click.argument("what", nargs=-1, required=True, metavar="TYPE NAME | TYPE/NAME")
@write_options("steer-edit", client=False, save_config=True)
@click.pass_obj
def edit(session: Session, what: tuple[str, ...], write_flags: WriteOptions) -> None:
    """Edit an object in your editor.

    The editor is $KUBE_EDITOR or $EDITOR. If the server rejects the result, the file is reopened with the errors.

    \b
    Examples:
      steer edit deploy/web
    """

    async def work(client: AsyncClient) -> None:
        target, name = await single_target(session, client, what)
        namespace = namespace_for(target.info, session)
        stored = without_managers(await client.get(target.key, name, namespace, timeout=session.timeout))
        before = yaml_text(stored)
        errors: list[str] = []
        text = before
        while True:
            changed = await asyncio.to_thread(run_editor, HELP + "".join(f"# {line}\n" for line in errors) + text)
            if not changed.strip() or changed in (before, text):
                if not errors:
                    print_line(CANCELLED)
                    return
                _save_rejected_edit(changed)
                raise click.ClickException("Edit cancelled, no valid changes were saved.")
            text = changed
            try:
                (new,) = manifests(changed)
            except ValueError as error:
                errors = [f"The edited file had a syntax error: {error}"]
                continue
            if _identity(new) != _identity(stored):
                _save_rejected_edit(changed)
                raise click.ClickException("At least one of apiVersion, kind and name was changed")
            request = client.patch_request(
                target.key, name, create_merge_patch(stored, write_flags.prepared(new)), namespace
            )
            request.options.CopyFrom(write_flags.options(client))
            try:
                write_flags.print_result(await send_write(session, client, "Patch", request), "edited")
            except ApiError as error:
                if error.reason not in ("Invalid", "BadRequest"):
                    _save_rejected_edit(changed)
                    raise
                print_errors(click.ClickException(f'{target.resource} "{name}" is invalid'))
                errors = [
                    f'{target.resource} "{name}" was not valid:',
                    *(f"* {line}" for line in cause_lines(error)),
                    "",
                ]
            else:
                return

    session.run(work)


def _identity(document: Document) -> tuple[Any, ...]:
    return document.get("apiVersion"), document.get("kind"), (document.get("metadata") or {}).get("name")
