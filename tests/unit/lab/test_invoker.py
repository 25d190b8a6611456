"""Which variables a command sees under sudo."""

from steersman_cli.machine import invoker


def test_root_keeps_its_own_configuration_file_under_sudo(monkeypatch):
    """Otherwise `sudo steer lab kill` would act on the current lab of root's default file."""
    monkeypatch.setattr(invoker.os, "getuid", lambda: 0)
    monkeypatch.setattr(invoker, "_environment_of_sudo", lambda: {"STEERSMAN_CONFIG": "/srv/mine.yaml"})
    monkeypatch.setenv("SUDO_UID", "0")
    monkeypatch.delenv("STEERSMAN_CONFIG", raising=False)
    root = invoker.current()
    assert root.select("STEERSMAN_CONFIG") == {"STEERSMAN_CONFIG": "/srv/mine.yaml"}
    assert not root.used_sudo
