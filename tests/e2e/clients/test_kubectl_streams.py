"""exec, attach, logs, cp, port-forward, debug, proxies and drain with the oldest and the newest kubectl, through any member."""

from __future__ import annotations

import hashlib
import os
import pty
import re
import select
import struct
import subprocess
import termios
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from fcntl import ioctl
from pathlib import Path

import pytest

from steersman.types import Pod
from tests.e2e.raised import BUSYBOX, Lab, eventually
from tests.peers.kubectl.versions import Kubectl, oldest_and_newest
from tests.support.patience import PATIENCE_S

try:
    KUBECTLS = oldest_and_newest()
except LookupError:
    KUBECTLS = ()


class Shell:
    """One kubectl in one namespace of the lab."""

    def __init__(self, lab: Lab, kubectl: Kubectl, namespace: str) -> None:
        self.lab = lab
        self.argv = [kubectl.path, "--kubeconfig", str(lab.topology.kubeconfig), "-n", namespace]
        self.namespace = namespace
        self.version = kubectl.version

    def run(self, *arguments: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(
            [*self.argv, *arguments],
            input=stdin,
            capture_output=True,
            timeout=PATIENCE_S,
            check=False,
            env={**os.environ},
        )

    def ok(self, *arguments: str, stdin: bytes = b"") -> str:
        done = self.run(*arguments, stdin=stdin)
        assert done.returncode == 0, (arguments, done.stdout, done.stderr)
        return done.stdout.decode()

    @contextmanager
    def background(self, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
        process = subprocess.Popen([*self.argv, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        try:
            yield process
        finally:
            process.kill()
            process.communicate()

    def terminal(self, typed: str, *arguments: str) -> tuple[str, int]:
        """What kubectl shows in a terminal of 33 by 101 in which someone types; and its exit code."""
        screen, inside = pty.openpty()  # no fork of our own: gRPC's threads would not survive it
        ioctl(screen, termios.TIOCSWINSZ, struct.pack("HHHH", 33, 101, 0, 0))
        process = subprocess.Popen(
            [*self.argv, *arguments], stdin=inside, stdout=inside, stderr=inside, start_new_session=True
        )
        os.close(inside)
        shown, sent, deadline = b"", False, time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            if select.select([screen], [], [], 0.2)[0]:
                try:
                    data = os.read(screen, 65536)
                except OSError:
                    break
                if not data:
                    break
                shown += data
            elif not sent and (b"#" in shown or b"enter" in shown):
                os.write(screen, typed.encode())
                sent = True
        else:
            process.kill()
        os.close(screen)
        return shown.decode().replace("\r", ""), process.wait()


@pytest.fixture(
    params=[*(pytest.param(old, marks=pytest.mark.release) for old in KUBECTLS[:-1]), *KUBECTLS[-1:]], ids=str
)
def shell(request: pytest.FixtureRequest, lab: Lab, namespace: str) -> Shell:
    """A pod `web` that serves, writes and has a second container, and a pod `tty` with a terminal."""
    script = (
        "mkdir /www; echo hello > /www/index.html; httpd -p 8080 -h /www; echo out; "
        "until [ -e /err ]; do sleep 0.1; done; echo err >&2; sleep 3600"
    )
    web = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web", "labels": {"app": "web"}},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [
                {"name": "main", "image": BUSYBOX, "command": ["sh", "-c", script], "ports": [{"containerPort": 8080}]},
                {"name": "side", "image": BUSYBOX, "command": ["sh", "-c", "echo side; sleep 3600"]},
            ],
        },
    }
    tty = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "tty"},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "c", "image": BUSYBOX, "command": ["sh"], "stdin": True, "tty": True}],
        },
    }
    ports = [{"port": 80, "targetPort": 8080}]
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "web"},
        "spec": {"selector": {"app": "web"}, "ports": ports},
    }
    lab.apply(web, tty, service, namespace=namespace)
    for name in ("web", "tty"):
        lab.wait(Pod, name, lambda pod: pod.ready, namespace)
    return Shell(lab, request.param, namespace)


def test_commands_run_with_their_streams_exit_codes_and_terminals(shell: Shell) -> None:
    done = shell.run("exec", "web", "-c", "main", "--", "sh", "-c", "echo out; echo err >&2; exit 3")
    assert (done.returncode, done.stdout) == (3, b"out\n")
    assert done.stderr.startswith(b"err\n")
    data = os.urandom(8 << 20)
    assert hashlib.md5(data).hexdigest() in shell.ok("exec", "-i", "web", "-c", "main", "--", "md5sum", stdin=data)
    refused = shell.run("exec", "web", "-c", "main", "--", "nosuch")
    assert refused.returncode == 1
    assert b"executable file not found" in refused.stderr
    shown, code = shell.terminal("stty size; exit 4\n", "exec", "-it", "web", "-c", "main", "--", "sh")
    assert "33 101" in shown
    assert code == 4


