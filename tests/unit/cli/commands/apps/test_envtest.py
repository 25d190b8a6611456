"""`steer envtest`, and what its scripts do without starting a server."""

import os
import shutil
import subprocess
import sys

import pytest
from click.testing import CliRunner

from steersman_cli.main import steer


def envtest(*arguments):
    return CliRunner().invoke(steer, ["envtest", *map(str, arguments)])


def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, check=False, start_new_session=True, **options)


def test_eval_selects_the_scripts_and_no_other_cluster(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "it's $HOME"))
    monkeypatch.setenv("USE_EXISTING_CLUSTER", "true")
    check = 'ls "$KUBEBUILDER_ASSETS"; echo "$ENVTEST_USE_ENV/$USE_EXISTING_CLUSTER"'
    assert run("sh", "-c", envtest().stdout + check).stdout.split() == ["etcd", "kube-apiserver", "kubectl", "true/"]


def test_says_which_variables_it_unsets(tmp_path, monkeypatch):
    monkeypatch.setenv("USE_EXISTING_CLUSTER", "true")
    assert "USE_EXISTING_CLUSTER" in envtest(tmp_path).stderr


@pytest.mark.parametrize("kind", ["program", "link", "broken link"])
def test_refuses_a_directory_with_other_programs(tmp_path, kind):
    if kind == "program":
        (tmp_path / "etcd").write_bytes(b"\x7fELF")
    else:
        (tmp_path / "etcd").symlink_to(sys.executable if kind == "link" else "missing")
    before = (tmp_path / "etcd").lstat().st_ino
    result = envtest(tmp_path)
    assert (result.exit_code, result.stdout) == (1, "")
    assert "already has etcd" in result.stderr
    assert [path.lstat().st_ino for path in tmp_path.iterdir()] == [before]


def test_moved_installation_says_how_to_repair_the_scripts(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(sys, "executable", str(tmp_path / "gone/python"))
        envtest(tmp_path)
    result = run(tmp_path / "kube-apiserver", "--help")
    assert result.returncode == 1
    assert 'eval "$(steer envtest)"' in result.stderr
    envtest(tmp_path)
    assert run(tmp_path / "kube-apiserver", "--help").returncode == 0


@pytest.fixture
def path(tmp_path):
    """A PATH that starts with the scripts, and has no real kubectl."""
    envtest(tmp_path / "assets")
    (tmp_path / "bin").mkdir()
    for name in ("head", "grep"):
        (tmp_path / "bin" / name).symlink_to(shutil.which(name))
    return f"{tmp_path}/assets:{tmp_path}/bin"


def test_kubectl_runs_the_installed_one(tmp_path, path):
    (tmp_path / "bin/kubectl").write_text('#!/bin/sh\necho "real $1"')
    (tmp_path / "bin/kubectl").chmod(0o755)
    assert run("kubectl", "a b", env=os.environ | {"PATH": path}).stdout == "real a b\n"


def test_kubectl_falls_back_to_steer_with_kubectls_rules(tmp_path, path):
    (kubeconfig := tmp_path / "kubeconfig").write_text("kind: Config\ncurrent-context: envtest")
    environment = os.environ | {"PATH": path, "KUBECONFIG": str(kubeconfig)}
    assert run("kubectl", "config", "current-context", env=environment).stdout == "envtest\n"
