"""What `steer lab up` makes of its flags."""

from __future__ import annotations

import json
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner

from steersman_cli.framework import confirmation
from steersman_cli.framework.session import Session
from steersman_lab import cluster, monitoring_setup, startup
from steersman_lab.commands import lab
from steersman_lab.topology import Topology

HOOK = "https://hooks.test/alerts"


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[dict[str, Any]]:
    calls = []

    async def up(name: str, settings: dict[str, Any], *_: Any, timeout: float | None, restore: None) -> Topology:
        calls.append({"settings": settings, "timeout": timeout})
        return Topology(name, grpc_port=7453, rest_port=6453)

    async def install(*_: Any) -> None:
        return None

    monkeypatch.setattr(cluster, "STATE_ROOT", tmp_path)
    monkeypatch.setattr(startup, "up", up)
    monkeypatch.setattr(monitoring_setup, "install", install)
    monkeypatch.delenv("SUDO_UID", raising=False)
    return calls


@pytest.mark.parametrize(
    ("flags", "settings"),
    [
        ((), {}),
        (("--nodes", "3", "--grpc-port", "8443"), {"nodes": 3, "grpc_port": 8443}),
        (("--offline", "--no-images"), {"offline": True, "images": False}),
        (("--online", "--node-flag=--max-pods=5"), {"offline": False, "node_flags": ("--max-pods=5",)}),
        (("--prometheus-port", "9091"), {}),
        (("--monitoring", "--prometheus-port", "9091"), {"monitoring": True, "prometheus_port": 9091}),
    ],
)
def test_only_the_options_that_were_given_become_settings(calls, flags: tuple[str, ...], settings: dict) -> None:
    result = CliRunner().invoke(lab, ["up", *flags])
    assert [call["settings"] for call in calls] == [settings]
    assert "gRPC 127.0.0.1:7453, REST 127.0.0.1:6453" in result.output


@pytest.mark.parametrize(("flags", "waited"), [((), None), (("--timeout", "120"), 120.0)])
def test_a_lab_is_waited_for_as_long_as_somebody_said_or_as_the_machine_needs(calls, flags, waited) -> None:
    CliRunner().invoke(lab, ["up", *flags])
    assert [call["timeout"] for call in calls] == [waited]


@pytest.mark.parametrize(
    ("flags", "variables", "message"),
    [
        (("--notify", "https://hooks.test/T0KEN"), {}, "--notify needs --monitoring"),
        (("--monitoring", "--notify", "ftp://hooks.test/T0KEN"), {}, "starts with https://, http:// or SERVICE"),
        (("--monitoring",), {"STEER_HEARTBEAT_URL": "ftp://hooks.test/T0KEN"}, "the heartbeat's URL must start"),
    ],
)
def test_notification_options_that_cannot_work_start_no_lab(calls, flags, variables, message) -> None:
    result = CliRunner().invoke(lab, ["up", *flags], env=variables)
    assert (result.exit_code, calls) == (1, [])
    assert message in result.output
    assert "T0KEN" not in result.output


def save_lab(root: Path, topology: Topology) -> None:
    (root / topology.name).mkdir()
    (root / topology.name / "lab.json").write_text(json.dumps(topology.to_dict()))
    (root / topology.name / "secrets.json").touch()


@pytest.mark.parametrize(
    ("flags", "variables", "expected"),
    [
        (("--notify", HOOK), {}, [monitoring_setup.Request({}, notify=(HOOK,))]),
        (("--heartbeat-url", HOOK), {}, [monitoring_setup.Request({}, heartbeat_url=HOOK)]),
        (("--grafana-image", "grafana:1"), {}, [monitoring_setup.Request({"grafana_image": "grafana:1"})]),
        ((), {"STEER_NOTIFY": HOOK}, []),
    ],
)
def test_monitoring_flags_find_an_existing_monitoring_host(calls, monkeypatch, tmp_path, flags, variables, expected):
    save_lab(tmp_path, Topology(prometheus_port=9090))
    install = AsyncMock(return_value=None)
    monkeypatch.setattr(monitoring_setup, "install", install)
    monkeypatch.setattr(monitoring_setup, "check", lambda _: None)

    result = CliRunner().invoke(lab, ["up", *flags], env=variables)

    assert result.exit_code == 0, result.output
    assert [call.args[1] for call in install.await_args_list] == expected


