"""`steer lab`: whatever state a lab is in, `down` leaves nothing of it, and the next one can be raised."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from steersman_lab import cgroups, network
from tests.e2e.raised import STEER, Lab, deployment, eventually, own_topology, pod
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release

BALANCER = " steersman_lab.balancer "


@pytest.fixture
def small(tmp_path: Path) -> Iterator[Lab]:
    """A lab of one and one that is not up, on ports of its own."""
    found = Lab(own_topology("s", 1, 1), tmp_path / "config.yaml")
    yield found
    found.down()


def pids_of(lab: Lab) -> list[int]:
    return cgroups.processes(lab.topology.cgroup)


def command_line(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode()
    except OSError:
        return ""


def assert_nothing_left(lab: Lab, pids: dict[int, str]) -> None:
    t = lab.topology
    assert network.namespaces(t.name) == []
    assert not t.directory.exists()
    assert [pid for pid, line in pids.items() if line and command_line(pid) == line] == []
    groups = list(Path("/sys/fs/cgroup").glob(f"*/steersman/{t.name}"))
    assert [*groups, *Path("/sys/fs/cgroup").glob(f"steersman/{t.name}")] == []
    assert f"/{t.name}/" not in Path("/proc/self/mountinfo").read_text()
    links = subprocess.run(["ip", "-o", "link"], check=True, capture_output=True, text=True).stdout
    assert not re.search(r"p-(node|control|registry)", links)
    assert t.name not in (lab.config.read_text() if lab.config.exists() else "")


def test_a_lab_whose_start_was_killed_can_be_deleted_or_completed(small: Lab) -> None:
    t = small.topology
    where = ("--grpc-port", str(t.grpc_port), "--rest-port", str(t.rest_port))
    command = [STEER, "lab", "up", "--name", t.name, "--control", "1", "--nodes", "1", *where]

    def kill_while_starting(namespaces: int) -> None:
        with subprocess.Popen(command, env=small.environment, stderr=subprocess.DEVNULL) as starting:
            eventually(lambda: len(network.namespaces(t.name)) >= namespaces, "it is starting", every=0.01)
            starting.send_signal(signal.SIGKILL)

    kill_while_starting(1)
    pids = {pid: command_line(pid) for pid in pids_of(small)}
    assert "down" in small.down()
    assert_nothing_left(small, pids)
    kill_while_starting(3)
    small.up()
    small.settle()


def test_labs_that_start_at_the_same_time_get_different_ports(small: Lab) -> None:
    other = Lab(own_topology("s", 1, 0), small.config)
    flags = ("--control", "1", "--nodes", "0", "--no-images", "-o", "json")
    try:
        with ThreadPoolExecutor() as pool:
            outputs = pool.map(lambda lab: lab.steer("lab", "up", "--name", lab.topology.name, *flags), (small, other))
            statuses = [json.loads(output) for output in outputs]
        assert len({status[api] for status in statuses for api in ("grpc", "rest")}) == 4
        assert set(yaml.safe_load(small.config.read_text())["clusters"]) == {small.topology.name, other.topology.name}
    finally:
        other.down()


def test_a_process_that_exits_fails_the_start_with_its_own_error(small: Lab) -> None:
    name = small.topology.name
    failed = small.run("lab", "up", "--name", name, "--control", "1", "--nodes", "1", "--node-flag=--no-such-flag")
    assert failed.returncode == 1
    assert "on node-1, node ended with exit code 2" in failed.stderr
    assert "--no-such-flag" in failed.stderr


def test_interrupting_the_creation_of_a_cluster_is_reported_and_leaves_nothing(small: Lab) -> None:
    """As by Ctrl-C in a terminal, which every process of the command's group hears."""
    name = small.topology.name
    # What was started in the background, as these tests may be, hears no interrupt, nor does what it starts.
    command = ["env", "--default-signal=INT", STEER, "cluster", "create", name, "--num-nodes", "1"]
    with subprocess.Popen(
        command,
        env={**small.environment, "KUBECONFIG": str(small.config.with_name("kubeconfig"))},
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as making:
        eventually(lambda: network.namespaces(name), "it is being made", every=0.001)
        os.killpg(making.pid, signal.SIGINT)
        output = making.communicate(timeout=PATIENCE_S)[1]
    assert f"interrupted: the partly created cluster {name} was removed" in output
    assert "refused" not in output
    assert_nothing_left(small, {})


def test_down_ends_everything_of_a_lab_in_use(small: Lab) -> None:
    small.up()
    small.apply(pod("busy"))
    small.wait_ready("default", "busy")
    small.on("node-1", "test $(hostname) = node-1")
    assert small.steer("lab", "exec", "--name", small.topology.name, "node-1", "--", "hostname") == "node-1\n"
    pids = {pid: command_line(pid) for pid in pids_of(small)}
    balancers = [pid for pid, line in pids.items() if BALANCER in line]
    assert len(balancers) == 1
    os.kill(balancers[0], signal.SIGKILL)
    status = small.run("lab", "status", "--name", small.topology.name)
    assert status.returncode == 1
    assert "control-1" in status.stdout
    assert "the API is not responding" in status.stderr
    assert small.down() == f"lab/{small.topology.name} down\n"
    assert_nothing_left(small, pids)
    assert small.down() == f"lab/{small.topology.name} was not up\n"


def test_a_cluster_is_made_resized_and_deleted_by_the_words_of_the_clouds(small: Lab, tmp_path: Path) -> None:
    kubeconfig = tmp_path / "kubeconfig"
    small.environment["KUBECONFIG"] = str(kubeconfig)
    name = small.topology.name
    made = small.steer("cluster", "create", name, "--num-nodes", "1")
    assert re.search(rf"^{name} +netns .* 1 +RUNNING +\*$", made, re.MULTILINE)
    assert yaml.safe_load(kubeconfig.read_text())["current-context"] == name
    assert "node-1" in small.steer("get", "nodes")  # it is the current one
    taken = small.run("cluster", "create", name)
    assert taken.returncode == 1
    assert "already exists" in taken.stderr

    small.steer("cluster", "resize", name, "--num-nodes", "2", "--yes")
    small.steer("cordon", "node-1")
    small.steer("apply", "-f", "-", stdin=json.dumps(deployment("moved", 1, "sleep 3600")))
    small.steer("rollout", "status", "deployment/moved")
    small.steer("uncordon", "node-1")
    small.steer("cluster", "resize", name, "--num-nodes", "1", "--yes")
    shown = json.loads(small.steer("cluster", "describe", name, "-o", "json"))
    assert [host["name"] for host in shown["hosts"]] == ["control-1", "node-1"]
    assert all(host["ready"] and host["state"] == "running" for host in shown["hosts"])
    small.steer("rollout", "status", "deployment/moved")

    pids = {pid: command_line(pid) for pid in pids_of(small)}
    assert small.run("cluster", "delete", name).returncode == 1  # nobody there to agree
    assert name in [cluster["name"] for cluster in json.loads(small.steer("cluster", "list", "-o", "json"))]
    small.steer("cluster", "delete", name, "--yes")
    assert_nothing_left(small, pids)
    assert name not in kubeconfig.read_text()


def test_misuse_is_reported_in_a_sentence(small: Lab) -> None:
    for arguments, words in (
        (("lab", "up", "--name", "Bad_Name"), "lower-case"),
        (("lab", "up", "--name", small.topology.name, "--control", "2"), "odd"),
        (("lab", "kill", "--name", small.topology.name, "node-1"), f"there is no lab {small.topology.name!r}"),
    ):
        done = small.run(*arguments)
        assert done.returncode == 1
        assert words in done.stderr
        assert "Traceback" not in done.stderr
