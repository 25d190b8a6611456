"""Which of the user's variables reach the credential helpers that a lab runs."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from steersman_cli.machine import invoker
from steersman_lab import hosts
from steersman_lab.uplink import router


@pytest.mark.parametrize(
    ("name", "is_passed"),
    [
        ("AWS_ACCESS_KEY_ID", True),
        ("AWS_SECRET_ACCESS_KEY", True),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", True),
        ("AZURE_CLIENT_SECRET", True),
        ("GOOGLE_APPLICATION_CREDENTIALS", True),
        ("RESTIC_PASSWORD", False),
    ],
)
def test_a_credential_helper_gets_the_cloud_keys_of_the_environment(monkeypatch, name, is_passed):
    monkeypatch.setattr("os.environ", {name: "made-up"})
    assert (router.environment(invoker.current()).get(name) == "made-up") == is_passed


def test_cloud_keys_are_not_written_to_the_labs_directory(monkeypatch, tmp_path):
    popen = Mock()
    monkeypatch.setattr("subprocess.Popen", popen)
    monkeypatch.setattr("steersman_lab.cgroups.create", lambda *_, **__: [])
    topology = SimpleNamespace(directory=tmp_path, cgroup="lab")
    variables = {"AWS_SECRET_ACCESS_KEY": "made-up", "https_proxy": "http://proxy.test"}
    hosts.supervise(topology, "uplink", {"uplink": ["true"]}, variables)
    assert "made-up" not in (tmp_path / "uplink.json").read_text()
    assert variables.items() <= popen.call_args.kwargs["env"].items()
