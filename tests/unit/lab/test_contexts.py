"""What a lab does to a kubeconfig that has other clusters."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest

from steersman import config, kubeconfig
from steersman.config import ClusterConfig, ConfigError
from steersman_cli.machine.invoker import Invoker
from steersman_lab import contexts
from steersman_lab.topology import Topology


@pytest.fixture
def user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Invoker:
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config.yaml"))
    (tmp_path / "admin.crt").write_text("certificate")
    return Invoker("", os.getuid(), os.getgid(), tmp_path, {})


def cluster(
    user: Invoker, name: str, server: str = "https://127.0.0.1:6443", namespace: str = "default"
) -> ClusterConfig:
    file = user.home / "admin.crt"
    return ClusterConfig(name, ("127.0.0.1:7443",), file, file, file, namespace, server)


def given(user: Invoker, existing: ClusterConfig) -> Path:
    path = user.home / ".kube" / "config"
    kubeconfig.write(path, kubeconfig.document(existing))
    return path


def test_the_current_context_stays_on_a_cluster_that_is_no_lab(user: Invoker) -> None:
    path = given(user, cluster(user, "production", "https://k8s.example"))
    before = kubeconfig.read(path)
    assert not contexts.add_to_kubectl(cluster(user, "lab"), user, switch=False)
    assert [context["name"] for context in kubeconfig.read(path)["contexts"]] == ["production", "lab"]
    messages: list[str] = []
    contexts.remove("lab", user, messages.append)
    assert messages == [f"removed the context lab from {path}"]
    assert kubeconfig.read(path) == before


def test_another_cluster_of_the_same_name_is_neither_replaced_nor_removed(user: Invoker) -> None:
    path = given(user, cluster(user, "lab", "https://lab.university.example"))
    before = path.read_bytes()
    with pytest.raises(ConfigError, match="a different cluster named 'lab'"):
        contexts.add_to_kubectl(cluster(user, "lab"), user, switch=False)
    contexts.remove("lab", user, pytest.fail)
    assert path.read_bytes() == before


@pytest.mark.parametrize("is_lab", [False, True])
def test_only_a_lab_is_removed_from_the_configuration_of_steer(user: Invoker, is_lab: bool) -> None:
    entry = cluster(user, "shop")
    config.save(replace(entry, ca=Topology("shop").directory / "pki" / "ca.crt") if is_lab else entry)
    contexts.remove("shop", user, pytest.fail)
    assert ("shop" in config.read(config.default_path())["clusters"]) != is_lab


def test_a_resumed_lab_keeps_its_namespace_and_a_linked_kubeconfig_stays_a_link(user: Invoker) -> None:
    path = given(user, cluster(user, "lab", namespace="shop"))
    path.symlink_to(path.rename(user.home / "dotfile"))
    assert contexts.add_to_kubectl(cluster(user, "lab", "https://127.0.0.1:6453"), user, switch=False)
    after = kubeconfig.read(user.home / "dotfile")
    assert after["contexts"][0]["context"]["namespace"] == "shop"
    assert after["clusters"][0]["cluster"]["server"] == "https://127.0.0.1:6453"
