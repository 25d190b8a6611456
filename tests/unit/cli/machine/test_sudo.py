"""When `steer` uses sudo, and what it says if it cannot. `tests/e2e/hosts/test_sudo.py` runs the real sudo."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import click
import pytest

from steersman_cli import main
from steersman_cli.machine import sudo

ROOT = Path(__file__).resolve().parents[4]
STEER = Path(sys.executable).with_name("steer")
ERROR = sudo.NeedsRootError("it is a test")


def test_without_sudo_the_command_for_root_still_configures_the_user(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(click.ClickException) as raised:
        sudo.run_again(ERROR, ["lab", "up", "--restore", "my backup"])
    assert raised.value.message == (
        "this command needs root, because it is a test, and sudo is not installed. Run this as root:\n"
        f"  env SUDO_UID={os.getuid()} {STEER} lab up --restore 'my backup'"
    )


def test_a_sudo_that_does_not_give_root_is_not_called_again(monkeypatch):
    monkeypatch.setattr(sudo.shutil, "which", lambda _: "/bin/false")
    monkeypatch.setenv("SUDO_COMMAND", f"{STEER} lab up")
    with pytest.raises(click.ClickException, match="sudo did not give it"):
        sudo.run_again(ERROR, ["lab", "up"])


def test_an_installation_that_root_cannot_import_is_explained(monkeypatch):
    monkeypatch.setattr(sudo.site, "getusersitepackages", lambda: str(Path(sudo.__file__).parents[2]))
    with pytest.raises(click.ClickException, match="virtual environment"):
        sudo.run_again(ERROR, ["lab", "up"])


def test_the_command_names_the_link_that_the_user_called(monkeypatch, tmp_path):
    (tmp_path / "steer").symlink_to(STEER)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["./steer"])
    assert sudo.command_line("doctor") == f"sudo {tmp_path}/steer doctor"


@pytest.mark.parametrize(
    "command",
    [
        "lab up",
        "lab down",
        "cluster create new",
        "cluster init",
        "cluster join 192.0.2.1",
        "cluster upgrade",
        "cluster uninstall",
        "cluster reconnect",
        "cluster recover --apply",
        "cluster restore",
    ],
)
def test_a_command_that_needs_root_asks_for_it_before_it_prints_anything(command, monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config.yaml"))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.setattr(sudo, "is_root", lambda: False)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr(sudo, "run_again", lambda _error, words: sys.exit(" ".join(words)))
    with pytest.raises(SystemExit, match=re.escape(command)):
        main.run(command.split(), may_use_sudo=True)
    assert capsys.readouterr() == ("", "")


def test_no_page_or_message_puts_sudo_before_a_steer_that_it_would_not_find():
    pattern = r"sudo (steer |\$\((which|command -v) steer\))"
    command = ["git", "grep", "-nE", pattern, "--", ":!tests", ":!CHANGELOG.md"]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert found.stdout + found.stderr == ""
