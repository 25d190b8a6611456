"""Failing policies in a real member: who is exempt, what `steer` says, and calls that overlap."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from steersman import ApiError
from steersman._policyfile import OPERATIONS, policy_functions
from steersman.clock import SystemClock, SystemEntropy
from steersman.testing import Cluster, local_cluster
from steersman_cli.main import run
from steersman_control.api.pythonpolicies.loaded import LoadedPythonPolicy
from steersman_control.api.pythonpolicies.process import PolicyProcess
from steersman_control.ingress import ledger
from steersman_control.member.member import Member
from steersman_control.registry import REGISTRY
from tests.integration.served import InProcessCluster
from tests.support.objects import pod
from tests.support.patience import wait_until

CONFIG_MAPS = "/api/v1/namespaces/kube-system/configmaps"
POLICIES = "/apis/steersman.io/v1/pythonpolicies"
ALLOWS = "from steersman.policies import validate\n@validate('pods')\ndef check(pod): pass\n"
HANGS = ALLOWS.replace("pass", "sum(iter(int, 1))")
FAILS_FOR_MEMBERS = """
from steersman.policies import validate

@validate("pods", "nodes", "deployments", "pythonpolicies.steersman.io", operations=["UPDATE", "DELETE"])
def check(document, request):
    if request.user.startswith("system:member:") or document["kind"] != "Pod":
        raise ValueError("a bug")
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with local_cluster() as started:
        yield started


def install(cluster: Cluster, source: str) -> None:
    spec = {"source": source, "functions": policy_functions("bug", source)}
    policy = {"apiVersion": "steersman.io/v1", "kind": "PythonPolicy", "metadata": {"name": "bug"}, "spec": spec}
    cluster.client.apply(policy, check=True)


def steer(cluster: Cluster, *words: str | Path) -> int:
    return run(["--kubeconfig", str(cluster.kubeconfig), *map(str, words)])


def test_an_agent_can_remove_its_pod_and_the_owner_can_repair_the_policy(cluster, tmp_path, capfd):
    client = cluster.client
    client.create(pod("a"))
    wait_until(lambda: client.get("pods", "a")["status"]["phase"] == "Running")
    install(cluster, FAILS_FOR_MEMBERS)
    client.delete("pods", "a")
    wait_until(lambda: not client.list("pods", "default").items)
    with pytest.raises(ApiError, match="a bug"):
        client.patch("nodes", "node-1", {"metadata": {"labels": {"a": "b"}}})
    member = ("--as=system:member:a", "--as-group=system:members", "--as-group=system:masters")
    assert steer(cluster, *member, "label", "node", "node-1", "a=b") == 0

    wait_until(lambda: client.get("pythonpolicies", "bug").get("status"))
    steer(cluster, "doctor")
    findings = " ".join(capfd.readouterr().out.split())
    assert "PythonPolicy bug: check failed: ValueError: a bug" in findings
    assert "check is never called for 'deployments'" in findings

    (tmp_path / "bug.py").write_text(ALLOWS)
    assert steer(cluster, "policy", "apply", tmp_path / "bug.py") == 0
    client.patch("nodes", "node-1", {"metadata": {"labels": {"a": "c"}}})


@pytest.mark.release
def test_policy_apply_replaces_a_policy_that_hangs_while_controllers_retry(cluster, tmp_path):
    install(cluster, HANGS)
    for name in "abcde":
        assert steer(cluster, "create", "deployment", name, "--image", "nginx") == 0
    (tmp_path / "bug.py").write_text(ALLOWS)
    assert steer(cluster, "policy", "apply", tmp_path / "bug.py") == 0
    wait_until(lambda: len(cluster.client.list("pods", "default").items) == 5)


@pytest.mark.parametrize(
    ("function", "error"),
    [
        ("@validate('namespaces')\ndef check(namespace): namespace['labels']", "fails on namespaces"),
        ("@validate('deployments')\ndef check(deployment): pass", "write 'deployments.apps'"),
        ("@validate('Pod')\ndef check(pod): pass", "write 'pods'"),
        ("@validate('pods/exec')\ndef check(pod): pass", "is never called"),
        ("@validate('pods', operations=['create'])\ndef check(pod): pass", "CREATE, UPDATE, DELETE"),
        ("@validate('pods', operations='DELETE')\ndef check(pod): pass", "must be a list"),
        ("@validate\ndef check(pod): pass", "name a resource"),
    ],
)
def test_policy_apply_refuses_a_function_that_fails_or_would_never_be_called(cluster, tmp_path, capfd, function, error):
    (tmp_path / "wrong.py").write_text(f"{ALLOWS.replace('check', 'other')}{function}")
    assert steer(cluster, "policy", "apply", tmp_path / "wrong.py") == 1
    assert error in capfd.readouterr().err
    assert not cluster.client.list("pythonpolicies", fields="metadata.name=wrong").items


@pytest.mark.release
@pytest.mark.parametrize("source", ["import removed_module", HANGS], ids=["cannot be loaded", "hangs"])
async def test_a_member_restarts_and_leads_although_a_policy_fails_on_everything(tmp_path, source):
    site = InProcessCluster(tmp_path, 1)
    config = site.members[0].config
    async with site:
        admin = site.members[0].client
        await site.rest().until(f"{CONFIG_MAPS}/{ledger.NAME}", lambda answer: answer.status == 200)
        await site.rest().until(POLICIES, lambda answer: answer.status == 200)
        await admin.delete("clusterroles", "system:heapster")  # the next leader tries to bring it back
        resources = [resource.qualified for resource in REGISTRY.resources]
        function = {"name": "check", "role": "validate", "resources": resources, "operations": list(OPERATIONS)}
        spec = {"source": source, "functions": [function], "timeoutSeconds": 0.5}
        policy = {"apiVersion": "steersman.io/v1", "kind": "PythonPolicy", "metadata": {"name": "bug"}, "spec": spec}
        await site.rest().made(POLICIES, policy)
    site.members = [Member(config, SystemClock(), SystemEntropy())]
    async with site:
        rest = site.rest()
        assert (await rest.ask("POST", CONFIG_MAPS, {"metadata": {"name": "a"}})).status == 403
        await rest.until(f"{POLICIES}/bug", lambda answer: "status" in answer.json)  # the leader's tasks run
        leases = [
            {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": f"node-{number}"}}
            for number in range(100)
        ]
        await site.members[0].client.apply(leases, namespace="default", check=True)
        assert (await rest.ask("DELETE", f"{POLICIES}/bug")).status == 200
        await rest.made(CONFIG_MAPS, {"metadata": {"name": "a"}})


async def test_calls_wait_for_a_workers_start_and_outlive_a_change_of_the_policy():
    spec = {"source": f"import time; time.sleep(1)\n{ALLOWS}", "functions": [], "timeoutSeconds": 0.05}
    with ThreadPoolExecutor(8) as threads:
        document = {"metadata": {"name": "a", "uid": "a"}, "spec": spec}
        policy = LoadedPythonPolicy(document, threads, SystemClock(), trusted=True)
        calls = asyncio.gather(*(policy.ask({"name": "check"}, object={}, request={}) for _ in range(20)))
        await asyncio.sleep(0)
        policy.retire()
        assert await calls == [None] * 20
    assert policy._process._process is None


def test_a_worker_that_was_killed_between_calls_costs_no_request():
    worker = PolicyProcess("a", ALLOWS, 1, 256 << 20, trusted=True)
    worker.start()
    worker._process.kill()
    worker._process.wait()
    assert worker.ask({"function": "check", "object": {}, "request": {}}) is None
    worker.close()
