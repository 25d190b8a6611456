"""Kubeconfigs that `steer kubeconfig` makes."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from steersman import config, kubeconfig
from steersman.config import ClusterConfig, ConfigError
from steersman_cli.main import steer


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterConfig:
    for name in ("ca.crt", "admin.crt", "admin.key"):
        (tmp_path / name).write_text(f"{name} of the cluster\n")
    found = ClusterConfig(
        "lab", ("10.0.0.1:7443",), tmp_path / "ca.crt", tmp_path / "admin.crt", tmp_path / "admin.key"
    )
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config.yaml"))
    config.save(found)
    return found


def test_it_holds_all_that_a_client_needs(cluster: ClusterConfig) -> None:
    made = kubeconfig.document(cluster)
    assert made["clusters"][0]["cluster"]["server"] == "https://10.0.0.1:6443"
    held = made["clusters"][0]["cluster"]["certificate-authority-data"], *made["users"][0]["user"].values()
    assert [base64.b64decode(data).decode().split()[0] for data in held] == ["ca.crt", "admin.crt", "admin.key"]
    context = next(entry for entry in made["contexts"] if entry["name"] == made["current-context"])
    assert context["context"] == {"cluster": "lab", "user": "lab-admin"}


def _embedded_key(cluster: ClusterConfig, pem: bytes) -> bytes:
    cluster.key.write_bytes(pem)
    return base64.b64decode(kubeconfig.document(cluster)["users"][0]["user"]["client-key-data"])


@pytest.mark.parametrize("secret", [1, 2**200, 2**255])
@pytest.mark.parametrize("line_end", [b"\n", b"\r\n"])
def test_the_key_has_the_form_that_java_clients_read(cluster: ClusterConfig, secret: int, line_end: bytes) -> None:
    key = ec.derive_private_key(secret, ec.SECP256R1())
    pkcs8 = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).replace(b"\n", line_end)
    assert _embedded_key(cluster, pkcs8) == key.private_bytes(
        Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()
    )


def test_a_key_on_another_curve_is_embedded_unchanged(cluster: ClusterConfig) -> None:
    pkcs8 = ec.derive_private_key(1, ec.SECP384R1()).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    assert _embedded_key(cluster, pkcs8) == pkcs8


def test_merging_keeps_what_others_wrote_and_replaces_what_is_ours(cluster: ClusterConfig, tmp_path: Path) -> None:
    path = tmp_path / "kube" / "config"
    other = {"name": "other", "cluster": {"server": "https://other"}}
    stale = {"name": "lab", "cluster": {"server": "https://stale"}}
    kubeconfig.write(path, {"clusters": [other, stale], "users": None, "contexts": [], "extensions": [1]})
    result = CliRunner().invoke(steer, ["kubeconfig", "--merge", "--file", str(path), "--server", "https://new:6443"])
    assert result.exit_code == 0, result.output
    found = yaml.safe_load(path.read_text())
    servers = {entry["name"]: entry["cluster"]["server"] for entry in found["clusters"]}
    assert servers == {"other": "https://other", "lab": "https://new:6443"}
    assert found["extensions"] == [1]
    assert found["current-context"] == "lab"
    assert path.stat().st_mode & 0o077 == 0  # it holds a key


def test_forgetting_a_cluster_leaves_what_others_use(cluster: ClusterConfig) -> None:
    lab = kubeconfig.document(cluster)
    shared = {"name": "other", "context": {"cluster": "other", "user": "shared"}}
    second = {"name": "second", "context": {"cluster": "lab", "user": "shared"}}
    present = {**lab, "contexts": [*lab["contexts"], shared, second], "users": [*lab["users"], {"name": "shared"}]}
    left = kubeconfig.without(present, "lab")
    assert left["contexts"] == [shared]
    assert left["users"] == [{"name": "shared"}]
    assert (left["clusters"], left["current-context"]) == ([], "")
    assert kubeconfig.without({**present, "current-context": "other"}, "lab")["current-context"] == "other"
    assert kubeconfig.without(present, "lab", successor="other")["current-context"] == "other"
    assert kubeconfig.without(present, "lab", successor="unknown")["current-context"] == ""
    assert kubeconfig.without(lab, "unknown") == lab


def test_a_file_of_others_is_never_overwritten(cluster: ClusterConfig, tmp_path: Path) -> None:
    path = tmp_path / "mine"
    path.write_text("clusters: {a: b}\n")
    refused = CliRunner().invoke(steer, ["kubeconfig", "--file", str(path)])
    assert refused.exit_code != 0
    assert "--merge" in refused.output
    with pytest.raises(ConfigError, match="not a kubeconfig"):
        kubeconfig.merged(kubeconfig.read(path), kubeconfig.document(cluster))
    assert path.read_text() == "clusters: {a: b}\n"
