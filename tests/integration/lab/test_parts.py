"""Hosts that live and die, wires that are cut, a registry that serves what was pushed, a balancer that finds who is there."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from steersman_common.volumes.room import BOOT_ID, disk_id
from steersman_lab import cgroups, faults, hosts, images, network, registry_images
from steersman_lab.balancer import write_routes
from steersman_lab.topology import REGISTRY_ADDRESS, REGISTRY_PORT, LabError
from tests.support.patience import PATIENCE_S, wait_until
from tests.support.ports import free_ports

REGISTRY_URL = f"http://{REGISTRY_ADDRESS}:{REGISTRY_PORT}/v2/"

# hosts outlive who started them: nobody holds on to their process objects
pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")


def runs(pid: int) -> bool:
    """Whether a process is there and no mere entry that its parent, this test, has not read yet."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def answers(parts: Any, namespace: str = "", url: str = REGISTRY_URL) -> bool:
    """Whether the registry answers a host of the segment within a second."""
    inside = namespace or parts.topology.namespace(parts.node)
    argv = ["ip", "netns", "exec", inside, "curl", "-s", "-m", "1", "-o", "/dev/null", url]
    return subprocess.run(argv, check=False).returncode == 0


def test_a_host_is_a_machine_of_its_own_and_restarts_what_ends(parts: Any) -> None:
    t, host = parts.topology, parts.registry
    wait_until(lambda: answers(parts), "the registry answers")
    output = subprocess.run(
        hosts.enter_argv(t, host, ["sh", "-c", "hostname; ls /run; cat /etc/hosts; ls /proc | grep -c '^[0-9]'"]),
        check=True,
        capture_output=True,
        text=True,
    ).stdout
    assert output.startswith("registry\nlab\n")
    assert "172.29.0.101 node-1" in output
    assert int(output.split()[-1]) < 10, "it sees its own processes only"
    before = hosts.services(t, host)["registry"]
    os.kill(before, signal.SIGKILL)
    wait_until(lambda: hosts.services(t, host).get("registry", before) != before, "the registry was started again")
    wait_until(lambda: answers(parts), "it answers again")
    assert "signal SIGKILL" in (t.host_directory(host) / "log" / "registry.log").read_text()


def test_a_killed_host_keeps_its_disk_and_nothing_else(parts: Any) -> None:
    t, host = parts.topology, parts.registry
    wait_until(lambda: answers(parts), "the registry answers")
    image = images.build([[images.File("/hello", b"hello")]], command=("/hello",))
    registry_images.in_thread(lambda: registry_images.push_all(t, [("greetings/hello", "v1", image)])).result(
        PATIENCE_S
    )
    manifest = REGISTRY_URL + "greetings/hello/manifests/v1"
    pids = cgroups.processes(f"{t.cgroup}/{host.name}")
    hosts.kill(t, host)
    assert hosts.state(t, host) == "off"
    assert not any(map(runs, pids))
    with pytest.raises(LabError, match="already off"):
        hosts.kill(t, host)
    hosts.boot(t, host, {})
    with pytest.raises(LabError, match="already running"):
        hosts.boot(t, host, {})
    wait_until(lambda: answers(parts), "the registry answers again")
    argv = ["ip", "netns", "exec", t.switch, "curl", "-s", "-H", f"Accept: {images.MANIFEST_TYPE}", manifest]
    assert subprocess.run(argv, check=True, capture_output=True).stdout == image.manifest.data


def output_on_host(parts: Any, *command: str) -> str:
    wait_until(lambda: hosts.services(parts.topology, parts.registry), "the host has booted")
    return subprocess.check_output(hosts.enter_argv(parts.topology, parts.registry, list(command)), text=True).strip()


def test_boot_id_changes_with_a_boot_but_not_with_a_restart_of_a_service(parts: Any) -> None:
    first = output_on_host(parts, "cat", str(BOOT_ID))
    faults.kill_service(parts.topology, parts.registry, "registry")
    assert output_on_host(parts, "cat", str(BOOT_ID)) == first
    hosts.kill(parts.topology, parts.registry)
    hosts.boot(parts.topology, parts.registry, {})
    assert output_on_host(parts, "cat", str(BOOT_ID)) != first