@pytest.mark.release
def test_a_command_outlives_a_killed_kubectl(shell: Shell) -> None:
    script = "echo begun; cat; touch /input-ended"
    command = [*shell.argv, "exec", "-i", "web", "-c", "main", "--", "sh", "-c", script]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as kubectl:
        assert kubectl.stdout.readline() == b"begun\n"
        kubectl.kill()
    eventually(lambda: "input-ended" in shell.ok("exec", "web", "-c", "main", "--", "ls"), "the command has finished")


@pytest.mark.release
def test_one_attaches_to_what_runs_and_runs_what_one_attaches_to(shell: Shell) -> None:
    shown, _ = shell.terminal("echo at-$((40+2)); exit\n", "attach", "-it", "tty")
    assert "at-42" in shown
    words = ("run", "once", f"--image={BUSYBOX}", "--restart=Never", "-i", "--rm", "--quiet", "--", "cat")
    assert shell.ok(*words, stdin=b"through standard input\n").startswith("through standard input\n")
    words = ("run", "open", f"--image={BUSYBOX}", "--restart=Never", "-i", "--leave-stdin-open", "--", "cat")
    shell.ok(*words, stdin=b"hello\n")  # returns, although the container keeps running
    eventually(lambda: shell.ok("logs", "open") == "hello\n", "the input has arrived")
    shell.ok("delete", "pod", "open", "--grace-period=0", "--force")


def test_logs_are_read_followed_and_refused_in_words(shell: Shell) -> None:
    eventually(lambda: shell.ok("logs", "web", "-c", "main") == "out\n", "its output is in the log")
    shell.ok("exec", "web", "-c", "main", "--", "touch", "/err")
    eventually(lambda: shell.ok("logs", "web", "-c", "main") == "out\nerr\n", "its errors are in the log, too")
    prefixed = ("logs", "web", "--all-containers", "--prefix")
    eventually(lambda: "[pod/web/side] side" in shell.ok(*prefixed), "the other container's line is named")
    assert re.match(r"\d{4}-.*Z err\n", shell.ok("logs", "web", "-c", "main", "--timestamps", "--tail=1"))
    previous = shell.run("logs", "web", "-c", "main", "-p")
    assert b'previous terminated container "main" in pod "web" not found' in previous.stderr
    with shell.background("logs", "-f", "web", "-c", "main") as following:
        assert following.stdout is not None
        assert [following.stdout.readline() for _ in range(2)] == [b"out\n", b"err\n"]
        shell.ok("exec", "web", "-c", "main", "--", "sh", "-c", "echo later > /proc/1/fd/1")
        assert following.stdout.readline() == b"later\n"


@pytest.mark.release
def test_files_are_copied_both_ways(shell: Shell, tmp_path: Path) -> None:
    (tmp_path / "site").mkdir()
    data = os.urandom(5 << 20)
    (tmp_path / "site" / "big").write_bytes(data)
    shell.ok("cp", str(tmp_path / "site"), "web:/tmp/site", "-c", "main")
    assert hashlib.md5(data).hexdigest() in shell.ok("exec", "web", "-c", "main", "--", "md5sum", "/tmp/site/big")
    shell.ok("cp", "web:/tmp/site", str(tmp_path / "back"), "-c", "main")
    assert (tmp_path / "back" / "big").read_bytes() == data


@pytest.mark.release
def test_ports_are_reached_and_proxied(shell: Shell) -> None:
    with shell.background("port-forward", "svc/web", ":80") as forwarding:
        assert forwarding.stdout is not None
        forwarded = re.search(rb":(\d+) -> 8080", forwarding.stdout.readline())
        assert forwarded is not None
        for _ in range(3):
            with urllib.request.urlopen(f"http://127.0.0.1:{int(forwarded[1])}/", timeout=30) as answer:
                assert answer.read() == b"hello\n"
    base = f"/api/v1/namespaces/{shell.namespace}"
    eventually(lambda: shell.ok("get", "--raw", f"{base}/services/web:80/proxy/") == "hello\n", "the service answers")
    assert shell.ok("get", "--raw", f"{base}/pods/web/proxy/index.html") == "hello\n"
    assert shell.ok("get", "--raw", f"{base}/pods/web/proxy") == "hello\n"  # by a redirect to …/proxy/


