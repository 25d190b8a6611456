"""`steer-control pki` changes keys without losing one that is still needed."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from steersman_control.member.pki import pki


def run(*words: object, code: int = 0) -> list[str]:
    result = CliRunner().invoke(pki, list(map(str, words)), catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result.output.split()


@pytest.mark.parametrize(
    ("command", "active", "retired"),
    [("encryption-key", "encrypts", "decrypts"), ("service-account-key", "signs", "verifies")],
)
def test_a_rotation_keeps_the_old_key_and_reaches_the_copies(
    tmp_path: Path, command: str, active: str, retired: str
) -> None:
    ca, member = tmp_path / "ca", tmp_path / "member"
    run("init", "--dir", ca)
    run("member", "--dir", member, "--ca-dir", ca, "--name", "control-1")
    old, _ = run(command, "--dir", ca)
    new, *_ = run(command, "--dir", ca, "--rotate", "--copy-to", member)
    assert run(command, "--dir", member) == [new, active, old, retired]


def test_only_a_retired_encryption_key_can_be_dropped(tmp_path: Path) -> None:
    run("init", "--dir", tmp_path)
    new, _, old, _ = run("encryption-key", "--dir", tmp_path, "--rotate")
    run("encryption-key", "--dir", tmp_path, "--drop", new, code=1)
    assert run("encryption-key", "--dir", tmp_path, "--drop", old) == [new, "encrypts"]
