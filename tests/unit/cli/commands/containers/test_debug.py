"""The containers and pods by which one looks at others."""

import pytest

from steersman_cli.commands.containers.debug import container_of, copy_of, node_pod
from steersman_cli.main import run

OPTIONS = {
    "container": "look",
    "image": "busybox",
    "stdin": True,
    "tty": False,
    "image_pull_policy": "",
    "env": ("A=1",),
    "profile": "general",
}
POD = {
    "metadata": {"name": "web-1", "namespace": "shop", "labels": {"app": "web"}, "uid": "u"},
    "spec": {
        "nodeName": "node-1",
        "containers": [{"name": "web", "image": "web:1", "args": ["-x"], "livenessProbe": {}, "ports": [{}]}],
        "ephemeralContainers": [{"name": "old"}],
    },
}


def test_a_container_is_as_the_options_say() -> None:
    assert container_of(["sh"], OPTIONS) == {
        "name": "look",
        "image": "busybox",
        "command": ["sh"],
        "env": [{"name": "A", "value": "1"}],
        "stdin": True,
        "stdinOnce": True,
        "tty": False,
        "terminationMessagePolicy": "File",
        "securityContext": {"capabilities": {"add": ["SYS_PTRACE"]}},
    }


def test_a_copy_is_found_by_no_service_and_ended_by_no_probe() -> None:
    copied = copy_of(POD, "copied", {"name": "look", "image": "busybox"}, same_node=False)
    assert copied["metadata"] == {"name": "copied", "namespace": "shop"}
    assert copied["spec"] == {
        "containers": [
            {"name": "web", "image": "web:1", "args": ["-x"], "ports": [{}]},
            {"name": "look", "image": "busybox"},
        ],
        "shareProcessNamespace": True,
    }
    assert "livenessProbe" in POD["spec"]["containers"][0]


def test_a_copys_own_container_may_run_something_else() -> None:
    spec = copy_of(POD, "copied", {"name": "web", "command": ["sh"]}, same_node=True)["spec"]
    assert spec["containers"] == [{"name": "web", "image": "web:1", "command": ["sh"], "ports": [{}]}]
    assert spec["nodeName"] == "node-1"


@pytest.mark.parametrize(("profile", "sees"), [("legacy", True), ("sysadmin", True), ("restricted", False)])
def test_a_pod_on_a_node_sees_it_by_most_profiles(profile: str, sees: bool) -> None:
    spec = node_pod("node-1", "d", {"name": "look"}, profile)["spec"]
    assert (spec["nodeName"], spec["tolerations"]) == ("node-1", [{"operator": "Exists"}])
    assert (spec.get("hostPID", False), "volumes" in spec, "volumeMounts" in spec["containers"][0]) == (sees,) * 3


def test_netadmin_joins_the_nodes_network_without_its_files() -> None:
    spec = node_pod("node-1", "d", {"name": "look"}, "netadmin")["spec"]
    assert spec["hostNetwork"]
    assert "volumes" not in spec


def test_debug_needs_something_to_run(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["debug", "web-1"]) == 1
    assert "you must specify --image" in capsys.readouterr().err