@pytest.mark.release
def test_a_container_is_added_to_look_at_a_running_pod(shell: Shell) -> None:
    if shell.version < (1, 23):
        pytest.skip("before 1.23 kubectl debug spoke an alpha interface that no Kubernetes serves any more")
    words = ("debug", "-i", "web", f"--image={BUSYBOX}", "--target=main", "-c", "dbg", "--", "sh")
    assert "httpd -p 8080" in shell.ok(*words, stdin=b"ps; exit 5\n")
    pod = shell.lab.wait(
        Pod,
        "web",
        lambda pod: any(one.state.terminated for one in pod.status.ephemeral_container_statuses),
        shell.namespace,
    )
    ended = pod.status.ephemeral_container_statuses[0].state.terminated
    assert ended is not None
    assert ended.exit_code == 5
    assert pod.ready


@pytest.mark.release
@pytest.mark.parametrize("shell", KUBECTLS[-1:], indirect=True, ids=str)
def test_drain_waits_for_what_a_disruption_budget_needs(shell: Shell) -> None:
    template = {
        "metadata": {"labels": {"app": "kept"}},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "c", "image": BUSYBOX, "command": ["sleep", "3600"]}],
        },
    }
    selector = {"matchLabels": {"app": "kept"}}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "kept"},
        "spec": {"replicas": 2, "selector": selector, "template": template},
    }
    budget = {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": {"name": "kept"},
        "spec": {"minAvailable": 2, "selector": selector},
    }
    shell.lab.apply(deployment, budget, namespace=shell.namespace)
    shell.ok("rollout", "status", "deployment/kept")
    eventually(lambda: shell.ok("get", "pdb", "kept", "-o", "jsonpath={.status.currentHealthy}") == "2", "counted")
    pod = shell.lab.client.list(Pod, shell.namespace, labels="app=kept").items[0]
    drain = (
        "drain",
        pod.spec.node_name,
        "--ignore-daemonsets",
        "--force",
        "--delete-emptydir-data",
        "--pod-selector",
        "app=kept",
    )
    try:
        with shell.background(*drain) as draining:
            assert draining.stdout is not None
            refusal = b"Cannot evict pod as it would violate the pod's disruption budget."
            assert any(refusal in line for line in draining.stdout)
            shell.ok("patch", "pdb", "kept", "--type=merge", "-p", '{"spec":{"minAvailable":1}}')
            output = draining.stdout.read()
            assert draining.wait(PATIENCE_S) == 0, output
    finally:
        shell.ok("uncordon", pod.spec.node_name)


@pytest.mark.parametrize("shell", KUBECTLS[-1:], indirect=True, ids=["steer"])  # no kubectl takes part
def test_steer_does_the_same_over_grpc(shell: Shell, tmp_path: Path) -> None:
    lab, space = shell.lab, ("-n", shell.namespace)
    data = os.urandom(5 << 20)
    (tmp_path / "big").write_bytes(data)
    lab.steer("cp", *space, str(tmp_path / "big"), "web:/tmp/", "-c", "main")
    assert hashlib.md5(data).hexdigest() in lab.steer("exec", *space, "web", "-c", "main", "--", "md5sum", "/tmp/big")
    lab.steer("cp", *space, "web:/tmp/big", str(tmp_path / "back"), "-c", "main")
    assert (tmp_path / "back").read_bytes() == data
    (tmp_path / "saved").mkdir()
    (tmp_path / "saved" / "rows").write_text("kept")
    lab.steer("exec", *space, "web", "-c", "main", "--", "mkdir", "/tmp/data")
    lab.steer("cp", *space, f"{tmp_path}/saved/.", "web:/tmp/data", "-c", "main")
    assert lab.steer("exec", *space, "web", "-c", "main", "--", "cat", "/tmp/data/rows") == "kept"
    words = ("debug", *space, "-i", "web", f"--image={BUSYBOX}", "--target=main", "--", "sh")
    assert "httpd -p 8080" in lab.steer(*words, stdin="ps; exit\n")
    with (
        lab.client.port_forward("web", 8080, namespace=shell.namespace) as port,
        urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=30) as answer,
    ):
        assert answer.read() == b"hello\n"
    refused = lab.run("cp", *space, "web:/nosuch", str(tmp_path / "no"), "-c", "main")
    assert refused.returncode == 1
    assert "No such file or directory" in refused.stderr
