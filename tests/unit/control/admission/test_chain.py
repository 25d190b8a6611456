"""What admission refuses, and what it fills in."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control import main
from steersman_control.admission import (
    CREATE,
    DELETE,
    MUTATING,
    UPDATE,
    VALIDATING,
    Config,
    Request,
    View,
    admit,
    applicable_steps,
    foreignsettings,
    holdannotations,
    namespacelifecycle,
    noderestriction,
    podsecurity,
    replicatedclaims,
    sysctls,
)
from steersman_control.registry import REGISTRY
from tests.unit.control.admission.conftest import HOME, request

GONE = View(None)
GOING = View({"metadata": {"name": "ka", "deletionTimestamp": "2026-01-01T00:00:00Z"}})


def refused(write: Request, view: View = HOME) -> ApiError:
    with pytest.raises(ApiError) as error:
        admit(write, view)
    return error.value


def test_a_request_is_put_only_before_steps_that_have_something_to_decide() -> None:
    secrets, deployments = REGISTRY.find(kind="Secret"), REGISTRY.find(kind="Deployment")
    assert applicable_steps(MUTATING, CREATE, secrets, "alice") == (namespacelifecycle.admit,)
    assert applicable_steps(MUTATING, UPDATE, secrets, "alice") == ()
    assert applicable_steps(VALIDATING, CREATE, secrets, "alice") == ()
    assert applicable_steps(VALIDATING, UPDATE, secrets, "system:node:a") == (noderestriction.admit,)
    assert applicable_steps(VALIDATING, CREATE, deployments, "alice") == (
        podsecurity.admit,
        sysctls.validate,
        holdannotations.validate,
        replicatedclaims.validate_pod,
        foreignsettings.validate,
    )


def test_nothing_is_created_in_a_namespace_that_is_missing_or_going() -> None:
    admit(request("ConfigMap"), HOME)
    missing = refused(request("ConfigMap"), GONE)
    assert (missing.code, missing.message) == (404, 'namespaces "ka" not found')
    going = refused(request("ConfigMap"), GOING)
    assert (going.code, going.causes[0].reason) == (403, "NamespaceTerminating")
    admit(request("ConfigMap", UPDATE), GOING)
    admit(request("ConfigMap", DELETE), GOING)
    admit(request("Node"), GONE)


def test_the_clusters_own_namespaces_stay() -> None:
    for name in ("default", "kube-system", "kube-public"):
        assert refused(request("Namespace", DELETE, name=name)).code == 403
    admit(request("Namespace", DELETE, name="mine"), View())


def test_a_pod_is_completed() -> None:
    write = request("Pod", spec={"tolerations": [{"key": "gpu", "operator": "Exists"}]})
    admit(write, View(HOME.namespace, config=Config(not_ready_seconds=7, unreachable_seconds=9)))
    assert write.document is not None
    spec = write.document["spec"]
    assert (spec["serviceAccountName"], spec["priority"], spec["preemptionPolicy"]) == (
        "default",
        0,
        "PreemptLowerPriority",
    )
    assert [(t["key"], t.get("tolerationSeconds")) for t in spec["tolerations"]] == [
        ("gpu", None),
        ("node.kubernetes.io/not-ready", 7),
        ("node.kubernetes.io/unreachable", 9),
    ]


@pytest.mark.parametrize(
    ("toleration", "added"),
    [
        ({"operator": "Exists"}, []),
        ({"key": "node.kubernetes.io/unreachable", "operator": "Exists"}, ["node.kubernetes.io/not-ready"]),
        ({"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoSchedule"},
         ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"]),
    ],
)  # fmt: skip
def test_a_pod_that_says_how_long_it_waits_is_believed(toleration: Any, added: list[str]) -> None:
    write = request("Pod", spec={"tolerations": [toleration]})
    admit(write, HOME)
    assert write.document is not None
    assert [t["key"] for t in write.document["spec"]["tolerations"][1:]] == added


def test_priority_comes_from_a_class() -> None:
    write = request("Pod", spec={"priorityClassName": "system-node-critical"})
    admit(write, HOME)
    assert write.document is not None
    assert write.document["spec"]["priority"] == 2_000_001_000
    assert "no PriorityClass" in refused(request("Pod", spec={"priorityClassName": "mine"})).message
    assert "leave priority out" in refused(request("Pod", spec={"priority": 5})).message


@pytest.mark.parametrize(("flags", "marked"), [([], True), (["--default-unreachable-toleration=5"], False)])
def test_a_toleration_from_the_flag_is_not_marked_even_if_it_equals_the_default(flags, marked):
    required = ["--name=c", "--data-dir=/d", "--pki-dir=/p", "--raft-listen=10.0.0.1:7444"]
    seconds = main.run.make_context("run", required + flags).params["default_unreachable_toleration"]
    write = request("Pod")
    write.document["metadata"]["ownerReferences"] = [{"kind": "Job", "controller": True}]
    admit(write, View(HOME.namespace, config=Config(unreachable_seconds=seconds)))
    assert write.document["spec"]["tolerations"][1]["tolerationSeconds"] == 5
    assert ("steersman.io/default-toleration" in write.document["metadata"].get("annotations", {})) == marked
