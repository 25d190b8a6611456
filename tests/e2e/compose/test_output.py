"""`compose run`, `run -i` and `compose logs` deliver every byte of a command's output, or they fail."""

import hashlib
import json
import random
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.types import Pod
from tests.e2e.raised import BUSYBOX, STEER, Lab, eventually
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release

BINARY = random.Random(1).randbytes(3 << 20) + b"\r\n" + b"x" * (2 << 20) + b"\r"
MORE_THAN_A_LOG = 60 << 20


def digest(data: bytes) -> tuple[int, str]:
    return len(data), hashlib.sha256(data).hexdigest()


class Commands:
    def __init__(self, lab: Lab, namespace: str, file: Path, runner: str) -> None:
        self.lab = lab
        self.namespace = namespace
        self.file = file
        self.compose = [str(STEER), "compose", "-f", str(file), "-p", namespace]
        pod = ["-n", namespace, "once", "--image", BUSYBOX, "--restart", "Never"]
        self.runner = {
            "compose": [*self.compose, "run", "--rm", "-T", "--name", "once", "tool"],
            "run": [str(STEER), "run", "--rm", "-i", *pod, "--"],
        }[runner]
        self.define("true")

    def define(self, script: str) -> None:
        service = {"image": BUSYBOX, "command": ["sh", "-c", script], "stop_grace_period": "1s"}
        self.file.write_text(json.dumps({"services": {"tool": service}}))

    def call(self, *argv: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(
            argv, input=stdin, capture_output=True, env=self.lab.environment, timeout=2 * PATIENCE_S, check=False
        )

    def start(self, script: str, stdin: int = subprocess.DEVNULL) -> subprocess.Popen[bytes]:
        argv = [*self.runner, "sh", "-c", script]
        pipe = subprocess.PIPE
        return subprocess.Popen(argv, stdin=stdin, stdout=pipe, stderr=pipe, env=self.lab.environment)


@pytest.fixture(params=["compose", "run"])
def commands(lab: Lab, namespace: str, tmp_path: Path, request: pytest.FixtureRequest) -> Commands:
    return Commands(lab, namespace, tmp_path / "compose.yaml", request.param)


@pytest.fixture
def project(lab: Lab, namespace: str, tmp_path: Path) -> Commands:
    return Commands(lab, namespace, tmp_path / "compose.yaml", "compose")


@pytest.fixture
def endless_input() -> Iterator[int]:
    with subprocess.Popen(["yes"], stdout=subprocess.PIPE) as process:
        yield process.stdout.fileno()
        process.kill()


def test_binary_input_comes_back_unchanged(commands: Commands) -> None:
    done = commands.call(*commands.runner, "cat", stdin=BINARY)
    assert (done.returncode, digest(done.stdout)) == (0, digest(BINARY)), done.stderr


def test_a_command_that_exits_at_once_keeps_its_streams_apart(commands: Commands) -> None:
    script = r"printf 'a\0\377\r\nb'; printf 'c\r\nd' >&2; exit 3"
    done = commands.call("sh", "-c", 'exec "$@" <&-', "sh", *commands.runner, "sh", "-c", script)
    assert (done.returncode, done.stdout) == (3, b"a\0\xff\r\nb"), done.stderr
    assert b"c\r\nd" in done.stderr


def test_output_can_be_larger_than_the_log(commands: Commands) -> None:
    done = commands.call(*commands.runner, "head", "-c", str(MORE_THAN_A_LOG), "/dev/zero")
    assert (done.returncode, digest(done.stdout)) == (0, digest(bytes(MORE_THAN_A_LOG))), done.stderr


def test_a_stalled_reader_gets_everything_from_a_command_that_ignores_its_input(
    commands: Commands, endless_input: int
) -> None:
    """The command fills every buffer on the way, and exits while they are full."""
    script = "(while head -c 4096 /dev/zero; do echo >>/n; done) & sleep 8; wc -l </n >/dev/termination-log"
    with commands.start(script, endless_input) as process:
        eventually(lambda: commands.lab.pods(commands.namespace), "the pod exists")
        pod = commands.lab.wait(Pod, "once", lambda pod: pod.finished, commands.namespace)
        output, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0, errors
    assert len(output) >= 4096 * int(pod.status.container_statuses[0].state.terminated.message)


def test_a_missing_command_is_reported(commands: Commands) -> None:
    done = commands.call(*commands.runner, "/missing")
    assert done.returncode != 0
    assert b"once cannot start" in done.stderr
    assert b"/missing" in done.stderr


def test_a_restart_of_the_agent_fails_the_command(commands: Commands) -> None:
    with commands.start("echo first; sleep 15; echo last") as process:
        assert process.stdout.readline() == b"first\n"
        (pod,) = commands.lab.pods(commands.namespace)
        commands.lab.kill_process(pod.spec.node_name, "node")
        _, errors = process.communicate(timeout=2 * PATIENCE_S)
    assert process.returncode == 1
    assert b"the output of once is incomplete" in errors


def test_logs_have_the_bytes_that_the_service_wrote(project: Commands) -> None:
    project.define(r"seq 100000; head -c 3000000 /dev/zero; printf '\377\r\nend'")
    written = b"".join(b"%d\n" % number for number in range(1, 100001)) + bytes(3000000) + b"\xff\r\nend"
    prefixed = b"".join(b"tool-1  | " + line + b"\n" for line in written.split(b"\n"))
    up = project.call(*project.compose, "up")
    assert (up.returncode, digest(up.stdout)) == (0, digest(prefixed)), up.stderr
    logs = project.call(*project.compose, "logs", "--no-log-prefix")
    assert (logs.returncode, digest(logs.stdout)) == (0, digest(written)), logs.stderr


def test_logs_fail_after_printing_what_rotation_has_left(project: Commands) -> None:
    project.define(f"yes {'x' * 1000} | head -c {MORE_THAN_A_LOG}; echo; echo last")
    project.call(*project.compose, "up", "--detach")
    eventually(lambda: b"exited (0)" in project.call(*project.compose, "ps", "--all").stdout, "the service exits", 60)
    logs = project.call(*project.compose, "logs", "--no-log-prefix")
    assert (logs.returncode, logs.stdout[-5:]) == (1, b"last\n")
    assert b"rotated away" in logs.stderr
    assert project.call(*project.compose, "logs", "--tail", "1").returncode == 0
