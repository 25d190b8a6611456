"""Which pod and container `exec` and `debug` use."""

import json
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from steersman.client import AsyncClient
from tests.sim.undo.world import manifest

pytestmark = pytest.mark.release

MOUNT = {"name": "host-root", "mountPath": "/other"}
APP = {"name": "app", "image": "app:1", "env": [{"name": "OWN", "value": "1"}]}


@pytest.fixture(autouse=True)
def _pod(steer, cluster, namespace):
    Path("pod.json").write_text(json.dumps(manifest("Pod", "web", spec={"containers": [APP]})))
    steer("create -f pod.json")
    cluster.settle()


@pytest.mark.parametrize(
    ("flags", "pod", "field"),
    [
        ("-c look --image busybox --env OWN=1", "web", "ephemeralContainers"),
        ("-c app --copy-to copy", "copy", "containers"),
    ],
)
def test_custom_variables_are_added_to_the_others(steer, cluster, namespace, flags, pod, field):
    Path("custom.yaml").write_text("env: [{name: CUSTOM, value: x}]")
    steer(f"debug web {flags} --custom custom.yaml")
    (container,) = cluster.client.get("pods", pod, namespace)["spec"][field]
    assert [variable["name"] for variable in container["env"]] == ["CUSTOM", "OWN"]


def test_custom_mounts_are_added_to_the_nodes_root(steer, cluster, namespace):
    Path("custom.json").write_text(json.dumps({"volumeMounts": [MOUNT]}))
    steer("debug node/node-1 --image busybox --custom custom.json")
    (pod,) = (pod for pod in cluster.client.list("pods", namespace) if pod["metadata"]["name"] != "web")
    assert {"/host", "/other"} <= {mount["mountPath"] for mount in pod["spec"]["containers"][0]["volumeMounts"]}


@pytest.mark.parametrize("target", ["web", "-f pod.json"])
def test_the_command_of_exec_may_contain_two_dashes(steer, monkeypatch, target):
    monkeypatch.setattr(AsyncClient, "exec", start := AsyncMock())
    monkeypatch.setattr("steersman_cli.commands.containers.exec.run_stream", AsyncMock(return_value=0))
    steer(f"exec {target} -- rm -f -- file")
    assert start.call_args.args[0].command == ["rm", "-f", "--", "file"]


def test_logs_warns_that_the_node_is_still_verified(steer, monkeypatch):
    monkeypatch.setattr("steersman_cli.commands.containers.logs._copy_log", AsyncMock())
    assert "has no effect" in steer("logs web --insecure-skip-tls-verify-backend")
    assert not steer("logs web")
