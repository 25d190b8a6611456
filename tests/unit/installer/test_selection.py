"""Commands that change this machine refuse a --cluster or --context that names another cluster."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman import config, kubeconfig
from steersman.clock import SystemClock
from steersman_cli import main
from steersman_cli.machine import sudo
from steersman_control.ca import files
from steersman_installer import agent, units
from steersman_installer import host as hosts
from steersman_installer.host import InstallError, Layout
from steersman_node.controlplane.credentials import Identity

STARTED = "the command has begun"
REFUSAL = "is not this machine's cluster (shop)"


@pytest.fixture
def layout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Layout:
    """An empty machine, on which every command fails at its first step."""
    layout = Layout(*(tmp_path / name for name in ("opt", "etc", "data", "units", "run")))
    monkeypatch.setattr(units, "installed_layout", lambda _: layout)
    monkeypatch.setattr(hosts, "prepare_environment", Mock())
    monkeypatch.setattr(sudo, "require_root", Mock())
    for first_step in (
        "commands.cluster.setup_options",
        "commands.cluster.jointokens.JoinToken.parse",
        "commands.recovery.open_repository",
        "quorum.recover",
        "reconnect.reconnect",
        "uninstall.volumes",
        "upgrade.installed_servers",
    ):
        monkeypatch.setattr(f"steersman_installer.{first_step}", Mock(side_effect=InstallError(STARTED)))
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config.yaml"))
    monkeypatch.delenv("SUDO_UID", raising=False)
    return layout


@pytest.fixture
def own_ca(layout: Layout) -> Path:
    """Makes the machine a control host of the cluster `shop`."""
    files.create_ca(layout.pki, SystemClock())
    layout.cluster_file.write_text("shop 0123456789ab\n")
    return layout.pki / "ca.crt"


@pytest.fixture
def other_ca(tmp_path: Path) -> Path:
    files.create_ca(tmp_path / "other", SystemClock())
    return tmp_path / "other" / "ca.crt"


def configure(name: str, ca: Path) -> config.ClusterConfig:
    cluster = config.ClusterConfig(name, ("127.0.0.1:1",), ca, ca, ca.with_suffix(".key"))
    config.save(cluster)
    return cluster


def error_of(line: str, capsys: pytest.CaptureFixture[str]) -> str:
    assert main.run(line.split()) == 1
    return capsys.readouterr().err


@pytest.mark.usefixtures("own_ca")
@pytest.mark.parametrize(
    "command",
    [
        "init",
        "join 127.0.0.1:1 --token-file /dev/null",
        "reconnect",
        "recover --apply",
        "restore",
        "uninstall --yes",
        "upgrade",
        "upgrade --rollback",
    ],
)
def test_another_cluster_is_refused(command, other_ca, capsys):
    configure("staging", other_ca)
    assert REFUSAL in error_of(f"--cluster staging cluster {command}", capsys)


@pytest.mark.usefixtures("own_ca")
def test_another_cluster_with_the_same_name_is_refused(other_ca, capsys):
    configure("shop", other_ca)
    assert REFUSAL in error_of("--cluster shop cluster upgrade", capsys)


@pytest.mark.usefixtures("own_ca")
def test_an_unknown_name_is_refused(capsys):
    assert REFUSAL in error_of("--cluster staging cluster upgrade", capsys)


@pytest.mark.usefixtures("own_ca")
def test_the_kubeconfig_of_another_cluster_is_refused(other_ca, tmp_path, capsys):
    kubeconfig.write(tmp_path / "kubeconfig", kubeconfig.document(configure("staging", other_ca)))
    assert REFUSAL in error_of(f"--kubeconfig {tmp_path / 'kubeconfig'} cluster upgrade", capsys)


@pytest.mark.usefixtures("own_ca")
def test_the_current_cluster_does_not_matter(other_ca, capsys):
    configure("staging", other_ca)
    assert STARTED in error_of("cluster upgrade", capsys)


def test_the_own_cluster_may_have_another_name(own_ca, capsys):
    configure("production", own_ca)
    assert STARTED in error_of("--cluster production cluster upgrade", capsys)


@pytest.mark.usefixtures("own_ca")
def test_the_own_name_needs_no_configuration(capsys):
    assert STARTED in error_of("--cluster shop cluster upgrade", capsys)


def test_a_node_recognizes_its_cluster(layout, other_ca, monkeypatch, capsys):
    layout.etc.mkdir()
    layout.cluster_file.write_text("shop 0123456789ab\n")
    monkeypatch.setattr(agent, "identity", lambda _: Identity(b"", b"", other_ca.read_bytes(), ()))
    configure("production", other_ca)
    assert STARTED in error_of("--cluster production cluster upgrade", capsys)


@pytest.mark.usefixtures("layout")
def test_a_machine_without_a_cluster_warns(capsys):
    error = error_of("--cluster shop cluster init", capsys)
    assert "acts on this machine, not on the cluster 'shop'" in error
    assert STARTED in error
