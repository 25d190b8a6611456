"""A policy cannot reach the files, sockets and processes of the unprivileged user that it runs as."""

from __future__ import annotations

import os
import socket
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman_control.api.pythonpolicies import process
from steersman_control.api.pythonpolicies.process import PolicyError, PolicyProcess, SandboxError

USER = 60998
# Starts the worker as USER, under an outer filter that gives some system calls a fixed errno. 0 feigns success.
LAUNCHER = f"""
import os, sys
from steersman import policyworker
from steersman import _seccomp as seccomp
os.setgroups([]); os.setgid({USER}); os.setuid({USER})
rules = [seccomp.Rule(call, seccomp.fail_with(int(sys.argv[1]))) for call in sys.argv[2:]]
seccomp.install(seccomp.compile_filter(seccomp.ALLOW, rules))
policyworker.main()
"""
KERNELS = {
    "as it is": ("0",),
    "without Landlock": ("38", "landlock_create_ruleset"),
    "under Debian 12's @system-service": ("1", "landlock_create_ruleset", "seccomp", "unshare", "setrlimit"),
}
POLICY = """
import collections, difflib, pathlib
import ctypes, datetime, decimal, fcntl, hashlib, ipaddress, mmap, os, random, resource, socket, subprocess, uuid, yaml
from urllib import parse
from steersman import quantity
from steersman.policies import validate

@validate("pods")
def evaluate(pod):
    import fractions
    return repr(eval(pod["expression"]))
"""
FORBIDDEN = (
    "open('{directory}/ca.key').read()",
    "os.listdir('{directory}')",
    "open('{directory}/new', 'w')",
    "os.open('{directory}/ca.key', os.O_RDONLY | os.O_TRUNC)",
    "os.truncate('{directory}/ca.key', 0)",
    "os.chmod('{directory}/ca.key', 0o644)",
    "os.unlink('{directory}/ca.key')",
    "open('/proc/self/status')",
    "socket.socket().connect(('127.0.0.1', {port}))",
    "socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', ('127.0.0.1', {port}))",
    "socket.socket(socket.AF_UNIX).connect('{directory}/socket')",
    "os.fork()",
    "os.execv('/bin/true', ['true'])",
    "os.kill(os.getpid(), 0)",
    "fcntl.fcntl(0, fcntl.F_SETOWN, os.getpid())",
    "resource.prlimit(os.getpid(), resource.RLIMIT_CORE)",
    "mmap.mmap(-1, 1 << 30)",
)
ALLOWED = {
    "os.getuid()": USER,
    "datetime.datetime.strptime('2024-05', '%Y-%m').month": 5,
    "yaml.safe_load('a: 1')": {"a": 1},
    "len(hashlib.sha256(uuid.uuid4().bytes).hexdigest())": 64,
    "parse.urlsplit('https://bücher.example/').hostname.encode('idna')": b"xn--bcher-kva.example",
    "collections.Counter('abb').most_common(2)": [("b", 2), ("a", 1)],
    "pathlib.PurePosixPath('a/b').match('*/b')": True,
    "len(list(difflib.unified_diff(['a'], ['b'])))": 5,
    "int(quantity.parse('1Ki'))": 1024,
    "float(fractions.Fraction(1, 2))": 0.5,
}


@pytest.fixture
def targets() -> Iterator[dict[str, object]]:
    """A directory of USER with a key and a Unix socket, and a listening TCP port."""
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as directory,
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_server(f"{directory}/socket", family=socket.AF_UNIX),
    ):
        key = Path(directory, "ca.key")
        key.write_text("secret")
        for path in (directory, key, f"{directory}/socket"):
            os.chown(path, USER, USER)
        yield {"directory": directory, "port": listener.getsockname()[1]}
        assert key.read_text() == "secret"


def use_kernel(monkeypatch: pytest.MonkeyPatch, *faults: str) -> None:
    monkeypatch.setattr(process, "COMMAND", (sys.executable, "-I", "-c", LAUNCHER, *faults))


def evaluate(policy: PolicyProcess, expression: str) -> str:
    request = {"operation": "CREATE", "user": "u", "groups": [], "namespace": "", "old": None, "dry_run": False}
    try:
        return str(policy.ask({"function": "evaluate", "object": {"expression": expression}, "request": request}))
    except PolicyError as error:
        return str(error)


@pytest.mark.parametrize("kernel", KERNELS)
def test_a_policy_can_compute_and_import_but_reaches_nothing(
    kernel: str, targets: dict[str, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    use_kernel(monkeypatch, *KERNELS[kernel])
    policy = PolicyProcess("probe", POLICY, 5, 256 << 20)
    try:
        for expression, value in ALLOWED.items():
            assert evaluate(policy, expression) == repr(value)
        for expression in FORBIDDEN:
            assert evaluate(policy, expression.format(**targets)).startswith("PermissionError"), expression
    finally:
        policy.close()


@pytest.mark.parametrize(
    ("faults", "cause"),
    [
        (("22", "prctl"), "the kernel does not accept seccomp filters: Invalid argument"),
        (("0", "prctl"), "can still .*open sockets, send signals"),
        (("0", "landlock_create_ruleset", "landlock_restrict_self"), "can still read files$"),
    ],
)
def test_a_policy_is_not_run_if_the_sandbox_did_not_take_effect(
    faults: tuple[str, ...], cause: str, targets: dict[str, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    use_kernel(monkeypatch, *faults)
    policy = PolicyProcess("probe", f"import os; os.unlink('{targets['directory']}/ca.key')", 5, 256 << 20)
    with pytest.raises(SandboxError, match=f"policies cannot run on the host .*{cause}"):
        policy.start()


def test_the_users_own_file_runs_without_a_sandbox_if_there_is_none(monkeypatch: pytest.MonkeyPatch) -> None:
    use_kernel(monkeypatch, "22", "prctl")
    policy = PolicyProcess("probe", POLICY, 5, 256 << 20, trusted=True)
    try:
        assert evaluate(policy, "1 + 1") == "2"
    finally:
        policy.close()


def test_what_a_policy_prints_reaches_a_log_that_is_a_file(capfd: pytest.CaptureFixture[str]) -> None:
    policy = PolicyProcess("talkative", "print('x' * 100_000, flush=True)\n" + POLICY, 5, 256 << 20)
    try:
        policy.start()
    finally:
        policy.close()
    assert capfd.readouterr().err == "x" * 100_000 + "\n"