def test_a_disk_has_the_same_id_on_a_host_and_on_the_machine(parts: Any) -> None:
    script = "from steersman_common.volumes.room import Path, disk_id; print(disk_id(Path('/usr')))"
    assert output_on_host(parts, sys.executable, "-c", script) == disk_id(Path("/usr"))


def test_a_user_namespace_on_a_host_can_mount_proc(parts: Any) -> None:
    assert output_on_host(parts, "unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "echo", "ok") == "ok"


@pytest.mark.release
def test_a_paused_host_stands_still_with_its_connections_open(parts: Any) -> None:
    t, host = parts.topology, parts.registry
    wait_until(lambda: answers(parts), "the registry answers")
    hosts.pause(t, host, paused=True)
    assert hosts.state(t, host) == "paused"
    assert not answers(parts)
    hosts.pause(t, host, paused=False)
    assert hosts.state(t, host) == "running"
    wait_until(lambda: answers(parts), "the registry answers again")
    hosts.pause(t, host, paused=True)
    hosts.kill(t, host)  # a frozen one dies as well
    assert hosts.state(t, host) == "off"


@pytest.mark.release
@pytest.mark.parametrize(("receiver", "sender"), [("registry", "node-1"), ("node-1", "registry")])
def test_a_cut_loses_packets_one_way_until_it_is_healed(parts: Any, receiver: str, sender: str) -> None:
    t = parts.topology
    wait_until(lambda: answers(parts), "the registry answers")
    network.cut(t, receiver, sender)
    assert not answers(parts)
    wait_until(lambda: answers(parts, t.switch), "others are not cut off")
    network.cut(t, "registry", "api")
    assert not answers(parts, t.switch)
    assert network.heal(t) == len({receiver, "registry"})
    wait_until(lambda: answers(parts), "the registry answers again")
    wait_until(lambda: answers(parts, t.switch), "and others")
    assert network.heal(t) == 0


@pytest.fixture
def balancer_port(parts: Any, unused_port: int, tmp_path: Path) -> Iterator[int]:
    """A balancer whose first member is nowhere and whose second is the registry."""
    file = tmp_path / "routes.json"
    write_routes(file, {f"127.0.0.1:{unused_port}": ["172.29.0.200:1", f"{REGISTRY_ADDRESS}:{REGISTRY_PORT}"]})
    with subprocess.Popen(
        [sys.executable, "-m", "steersman_lab.balancer", parts.topology.switch, str(file)]
    ) as process:
        yield unused_port
        process.kill()


@pytest.fixture
def unused_port() -> int:
    return free_ports(1)[0]


@pytest.mark.release
def test_the_balancer_passes_over_members_that_are_not_there_and_follows_who_they_are(
    parts: Any, balancer_port: int, tmp_path: Path
) -> None:
    wait_until(lambda: answers(parts), "the registry answers")
    address = ("127.0.0.1", balancer_port)

    def fetch() -> bytes:
        try:
            with socket.create_connection(address, timeout=PATIENCE_S) as sock:
                sock.sendall(b"GET /v2/ HTTP/1.0\r\n\r\n")
                sock.shutdown(socket.SHUT_WR)  # half a connection is carried too
                received = b""
                while data := sock.recv(4096):
                    received += data
                return received
        except OSError:
            return b""

    wait_until(fetch, "the balancer listens")
    for _ in range(4):
        wait_until(lambda: fetch().startswith(b"HTTP/1.0 200 OK"), "whichever member's turn it is, one answers")
    routes = tmp_path / "routes.json"
    write_routes(routes, {f"127.0.0.1:{balancer_port}": ["172.29.0.200:1"]})
    wait_until(lambda: fetch() == b"", "who is not in the file any more is not asked")
    write_routes(routes, {f"127.0.0.1:{balancer_port}": [f"{REGISTRY_ADDRESS}:{REGISTRY_PORT}"]})
    wait_until(fetch, "who is in it is")
    hosts.kill(parts.topology, parts.registry)
    assert fetch() == b"", "with nobody there the connection is closed, not left hanging"
