"""Helm releases in a cluster with real pods."""

import json
import signal
import subprocess

import pytest

from tests.e2e.raised import STEER, Lab, eventually
from tests.support.patience import PATIENCE_S

CHART = "./examples/chart"


@pytest.mark.release
def test_a_package_is_upgraded_goes_back_and_leaves_nothing(lab: Lab) -> None:
    def package(*words: str) -> str:
        return lab.steer("package", *words)

    try:
        package("install", "hello", CHART, "--wait")
        assert "+    Hi from hello" in lab.run("package", "diff", "hello", CHART, "--set", "greeting=Hi").stdout
        package("upgrade", "hello", CHART, "--set", "greeting=Hi", "--wait")
        assert "Hi from hello" in package("test", "hello", "--logs")
        failed = lab.run(
            "package", "upgrade", "hello", CHART, "--set", "image=nosuch:v1", "--atomic", "--timeout", "3s"
        )
        assert "rolled back" in failed.stderr
        revisions = json.loads(package("history", "hello", "-o", "json"))["revisions"]
        assert [one["status"] for one in revisions] == ["superseded", "superseded", "failed", "deployed"]
    finally:
        lab.run("package", "uninstall", "hello", "--ignore-not-found", "--wait")
        lab.run("delete", "pod", "hello-answers", "--ignore-not-found")
    assert lab.steer("get", "deployments,services,configmaps", "-l", "app=hello", "-o", "name") == ""


@pytest.mark.release
def test_an_interrupted_install_can_be_upgraded_even_with_the_field_manager_of_0_2(lab: Lab, namespace: str) -> None:
    arguments = ("hello", CHART, "-n", namespace, "--set", "image=nosuch:v1")
    with subprocess.Popen([STEER, "package", "install", *arguments, "--wait"], env=lab.environment) as install:
        eventually(lambda: lab.client.get("apps/v1/Deployment", "hello", namespace), "Helm waits for the pods")
        install.send_signal(signal.SIGTERM)
        assert install.wait(PATIENCE_S) == 1
    rename = [{"op": "replace", "path": "/metadata/managedFields/0/manager", "value": "python3"}]
    lab.client.patch("v1/ConfigMap", "hello", rename, namespace, format="json")
    assert "forbidden" in lab.run("--as", "nobody", "package", "upgrade", *arguments).stderr
    lab.steer("package", "upgrade", *arguments, "--set", "greeting=Hi")
    managers = lab.client.get("v1/ConfigMap", "hello", namespace)["metadata"]["managedFields"]
    assert [entry["manager"] for entry in managers] == ["helm"]


@pytest.mark.release
def test_each_command_is_one_change_and_undo_leaves_a_usable_release(lab: Lab, namespace: str) -> None:
    def newest_change(*command: str) -> str:
        lab.steer("package", *command, "-n", namespace)
        return lab.steer("history", "-n", namespace).splitlines()[1]

    lab.steer("package", "install", "hello", CHART, "-n", namespace)
    upgrade = newest_change("upgrade", "hello", CHART, "--set", "greeting=Hi")
    assert "created Secret sh.helm.release.v1.hello.v2;" in upgrade
    refused = lab.run("undo", upgrade.split()[0])
    assert refused.returncode == 1
    assert "steer package rollback hello" in refused.stdout
    lab.steer("undo", newest_change("uninstall", "hello").split()[0])
    lab.steer("package", "upgrade", "hello", CHART, "--set", "greeting=Hey", "-n", namespace)
