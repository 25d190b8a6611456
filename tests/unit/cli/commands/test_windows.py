"""The client on Windows, as far as Linux can show it: missing modules, drive letters, file names and editors."""

from __future__ import annotations

import io
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from steersman import streams
from steersman_cli import main
from steersman_cli.commands.containers import cp
from steersman_cli.framework import editor

EVERY_COMMAND = """
import sys
sys.modules.update(dict.fromkeys(("fcntl", "grp", "pty", "pwd", "resource", "termios", "tty", "uvloop")))
import click
from steersman_cli.main import steer

def visit(command):
    context = click.Context(command)
    command.get_help(context)
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        visit(command.get_command(context, name))

visit(steer)
"""


def test_every_command_loads_without_the_modules_that_windows_lacks() -> None:
    result = subprocess.run([sys.executable, "-c", EVERY_COMMAND], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("platform", ["win32", "darwin"])
def test_a_lab_says_that_it_needs_linux(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], platform: str
) -> None:
    assert main.run(["lab", "status", "--help"]) == 0  # imports happen on the real platform
    monkeypatch.setattr(sys, "platform", platform)
    assert main.run(["lab", "status"]) == 1
    assert "this command needs Linux" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("argument", "place"),
    [
        (r"c:\Temp\foobar.txt", None),
        ("d:/test/", None),
        (r"\\?\C:\data", None),
        ("web:/tmp", ("", "web", "/tmp")),
        ("default/c:/tmp", ("default", "c", "/tmp")),
    ],
)
def test_a_drive_letter_is_not_a_pod(monkeypatch: pytest.MonkeyPatch, argument: str, place: object) -> None:
    monkeypatch.setattr(sys, "platform", "win32")
    assert cp._parse_remote_path(argument) == place


def test_names_that_windows_treats_specially_are_not_copied_out_of_a_container(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    special = [r"d/..\outside", "d/C:/outside", "d/NUL.txt", "d/.. /outside"]
    with tarfile.open(tmp_path / "d.tar", "w") as archive:
        for name in (*special, "d/console.txt"):
            archive.addfile(tarfile.TarInfo(name), io.BytesIO())
    monkeypatch.setattr(sys, "platform", "win32")
    assert streams._unpack(os.open(tmp_path / "d.tar", os.O_RDONLY), "d", tmp_path / "d") == special
    assert [path.name for path in (tmp_path / "d").iterdir()] == ["console.txt"]


@pytest.mark.parametrize("quote", ["", '"', "'"])
def test_an_editors_path_may_have_spaces(monkeypatch: pytest.MonkeyPatch, quote: str) -> None:
    program = r"C:\Program Files\Sublime Text 3\sublime_text.exe"
    monkeypatch.setattr(sys, "platform", "win32")
    monkeypatch.setattr("shutil.which", lambda name: name if name == program else None)
    assert editor._editor_command(f"{quote}{program}{quote} --wait") == [program, "--wait"]


def test_an_editor_that_only_changes_line_endings_changes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBE_EDITOR", r"sed -i 's/$/\r/'")
    assert editor.run_editor("# help\nname: Grüße\n") == "name: Grüße\n"
