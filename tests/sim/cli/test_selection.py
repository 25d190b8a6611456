"""A command changes only the objects that all of its flags select."""

import json
from pathlib import Path
from unittest.mock import AsyncMock

import pytest


@pytest.fixture(autouse=True)
def _config_maps(steer, namespace):
    metadata = [{"name": name, "namespace": namespace, "labels": {"app": name}} for name in ("db", "web")]
    items = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": each} for each in metadata]
    Path("app.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    steer("apply -f app.json")


@pytest.mark.parametrize("command", ["delete", "label app-"])
@pytest.mark.parametrize(
    ("flags", "code", "untouched"),
    [
        ("", 0, []),
        ("-n {namespace}", 0, []),
        ("-l app=web", 0, ["db"]),
        ("-l app=other", 0, ["db", "web"]),
        ("--field-selector metadata.name=web", 1, ["db", "web"]),
        ("-n default", 1, ["db", "web"]),
        ("configmap/web", 1, ["db", "web"]),
    ],
)
def test_manifests_are_combined_with_the_other_flags(steer, namespace, command, flags, code, untouched):
    verb, _, change = command.partition(" ")
    steer(f"{verb} -f app.json {flags.format(namespace=namespace)} {change}", code)
    assert steer("get configmaps -l app -o name").split() == [f"configmap/{name}" for name in untouched]


@pytest.mark.parametrize(("command", "code"), [("get", 0), ("describe", 0), ("diff", 1), ("apply", 0)])
def test_a_selector_filters_manifests(steer, command, code):
    Path("app.json").write_text(Path("app.json").read_text().replace('"labels": {', '"labels": {"new": "yes", '))
    output = steer(f"{command} -f app.json -l app=web", code).replace("/", " ").split()
    assert "web" in output
    assert "db" not in output


def test_a_json_patch_is_never_sent_twice(steer, cluster, monkeypatch):
    transport = cluster.async_client.transport
    monkeypatch.setattr(transport, "unary", AsyncMock(wraps=transport.unary))
    steer("""patch configmap web --type json -p '[{"op": "remove", "path": "/metadata/labels"}]'""")
    assert transport.unary.call_args.kwargs.get("idempotent") is False


@pytest.mark.parametrize("command", ["patch -p {}", "autoscale --max 2", "expose"])
def test_other_commands_refuse_a_conflicting_namespace_or_a_name(steer, command):
    assert "does not match the namespace" in steer(f"{command} -f app.json -n default", 1)
    assert "specify" in steer(f"{command} -f app.json configmap/web", 1)


@pytest.mark.parametrize("command", ["get", "describe"])
@pytest.mark.parametrize("ignored", ["-n default", "configmap/web"])
def test_commands_that_only_read_warn_about_an_ignored_argument(steer, command, ignored):
    assert "Warning" not in steer(f"{command} -f app.json")
    output = steer(f"{command} -f app.json {ignored}")
    assert f"Warning: {ignored.split()[0]} is ignored" in output
    assert {"db", "web"} <= set(output.replace("/", " ").split())
