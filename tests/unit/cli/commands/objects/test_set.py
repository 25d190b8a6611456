"""Environment variables in `steer set`."""

from unittest.mock import Mock

import click
import pytest
import yaml

from steersman_cli.commands.objects import set as set_commands
from steersman_cli.main import run


def test_a_variable_without_a_value_is_refused():
    with pytest.raises(click.ClickException, match="unknown environment variable: FOO"):
        set_commands.env.main(["pod/web", "-e", "FOO"], obj=Mock(), standalone_mode=False)


def test_local_changes_need_no_configuration(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "missing"))
    manifest = tmp_path / "pods.yaml"
    manifest.write_text("---\n{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: c}]}}\n" * 2)
    assert run(["set", "image", "--local", "-f", str(manifest), "c=new", "-o", "yaml"]) == 0
    assert [pod["spec"]["containers"][0]["image"] for pod in yaml.safe_load_all(capsys.readouterr().out)] == ["new"] * 2
