"""PythonPolicies in a whole cluster: they decide, and a bad one harms nobody else."""

from __future__ import annotations

import sys
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from steersman import ApiError
from steersman._policyfile import policy_functions
from steersman.clock import ManualClock, parse_time
from steersman.testing import SimulatedCluster, simulated_cluster
from steersman_control.api.pythonpolicies import process
from steersman_control.api.pythonpolicies.admission import PythonPolicies
from steersman_control.api.pythonpolicies.controllers import RESYNC_S
from steersman_control.api.pythonpolicies.definition import definition
from steersman_control.simulation.cluster import SimulatedCluster as InProcessCluster
from steersman_control.simulation.loop import SimulatedLoop
from tests.support.objects import pod

GOOD = """
from steersman.policies import controller, mutate, node_filter, node_score, validate

@validate("pods")
def has_owner(pod, request):
    print("what is printed disturbs nobody")
    if "team" not in pod["metadata"].get("labels", {}):
        return f"{request.user} must say which team it is of"

@mutate("configmaps", operations=["CREATE"])
def stamped(configmap):
    configmap.setdefault("data", {})["stamped"] = "yes"

@controller("namespaces")
def settings(namespace):
    yield {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"a": "b"}}

@node_filter
def never_the_first(pod, node):
    if node["metadata"]["name"] == "node-1":
        return "node(s) are kept free"

@node_score
def the_third(pod, node):
    return 100 * (node["metadata"]["name"] == "node-3")
"""
BAD = '''
from steersman.policies import validate

@validate("secrets")
def slow(secret):
    while True:
        pass

@validate("configmaps")
def harmless(configmap):
    """It cannot read what the member keeps."""
    try:
        open("/etc/shadow").close()
    except OSError:
        return None
    return "a policy is root"
'''


def configmap(name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}


def allow(cluster: SimulatedCluster, user: str) -> None:
    """Let a policy's controller do what it wants."""
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "all"}
    subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": user}
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]
    version = {"apiVersion": "rbac.authorization.k8s.io/v1"}
    cluster.client.create({**version, "kind": "ClusterRole", "metadata": {"name": "all"}, "rules": rules})
    cluster.client.create(
        {
            **version,
            "kind": "ClusterRoleBinding",
            "metadata": {"name": "all"},
            "roleRef": reference,
            "subjects": [subject],
        }
    )


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Any:
    folder: Path = tmp_path_factory.mktemp("policies")
    (folder / "good.py").write_text(GOOD)
    (folder / "bad.py").write_text(BAD)
    with simulated_cluster(policies=[folder / "good.py", folder / "bad.py"]) as found:
        yield found


def test_policies_refuse_and_change_writes_and_place_pods(cluster: SimulatedCluster) -> None:
    with pytest.raises(ApiError, match=r"policy 'good' \(has_owner\): test must say which team it is of"):
        cluster.client.create(pod("nobodys"))
    assert cluster.client.create(configmap("a"))["data"] == {"stamped": "yes"}
    cluster.client.create(pod("ours", labels={"team": "a"}))
    cluster.settle()
    assert cluster.client.get("pods", "ours", "default")["spec"]["nodeName"] == "node-3"


def test_a_controller_makes_what_its_user_may(cluster: SimulatedCluster) -> None:
    allow(cluster, "system:policy:good")
    cluster.settle()
    assert cluster.client.get("configmaps", "settings", "default")["data"]["a"] == "b"
    cluster.client.delete("configmaps", "settings", "default")
    cluster.settle()
    assert cluster.client.get("configmaps", "settings", "default")["data"]["a"] == "b"


@pytest.mark.release
def test_a_policy_that_times_out_refuses_every_time_and_disturbs_no_other_function(cluster: SimulatedCluster) -> None:
    for number in range(4):
        with pytest.raises(ApiError, match=r"policy 'bad' \(slow\) failed: the policy did not respond within 1 s"):
            cluster.client.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"s{number}"}})
    cluster.client.create(configmap("after"))
    with pytest.raises(ApiError, match="policy 'good'"):
        cluster.client.create(pod("nobodys"))


@pytest.mark.release
def test_a_controller_sees_changes_that_happen_during_its_first_pass() -> None:
    source = """
from steersman.policies import controller

@controller("configmaps")
def descendants(configmap):
    if name := {"parent": "child", "child": "grandchild"}.get(configmap["metadata"]["name"]):
        yield {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
"""
    spec = {"source": source, "functions": policy_functions("family", source)}
    with simulated_cluster(nodes=1) as cluster:
        allow(cluster, "system:policy:family")
        cluster.client.create(configmap("parent"))
        cluster.client.create(
            {"apiVersion": "steersman.io/v1", "kind": "PythonPolicy", "metadata": {"name": "family"}, "spec": spec}
        )
        cluster.settle()
        child, grandchild = (
            parse_time(cluster.client.get("configmaps", name, "default")["metadata"]["creationTimestamp"])
            for name in ("child", "grandchild")
        )
    assert (grandchild - child).total_seconds() < RESYNC_S / 2, "it waited for the periodic pass (in simulated time)"


def test_a_host_without_a_sandbox_refuses_policies(monkeypatch: pytest.MonkeyPatch) -> None:
    without_library = (
        "from steersman import policyworker; from steersman import _seccomp as seccomp; "
        "seccomp.LIBRARY = 'libabsent.so'; policyworker.main()"
    )
    monkeypatch.setattr(process, "COMMAND", (sys.executable, "-c", without_library))
    document = {
        "apiVersion": "steersman.io/v1",
        "kind": "PythonPolicy",
        "metadata": {"name": "p"},
        "spec": {"source": "", "functions": []},
    }
    clock = ManualClock()

    async def run() -> None:
        member = InProcessCluster(clock=clock)
        await member.start()
        await member.client.create(definition())
        await member.settle()
        with pytest.raises(ApiError, match=r"cannot run on the host .* install the package libseccomp2"):
            await member.client.create(document)
        await member.stop()

    with closing(SimulatedLoop(clock)) as loop:
        loop.run_until_complete(run())


def test_a_member_that_missed_the_deletion_of_a_policy_loads_its_successor() -> None:
    policies = PythonPolicies(Mock(), Mock())
    for uid in ("deleted", "created again"):
        spec = {"source": "", "functions": [{"name": uid}]}
        policies._load({"key": {"metadata": {"name": "p", "uid": uid, "generation": 1}, "spec": spec}})
        assert policies._policies["key"].functions == spec["functions"]


@pytest.mark.release
def test_a_controller_runs_once_for_a_burst_of_changes() -> None:
    source = """
from steersman.policies import controller

@controller("configmaps")
def record(configmap):
    if step := configmap.get("data", {}).get("step"):
        yield {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": step}}
"""
    spec = {"source": source, "functions": policy_functions("record", source)}
    with simulated_cluster(nodes=1) as cluster:
        allow(cluster, "system:policy:record")
        cluster.client.create(
            {"apiVersion": "steersman.io/v1", "kind": "PythonPolicy", "metadata": {"name": "record"}, "spec": spec}
        )
        cluster.settle()
        for step in "abc":
            cluster.client.apply({**configmap("steps"), "data": {"step": step}}, check=True)
        cluster.settle()
        assert [secret["metadata"]["name"] for secret in cluster.client.list("secrets", "default")] == ["c"]
