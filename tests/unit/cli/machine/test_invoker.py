"""Which variables a command sees under sudo."""

import os
import pwd
import subprocess
from pathlib import Path

import pytest

from steersman.config import ConfigError
from steersman_cli.machine import invoker, userfiles
from steersman_installer.commands import recovery


def test_root_keeps_its_own_configuration_file_under_sudo(monkeypatch):
    """Otherwise `sudo steer lab kill` would act on the current lab of root's default file."""
    monkeypatch.setattr(invoker.os, "getuid", lambda: 0)
    monkeypatch.setattr(invoker, "_environment_of_sudo", lambda: {"STEERSMAN_CONFIG": "/srv/mine.yaml"})
    monkeypatch.setenv("SUDO_UID", "0")
    monkeypatch.delenv("STEERSMAN_CONFIG", raising=False)
    root = invoker.current()
    assert root.select("STEERSMAN_CONFIG") == {"STEERSMAN_CONFIG": "/srv/mine.yaml"}
    assert not root.used_sudo


@pytest.fixture
def nobody(monkeypatch):
    """Pretend that the user `nobody` has called sudo, and return that user's variables."""
    variables = {}
    monkeypatch.setattr(invoker.os, "getuid", lambda: 0)
    monkeypatch.setattr(invoker, "_environment_of_sudo", lambda: variables)
    monkeypatch.setenv("SUDO_UID", str(pwd.getpwnam("nobody").pw_uid))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    return variables


def test_a_home_variable_that_names_another_users_directory_is_ignored(nobody):
    nobody["HOME"] = "/"
    assert invoker.current().home == Path(pwd.getpwnam("nobody").pw_dir)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_home_variable_that_names_the_users_directory_applies(nobody, tmp_path):
    tmp_path.chmod(0o777)
    subprocess.run(["mkdir", "home"], cwd=tmp_path, user="nobody", check=True)  # unit tests may not call chown
    nobody["HOME"] = str(tmp_path / "home")
    assert userfiles.kubectl_file(invoker.current()) == tmp_path / "home" / ".kube" / "config"


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_variable_that_sudo_removed_cannot_make_root_write_a_file(nobody, tmp_path):
    nobody["KUBECONFIG"] = str(tmp_path / "config")
    path = userfiles.kubectl_file(invoker.current())
    with pytest.raises(ConfigError, match="Permission denied"), userfiles.opened(path, invoker.current()):
        path.touch()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.usefixtures("nobody")
def test_root_writes_the_file_of_a_variable_that_sudo_passed_on(tmp_path, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    path = userfiles.kubectl_file(invoker.current())
    with userfiles.opened(path, invoker.current()):
        path.touch()
    assert path.stat().st_uid == 0


def test_a_restore_gets_the_users_restic_variables_but_no_command_to_run(monkeypatch):
    given = {"RESTIC_REPOSITORY": "/mnt/backups", "RESTIC_PASSWORD": "secret", "RESTIC_PASSWORD_COMMAND": "id"}
    monkeypatch.setattr(invoker.os, "getuid", lambda: 0)
    monkeypatch.setattr(invoker, "_environment_of_sudo", lambda: given)
    monkeypatch.setattr(os, "environ", {"SUDO_UID": "0"})
    with recovery._users_backup_settings() as repository:
        assert repository == "/mnt/backups"
        assert set(os.environ) == {"SUDO_UID", "RESTIC_REPOSITORY", "RESTIC_PASSWORD"}
