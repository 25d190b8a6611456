"""A policy that fails refuses, and stays in force until its owner repairs it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from steersman import ApiError
from steersman._policyfile import policy_functions
from steersman.testing import SimulatedCluster, simulated_cluster
from steersman_control.api.pythonpolicies.loaded import FAILURE_KEPT_S
from tests.support.objects import pod

pytestmark = pytest.mark.release

IMPORTS = "from steersman.policies import controller, mutate, node_filter, node_score, validate\n"
READS_TEAM = """
@{decorator}
def by_team(pod, _):
    pod["metadata"]["labels"]["team"]
"""
DEPLOYMENT = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {
        "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}},
    },
}


def policy(source: str, **spec: Any) -> dict[str, Any]:
    spec = {"source": IMPORTS + source, "functions": policy_functions("teams", IMPORTS + source)} | spec
    return {"apiVersion": "steersman.io/v1", "kind": "PythonPolicy", "metadata": {"name": "teams"}, "spec": spec}


def conditions(cluster: SimulatedCluster) -> list[dict[str, Any]]:
    return cluster.client.get("pythonpolicies", "teams", "").get("status", {}).get("conditions", [])


def nodes_of_pods(cluster: SimulatedCluster) -> dict[str, str | None]:
    return {item["metadata"]["name"]: item["spec"].get("nodeName") for item in cluster.client.list("pods", "default")}


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    with simulated_cluster(nodes=1) as started:
        yield started


@pytest.mark.parametrize("decorator", ['validate("pods")', 'mutate("pods")'])
def test_a_controllers_pods_are_refused_until_the_policy_is_repaired(cluster, decorator):
    source = READS_TEAM.format(decorator=decorator)
    cluster.client.apply([policy(source), DEPLOYMENT], check=True)
    cluster.pause(120)
    assert not nodes_of_pods(cluster)
    answer = cluster.client.why("deployments", "web")
    assert "PythonPolicy teams fails on it: KeyError: 'team' (line 5 in by_team)" in answer.cause
    answer = cluster.client.why("pythonpolicies", "teams")
    assert answer.state == "wrong"
    assert "steer policy apply" in answer.fix

    cluster.client.apply(policy(source.replace('["team"]', '.get("team")')), check=True)
    cluster.settle()
    assert list(nodes_of_pods(cluster).values()) == ["node-1"]
    assert not conditions(cluster)


@pytest.mark.parametrize(
    ("source", "error"),
    [
        ("import removed_module", "cannot be loaded: ModuleNotFoundError"),
        ("@mutate('pods')\ndef by_team(pod): raise SystemExit", "process exited"),
        ("@mutate('pods')\ndef by_team(pod): return pod['spec']", "has no metadata"),
        ("@mutate('pods')\ndef renamed(pod): pass", "KeyError: 'by_team'"),
    ],
)
def test_every_kind_of_failure_refuses(cluster, source, error):
    document = policy(READS_TEAM.format(decorator='mutate("pods")'))
    document["spec"]["source"] = IMPORTS + source
    cluster.client.create(document)
    with pytest.raises(ApiError, match=error):
        cluster.client.create(pod("a", labels={"team": "a"}))


def test_a_policy_that_is_stored_as_disabled_is_enforced(cluster):
    cluster.client.create(policy("@validate('pods')\ndef never(pod): return 'no pods'"))
    condition = {"type": "Working", "status": "False", "reason": "SwitchedOff", "observedGeneration": 1}
    cluster.client.patch("pythonpolicies", "teams", {"status": {"conditions": [condition]}}, "", subresource="status")
    with pytest.raises(ApiError, match="no pods"):
        cluster.client.create(pod("a"))
    cluster.settle()
    assert not conditions(cluster)


def test_the_status_shows_a_failure_for_a_while_in_a_form_that_disables_nothing_after_a_rollback(cluster):
    cluster.client.create(policy(READS_TEAM.format(decorator='validate("pods")')))
    cluster.client.apply(pod("a", labels={"app": "a"}))
    cluster.pause(5)
    (condition,) = conditions(cluster)
    assert "KeyError: 'team'" in condition["message"]
    assert "observedGeneration" not in condition
    cluster.pause(FAILURE_KEPT_S)
    assert not conditions(cluster)


def test_a_failing_filter_keeps_only_its_pod_pending_until_the_policy_is_deleted(cluster):
    cluster.client.create(policy(READS_TEAM.format(decorator="node_filter")))
    cluster.client.apply([pod("good", labels={"team": "a"}), pod("bad", labels={"app": "a"})], check=True)
    cluster.pause(100)
    assert nodes_of_pods(cluster) == {"good": "node-1", "bad": None}
    answer = cluster.client.why("pods", "bad")
    assert answer.state == "wrong"
    assert "PythonPolicy teams fails on it: KeyError: 'team'" in answer.cause

    cluster.client.delete("pythonpolicies", "teams", "")
    cluster.pause(15)
    assert nodes_of_pods(cluster)["bad"] == "node-1"


def test_why_names_the_filter_that_keeps_a_pod_pending(cluster):
    cluster.client.apply([policy("@node_filter\ndef never(pod, node): return 'node(s) are kept free'"), pod("a")])
    cluster.pause(100)
    assert "node(s) are kept free (policy 'teams')" in cluster.client.why("pods", "a").cause


def test_failing_scores_and_controllers_disable_nothing(cluster):
    source = """
@node_score
def score(pod, node): raise ValueError

@controller("namespaces")
def reconcile(namespace): raise ValueError

@validate("secrets")
def never(secret): return "no secrets"
"""
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "reader"}
    rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "reader"}}
    rules = [{"apiGroups": [""], "resources": ["namespaces"], "verbs": ["list", "watch"]}]
    subjects = [{"kind": "User", "name": "system:policy:teams"}]
    cluster.client.create(rbac | {"kind": "ClusterRole", "rules": rules})
    cluster.client.create(rbac | {"kind": "ClusterRoleBinding", "roleRef": role, "subjects": subjects})
    cluster.client.create(policy(source))
    for name in "abcd":
        cluster.client.create(pod(name))
        cluster.pause(60)
    assert set(nodes_of_pods(cluster).values()) == {"node-1"}
    with pytest.raises(ApiError, match="no secrets"):
        cluster.client.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}})
