"""Without a cluster of its own, `steer` does not use a kubeconfig, but gives the command that would."""

import os
import re
import shlex
from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml

from steersman_cli.main import run

KUBECONFIG = {
    "kind": "Config",
    "current-context": "shop",
    "contexts": [{"name": "shop", "context": {"cluster": "shop", "user": "alice"}}],
    "clusters": [{"name": "shop", "cluster": {"server": "https://127.0.0.1:1", "certificate-authority": "ca.crt"}}],
    "users": [{"name": "alice", "user": {"token": "secret"}}],
}


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.delenv("STEERSMAN_CONFIG", raising=False)
    (tmp_path / ".kube").mkdir()


def suggested_flags(capsys: pytest.CaptureFixture[str], line: str = "get nodes") -> list[str]:
    assert run(line.split()) == 1
    error = capsys.readouterr().err
    assert "has no current cluster" in error
    match = re.search(r"`steer (--.*) get pods`", error)
    return shlex.split(match[1]) if match else []


@pytest.mark.parametrize("line", ["get nodes", "version", "config current-context"])
def test_default_kubeconfig_is_suggested(tmp_path: Path, capsys: pytest.CaptureFixture[str], line: str) -> None:
    path = tmp_path / ".kube" / "config"
    path.write_text(yaml.safe_dump(KUBECONFIG))
    assert suggested_flags(capsys, line) == ["--kubeconfig", str(path)]


@pytest.mark.parametrize(
    ("files", "flag"),
    [(["my file"], "--kubeconfig"), (["", "missing", "my file"], "--kubeconfig"), (["my file", "users"], "--context")],
)
def test_suggested_flags_select_the_cluster_of_the_variable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], files: list[str], flag: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("my file").write_text(yaml.safe_dump(KUBECONFIG))
    Path("users").write_text("kind: Config")
    monkeypatch.setenv("KUBECONFIG", os.pathsep.join(files))
    flags = suggested_flags(capsys)
    assert flags[0] == flag
    assert run([*flags, "config", "current-context"]) == 0
    assert capsys.readouterr().out == "shop\n"


def test_context_is_not_guessed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / ".kube" / "config").write_text(yaml.safe_dump(KUBECONFIG | {"current-context": ""}))
    assert suggested_flags(capsys) == ["--context", "NAME"]


@pytest.mark.parametrize("text", [None, "", "a: [", "[1]", "{kind: Config, contexts: []}"])
def test_kubeconfig_without_contexts_is_not_suggested(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], text: str | None
) -> None:
    if text is not None:
        (tmp_path / ".kube" / "config").write_text(text)
    assert suggested_flags(capsys) == []


def test_doctor_suggests_the_kubeconfig(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("steersman_cli.commands.admin.doctor._machine", lambda: Mock(check_machine=lambda _: []))
    (tmp_path / ".kube" / "config").write_text(yaml.safe_dump(KUBECONFIG))
    assert run(["doctor"]) == 0
    assert "`steer --kubeconfig " in capsys.readouterr().out
