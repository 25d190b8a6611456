"""The life of the stand-ins: restarts, failures, killed tests, and the variable that starts the controllers."""

import json
import shlex
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.envtest import ControlPlane, create, names
from tests.support.patience import wait_until

pytestmark = pytest.mark.release

CORE = "/api/v1/namespaces/default"
# Like a Go test: it starts a program in a process group of its own, and discards the output.
TEST_PROCESS = """
import json, subprocess, sys
for line in sys.stdin:
    process = subprocess.Popen(json.loads(line), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                               stderr=subprocess.DEVNULL, process_group=0)
    print(process.pid, flush=True)
"""


@pytest.fixture
def test_process():
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([sys.executable, "-c", TEST_PROCESS], text=True, start_new_session=True, **pipes) as process:
        yield process


def start_in(test_process, command: list[str]) -> int:
    print(json.dumps(command), file=test_process.stdin, flush=True)
    return int(test_process.stdout.readline())


def has_ended(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True


def test_killed_test_leaves_no_process_and_only_the_users_directory(assets, tmp_path, test_process):
    plane = ControlPlane(assets, tmp_path)
    pids = [start_in(test_process, [*plane.etcd, f"--data-dir={tmp_path}/mine"])]
    plane.wait_for_etcd()
    pids.append(start_in(test_process, plane.apiserver))
    plane.wait_for_apiserver()
    test_process.kill()
    wait_until(lambda: all(map(has_ended, pids)))
    assert not plane.cert_dir.exists()
    assert (tmp_path / "mine/steersman").exists()


def test_failure_reaches_the_tests_output(assets, tmp_path, test_process):
    plane = ControlPlane(assets, tmp_path, {"token-auth-file": "/missing"})
    with plane.process(plane.etcd):
        plane.wait_for_etcd()
        pid = start_in(test_process, plane.apiserver)
        wait_until(lambda: has_ended(pid))
    assert "kube-apiserver cannot start: --token-auth-file=/missing: No such file" in test_process.communicate()[1]


def test_notice_reaches_the_output_of_go_which_hides_that_of_a_passing_test(assets, tmp_path):
    (tmp_path / "go").symlink_to("/bin/sh")
    test = shlex.join(["sh", "-c", '"$0" unexpected 2>/dev/null; true', str(assets / "etcd")])
    command = [tmp_path / "go", "-c", f"({test} 2>/dev/null); true"]
    result = subprocess.run(command, capture_output=True, text=True, check=True, start_new_session=True)
    assert "steer envtest: etcd cannot start" in result.stderr


@pytest.mark.parametrize("mode", ["w", "a"])
@pytest.mark.parametrize("hidden", ["", "2>/dev/null"], ids=["from a test", "from go test"])
def test_notice_in_a_file_is_not_overwritten(assets, tmp_path, mode, hidden):
    """As in `make test >log 2>&1`: the test, go and make all continue to write at the position that they share."""
    (tmp_path / "go").symlink_to("/bin/sh")
    test = shlex.join(["sh", "-c", '("$0" unexpected 2>/dev/null); echo PASS >&2', str(assets / "etcd")])
    go = shlex.join([str(tmp_path / "go"), "-c", f"({test} {hidden}); echo ok"])
    log = tmp_path / "log"
    with log.open(mode) as output:
        make = ["sh", "-c", f"{go}; sleep 0.5; echo done"]
        subprocess.run(make, stdout=output, stderr=output, check=True, start_new_session=True)
    wait_until(lambda: "etcd" in log.read_text())
    assert "steer envtest: etcd cannot start" in log.read_text()
    assert {"ok", "done"} <= set(log.read_text().splitlines())


def test_port_in_use_fails_at_once(assets, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        plane = ControlPlane(assets, tmp_path, {"secure-port": str(taken.getsockname()[1])})
        result = subprocess.run(plane.apiserver, capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert "cannot listen on 127.0.0.1" in result.stderr


def test_objects_survive_a_stop_with_an_open_watch(assets, tmp_path):
    plane = ControlPlane(assets, tmp_path)
    with plane.process(plane.etcd), plane.admin() as admin:
        plane.wait_for_etcd()
        with plane.process(plane.apiserver) as apiserver:
            plane.wait_for_apiserver()
            create(admin, f"{CORE}/secrets", "kept")
            with admin.stream("GET", f"{CORE}/secrets?watch=true"):
                apiserver.terminate()
                assert apiserver.wait(20) == 0  # envtest's timeout
        with plane.process(plane.apiserver):
            plane.wait_for_apiserver()
            assert names(admin, f"{CORE}/secrets") == ["kept"]


def test_variable_starts_controllers_and_a_node(assets, tmp_path, monkeypatch):
    monkeypatch.setenv("STEERSMAN_ENVTEST_CONTROLLERS", "true")
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "app", "image": "app"}]}}
    with ControlPlane(assets, tmp_path).running() as admin:
        assert names(admin, "/api/v1/nodes") == ["node-1"]
        create(admin, "/api/v1/namespaces", "test")
        deployments = "/apis/apps/v1/namespaces/test/deployments"
        create(admin, deployments, "web", spec={"selector": {"matchLabels": {"a": "b"}}, "template": template})
        wait_until(lambda: admin.get(f"{deployments}/web").json()["status"].get("readyReplicas") == 1)
        admin.delete("/api/v1/namespaces/test")
        wait_until(lambda: "test" not in names(admin, "/api/v1/namespaces"))
