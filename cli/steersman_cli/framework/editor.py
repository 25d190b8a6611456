"""Runs the user's editor, and keeps a copy of an edit that could not be saved."""

from __future__ import annotations

import itertools
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import click

from steersman.texts import read_text

line_endings_option = click.option(
    "--windows-line-endings/--no-windows-line-endings",
    "crlf",
    default=sys.platform == "win32",
    help="End the lines of the edited file with CR LF.  [default: only on Windows]",
)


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


def run_editor(text: str, *, crlf: bool = sys.platform == "win32", suffix: str = ".yaml") -> str:
    """Open `text` in the user's editor, and return the result without its leading comments. Raises
    click.ClickException.
    """
    editor = (
        os.environ.get("KUBE_EDITOR") or os.environ.get("EDITOR") or ("notepad" if sys.platform == "win32" else "vi")
    )
    newline = "\r\n" if crlf else "\n"
    with tempfile.NamedTemporaryFile("w+", encoding="utf-8", newline=newline, suffix=suffix, delete=False) as file:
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
        if "".join(lines) != text:
            save_rejected_edit("".join(lines))
        raise click.ClickException(f'there was a problem with the editor "{editor}"')
    return "".join(itertools.dropwhile(lambda line: line.startswith("#"), lines))


def save_rejected_edit(text: str) -> None:
    """Save a rejected edit to a temporary file, and print its path."""
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="steer-edit-", suffix=".yaml", delete=False) as file:
        file.write(text)
    click.echo(f'A copy of your changes has been stored to "{file.name}"', err=True)
