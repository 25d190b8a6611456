"""Who pods are: their token, the API behind kubernetes.default.svc, and what ends with a pod."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import ExitStack
from itertools import product
from pathlib import Path

import pytest

from steersman.types import Pod
from tests.e2e.raised import STEER, Lab, eventually, pod
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.three_members

ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
# Run in a pod's network namespace with the files that its container sees: busybox has no TLS.
ASK = """
import http.client, pathlib, socket, ssl, sys
files = pathlib.Path(sys.argv[1])
tls = ssl.create_default_context(cafile=str(files / "ca.crt"))
raw = socket.create_connection((sys.argv[2], 443), timeout=30)
connection = http.client.HTTPSConnection("kubernetes.default.svc")
connection.sock = tls.wrap_socket(raw, server_hostname="kubernetes.default.svc")
connection.request("GET", sys.argv[3], headers={"Authorization": "Bearer " + (files / "token").read_text()})
answer = connection.getresponse()
print(answer.status, answer.read().decode())
"""


def process_of(lab: Lab, found: Pod, marker: str) -> int:
    """A container's process, as soon as it has become the program that was asked for."""

    def running() -> list[int]:
        processes = lab.processes(found.spec.node_name).items()
        return [pid for pid, line in processes if marker in line and line.startswith("s")]

    (pid,) = eventually(running, marker)
    return pid


def ask(pid: int, path: str, files: Path | None = None) -> tuple[int, dict]:
    """GET a path of the API from inside a pod, as the pod."""
    shown = files or Path(f"/proc/{pid}/root{ACCOUNT}")
    argv = ["nsenter", f"--net=/proc/{pid}/ns/net", "--", sys.executable, "-c", ASK, str(shown), "10.96.0.1", path]
    done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=PATIENCE_S)
    assert done.returncode == 0, done.stderr
    code, _, body = done.stdout.partition(" ")
    return int(code), json.loads(body)


def binding(account: str) -> dict:
    return {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "reader"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
        "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": "teller"}],
    }


def test_a_pod_asks_the_api_as_its_account_from_its_first_moment_until_its_last(lab: Lab, tmp_path: Path) -> None:
    space = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "teller"}}
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "cart"}}
    try:
        wanted = pod(
            "p", "sleep 36001", serviceAccountName="cart", securityContext={"runAsUser": 1000, "fsGroup": 2000}
        )
        lab.apply(space, account, binding("cart"), wanted, pod("q", "sleep 36002"), namespace="teller")
        p, q = lab.wait_ready("teller", "p", "q")
        listing = lab.in_pod("teller", "p", f"ls -lLn {ACCOUNT}; cat {ACCOUNT}/namespace")
        assert "-rw-r-----    1 1000     2000" in listing
        assert listing.endswith("teller")
        assert "10.96.0.1" in lab.in_pod("teller", "p", "nslookup kubernetes.default.svc.cluster.local")
        first, second = process_of(lab, p, "sleep 36001"), process_of(lab, q, "sleep 36002")
        code, answer = ask(first, "/api/v1/namespaces/teller/pods")
        assert (code, {item["metadata"]["name"] for item in answer["items"]}) == (200, {"p", "q"})
        code, answer = ask(first, "/api/v1/namespaces/default/pods")
        assert (code, answer["reason"]) == (403, "Forbidden")
        code, answer = ask(second, "/api/v1/namespaces/teller/pods")
        assert (code, 'User "system:serviceaccount:teller:default"' in answer["message"]) == (403, True)
        for name in ("ca.crt", "token"):  # what somebody who stole them keeps
            (tmp_path / name).write_bytes(Path(f"/proc/{first}/root{ACCOUNT}/{name}").read_bytes())
        assert ask(second, "/api/v1/namespaces/teller/pods", tmp_path)[0] == 200
        lab.client.delete("pods", "p", "teller", grace=0)
        stolen = "/api/v1/namespaces/teller/pods"
        eventually(lambda: ask(second, stolen, tmp_path)[0] == 401, "every member knows that the pod is gone")
    finally:
        lab.client.delete("namespaces", "teller")
    eventually(lambda: "teller" not in {n["metadata"]["name"] for n in lab.client.list("namespaces")}, "it is gone")


@pytest.mark.release
def test_an_agent_that_comes_back_keeps_tokens_and_a_lost_member_is_no_endpoint(lab: Lab, namespace: str) -> None:
    lab.apply(pod("r", "sleep 36003"), namespace=namespace)
    (found,) = lab.wait_ready(namespace, "r")
    pid = process_of(lab, found, "sleep 36003")
    token = Path(f"/proc/{pid}/root{ACCOUNT}/token")
    before = token.read_text()
    lab.kill_process(found.spec.node_name, "node")
    lab.settle()
    assert token.read_text() == before
    victim = next(host for host in lab.topology.controls if host.name != lab.leader())
    lab.command("kill", victim.name)
    try:

        def endpoints() -> set[str]:
            slices = lab.client.list("endpointslices", "default", labels="kubernetes.io/service-name=kubernetes")
            return {address for one in slices for e in one["endpoints"] for address in e["addresses"]}

        eventually(lambda: str(victim.address) not in endpoints(), "the lost member is no endpoint")
        eventually(lambda: all(ask(pid, "/version")[0] == 200 for _ in range(6)), "every try reaches a member")
    finally:
        lab.command("start", victim.name)
        lab.settle()
    assert pid in lab.processes(found.spec.node_name), "nothing of this touched the pod"


def test_revoking_a_user_ends_the_open_sessions_of_kubectl_and_steer(lab: Lab, namespace: str, tmp_path: Path) -> None:
    lab.apply(pod("shell", "sleep 3600"), namespace=namespace)
    lab.wait_ready(namespace, "shell")
    kubeconfig = tmp_path / "kubeconfig"
    lab.steer("user", "add", namespace, "-n", namespace, "--role", "edit", "--file", str(kubeconfig))
    commands = (["exec", "shell", "--", "sh", "-c", "echo open; sleep 3600"], ["get", "pods", "--watch"])
    with ExitStack() as stack:
        sessions = []
        for program, words in product(("kubectl", STEER), commands):
            argv = [program, "--kubeconfig", str(kubeconfig), *words]
            sessions.append(stack.enter_context(subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE)))
            stack.callback(sessions[-1].kill)
        for session in sessions:
            assert session.stdout.readline(), session.stderr.read()
        lab.steer("user", "revoke", namespace)
        errors = [session.communicate(timeout=PATIENCE_S)[1] for session in sessions]
    assert all(b"was revoked" in error for error in errors[2:]), errors