def test_the_port_of_an_existing_monitoring_host_can_change(calls, tmp_path) -> None:
    save_lab(tmp_path, Topology(prometheus_port=9090))
    CliRunner().invoke(lab, ["up", "--prometheus-port", "9091"])
    assert calls[0]["settings"]["prometheus_port"] == 9091


def test_notify_is_refused_for_an_existing_lab_without_a_monitoring_host(calls, tmp_path) -> None:
    save_lab(tmp_path, Topology())
    result = CliRunner().invoke(lab, ["up", "--notify", HOOK])
    assert (result.exit_code, calls) == (1, [])
    assert "steer monitoring install" in result.output


def test_offline_and_online_exclude_each_other(calls) -> None:
    result = CliRunner().invoke(lab, ["up", "--offline", "--online"])
    assert (result.exit_code, calls) == (1, [])
    assert "not both" in result.output


@pytest.mark.parametrize(("flags", "deleted"), [((), False), (("--yes",), True), (("--name", "lab"), True)])
def test_in_a_terminal_a_lab_that_was_not_named_is_deleted_only_after_a_yes(monkeypatch, flags, deleted) -> None:
    names = []
    monkeypatch.setattr(cluster, "names", lambda: ["lab"])
    monkeypatch.setattr(cluster, "check_root", lambda: None)
    monkeypatch.setattr(cluster, "volumes", lambda _: [])
    monkeypatch.setattr(cluster, "down", lambda name, _: names.append(name))
    monkeypatch.setattr(confirmation, "sys", SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: True)))
    CliRunner().invoke(lab, ["down", *flags], input="\n")
    assert names == ["lab"] * deleted


@pytest.mark.parametrize(
    ("host", "running", "waits"),
    [
        ("control-1", ["control-1", "control-2"], True),
        ("control-1", ["control-1"], False),
        ("node-1", ["control-1", "control-2"], False),
    ],
)
def test_starting_a_control_host_waits_for_the_api_if_it_can_answer(monkeypatch, host, running, waits):
    monkeypatch.setattr(cluster, "load_running", lambda name: Topology(name, control=3))
    monkeypatch.setattr(cluster, "start", lambda *_: None)
    monkeypatch.setattr("steersman_lab.hosts.state", lambda _, other: "running" if other.name in running else "off")
    monkeypatch.setattr("steersman_lab.hosts.listens", lambda *_: False)
    monkeypatch.setattr("steersman_lab.network.cuts", lambda _: [])
    monkeypatch.setattr("steersman_lab.readiness.connect", lambda _: nullcontext(), raising=False)
    result = CliRunner().invoke(lab, ["start", host, "--name", "lab", "--timeout", "0.01s"])
    assert ("started in lab" in result.output) != waits
    assert ("its API did not answer" in result.output) == waits


def test_starting_the_only_control_host_of_a_cut_lab_names_the_cut(monkeypatch):
    monkeypatch.setattr(cluster, "load_running", lambda name: Topology(name, control=1))
    monkeypatch.setattr(cluster, "start", lambda *_: None)
    monkeypatch.setattr("steersman_lab.hosts.state", lambda *_: "running")
    monkeypatch.setattr("steersman_lab.network.cuts", lambda _: [("control-1", "node-1")])
    result = CliRunner().invoke(lab, ["start", "control-1", "--name", "lab"])
    assert "not waiting for the API, because the network is cut\n" in result.output


def test_up_starts_no_other_lab_than_the_one_in_cluster(calls) -> None:
    result = CliRunner().invoke(lab, ["up"], obj=Session(cluster="no-such-lab"))
    assert "--name no-such-lab" in result.output
    assert not calls
