from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from steersman.types import Pod
from steersman.types.core import Container
from steersman_common.kubelet.allocations import pod_requests
from steersman_common.kubelet.backoff import crashes_after, restart_delay, restarts, retry_delay
from steersman_common.kubelet.phase import phase
from steersman_common.kubelet.state import ContainerLocal, PodLocal, Running, Terminated, Waiting
from steersman_common.kubelet.status import pod_status
from steersman_common.kubelet.streams import RefusedError
from steersman_common.pods.resources import qos_class
from steersman_control.sessions.podstatus import merged_status
from steersman_node.pods.podlogs import log_attempt
from steersman_node.podspec.resources import pod_resources, resources
from steersman_node.runtime.interface import ContainerKey
from steersman_node.settings.pressure import PressureSettings
from steersman_node.settings.registration import Registration
from steersman_node.status import nodestatus
from steersman_node.status.nodestatus import HostFacts, NodeStatus, Observer

NOW = "2026-01-01T00:00:00Z"


def local(*states: Any, done: bool = False) -> PodLocal:
    containers = {
        f"c{i}": ContainerLocal(f"c{i}", state=state, done=done and isinstance(state, Terminated))
        for i, state in enumerate(states)
    }
    return PodLocal("u", "default", "web", NOW, containers=containers)


def two(pod: Any, **spec: Any) -> Pod:
    return Pod.from_dict(pod(containers=[{"name": "c0", "image": "i"}, {"name": "c1", "image": "i"}], **spec))


OK, BAD, UP, WAIT = (
    Terminated(0, "Completed", NOW),
    Terminated(1, "Error", NOW),
    Running(NOW),
    Waiting("ContainerCreating"),
)


@pytest.mark.parametrize(
    ("states", "done", "expected"),
    [
        ((WAIT, UP), False, "Pending"),
        ((UP, UP), False, "Running"),
        ((UP, OK), True, "Running"),
        ((OK, OK), True, "Succeeded"),
        ((OK, BAD), True, "Failed"),
        ((BAD, UP), False, "Running"),
    ],
)
def test_the_phase_follows_the_containers(pod: Any, states: Any, done: bool, expected: str) -> None:
    assert phase(two(pod), local(*states, done=done)) == expected


def test_a_condition_keeps_its_time_until_it_changes(pod: Any) -> None:
    state = local(UP, UP)
    first = pod_status(two(pod), state, host_ip="h", now="t1")
    ready = next(c for c in first["conditions"] if c["type"] == "Ready")
    assert ready["status"] == "False"
    assert ready["message"] == "containers with unready status: [c0 c1]"
    assert ready["lastTransitionTime"] == "t1"
    assert "lastProbeTime" not in ready  # a null would be dropped by the API, in a walk over the whole pod
    pod_status(two(pod), state, host_ip="h", now="t2")
    for container in state.containers.values():
        container.ready = True
    times = {
        c["type"]: c.get("lastTransitionTime") for c in pod_status(two(pod), state, host_ip="h", now="t3")["conditions"]
    }
    assert times["Ready"] == times["ContainersReady"] == "t3"
    assert times["Initialized"] == "t1"


def test_readiness_gates_hold_the_pod_back(pod: Any) -> None:
    document = pod(readinessGates=[{"conditionType": "x/ok"}])
    state = PodLocal("u", "default", "web", NOW, containers={"main": ContainerLocal("main", state=UP, ready=True)})
    closed = pod_status(Pod.from_dict(document), state, host_ip="h", now=NOW)
    assert next(c for c in closed["conditions"] if c["type"] == "Ready")["reason"] == "ReadinessGatesNotReady"
    document["status"]["conditions"].append({"type": "x/ok", "status": "True"})
    opened = pod_status(Pod.from_dict(document), state, host_ip="h", now=NOW)
    assert next(c for c in opened["conditions"] if c["type"] == "Ready")["status"] == "True"
    assert {"type": "x/ok", "status": "True"} in opened["conditions"]


def test_the_back_off_ladder() -> None:
    assert [restart_delay(n) for n in (0, 1, 2, 3, 7, 50)] == [0, 0, 10, 20, 300, 300]
    assert [retry_delay(n) for n in (1, 2, 6, 50)] == [10, 20, 300, 300]
    assert crashes_after(5, 599) == 6
    assert crashes_after(5, 600) == 1


def test_an_ended_container_is_started_again_by_its_own_rules_then_its_policy_then_its_pods() -> None:
    def answers(pod_policy: str, **own: Any) -> list[bool]:
        container = Container.from_dict({"name": "c", **own})
        return [restarts(container, pod_policy, code) for code in (0, 1, 42)]

    assert answers("Always") == [True, True, True]
    assert answers("OnFailure") == [False, True, True]
    assert answers("Never") == [False, False, False]
    assert answers("Always", restartPolicy="Never") == [False, False, False]
    rule = {"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}
    assert answers("Always", restartPolicy="Never", restartPolicyRules=[rule]) == [False, False, True]
    rule = {"action": "Restart", "exitCodes": {"operator": "NotIn", "values": [0, 1]}}
    assert answers("Never", restartPolicy="OnFailure", restartPolicyRules=[rule]) == [False, True, True]


@pytest.mark.parametrize(
    ("limits", "requests", "qos", "score"),
    [
        ({}, {}, "BestEffort", 1000),
        ({"cpu": "1", "memory": "1Gi"}, {}, "Guaranteed", -997),
        ({}, {"memory": "4Gi"}, "Burstable", 500),
        ({"memory": "1Gi"}, {"cpu": "100m"}, "Burstable", 875),
    ],
)
def test_quality_of_service(pod: Any, limits: Any, requests: Any, qos: str, score: int) -> None:
    found = Pod.from_dict(pod(containers=[{"name": "c", "resources": {"limits": limits, "requests": requests}}]))
    assert qos_class(found) == qos
    assert resources(found, found.spec.containers[0], 8 << 30).oom_score_adj == score


def test_what_a_pod_says_of_itself_counts_before_its_containers(pod: Any) -> None:
    document = pod(containers=[{"name": "a", "resources": {"requests": {"memory": "1Gi"}}}, {"name": "b"}])
    document["spec"]["resources"] = {"requests": {"cpu": "1", "memory": "3Gi"}, "limits": {"cpu": "2", "memory": "4Gi"}}
    found = Pod.from_dict(document)
    assert qos_class(found) == "Burstable"
    whole = pod_resources(found)
    assert (whole.cpu_request, whole.cpu_limit, whole.memory_limit) == (1000, 2000, 4 << 30)
    assert pod_requests(found) == {"cpu": 1000, "memory": 3 << 30}
    first, second = (resources(found, container, 8 << 30) for container in found.spec.containers)
    assert (second.cpu_request, second.cpu_limit, second.memory_limit) == (None, 2000, 4 << 30)
    assert (first.oom_score_adj, second.oom_score_adj) == (750, 875)  # 2 and 1 of 8 GiB: they share what is left


def test_which_log_is_meant(pod: Any) -> None:
    found = Pod.from_dict(pod())
    ids = [ContainerKey(found.uid, "default", "web", "main", n).stem + "f" * 24 for n in range(3)]
    state = ContainerLocal(
        "main", container_id=ids[2], attempt=2, state=UP, last=Terminated(1, "Error", NOW, container_id=ids[1])
    )
    assert log_attempt(found, "main", state, previous=False) == 2
    assert log_attempt(found, "main", state, previous=True) == 1
    with pytest.raises(RefusedError, match="waiting to start: ContainerCreating"):
        log_attempt(found, "main", None, previous=False)
    waiting = ContainerLocal("main", state=Waiting("ImagePullBackOff", "no"))
    with pytest.raises(RefusedError, match="waiting to start: trying and failing to pull image"):
        log_attempt(found, "main", waiting, previous=False)
    with pytest.raises(RefusedError, match="previous terminated container"):
        log_attempt(found, "main", ContainerLocal("main", container_id=ids[0], state=UP), previous=True)


def test_a_machine_without_a_uuid_is_known_by_its_id(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    files = {"/etc/machine-id": "m1"}
    monkeypatch.setattr(nodestatus, "read_text", lambda path: files.get(path, ""))
    assert Observer(tmp_path).facts().system_uuid == "m1"
    files["/sys/class/dmi/id/product_uuid"] = "u1"
    assert Observer(tmp_path).facts().system_uuid == "u1"


def test_a_node_says_why_it_is_not_ready_and_repeats_only_what_changed() -> None:
    facts = HostFacts(4, 8 << 30, 100 << 30, "m", "s", "b", "6.1", "Debian", "amd64")
    load = ()
    status = NodeStatus("node-1", "10.0.0.1", facts, "containerd://1", PressureSettings(), Registration())
    document, changed = status.document(load, [], problem="no network", now="t1")
    ready = next(c for c in document["conditions"] if c["type"] == "Ready")
    assert changed
    assert ready["status"] == "False"
    assert ready["message"] == "no network"
    assert status.document(load, [], problem="no network", now="t2")[1] is False
    full = {"MemoryPressure", "DiskPressure", "PIDPressure"}
    document, changed = status.document(full, [], problem="", now="t3")
    assert changed
    assert all(c["status"] == "True" and c["lastTransitionTime"] == "t3" for c in document["conditions"])


async def test_a_container_reports_its_user_and_stop_signal(node: Any, pod: Any) -> None:
    worker = await node.start(pod(securityContext={"runAsUser": 1000, "supplementalGroups": [7]}))
    (status,) = worker.status()["containerStatuses"]
    assert status["user"] == {"linux": {"uid": 1000, "gid": 0, "supplementalGroups": [0, 7]}}
    assert status["stopSignal"] == "SIGTERM"


def test_the_containers_share_12_kib_for_their_termination_messages(pod: Any) -> None:
    many = Pod.from_dict(pod(containers=[{"name": f"c{number}"} for number in range(6)]))
    status = pod_status(many, local(Terminated(1, "Error", NOW, message="x" * 4096)), host_ip="h", now=NOW)
    assert len(status["containerStatuses"][0]["state"]["terminated"]["message"]) == 2048


def test_a_pod_that_was_created_with_a_node_name_gets_the_condition_pod_scheduled(pod: Any) -> None:
    reported = pod_status(Pod.from_dict(pod() | {"status": {}}), local(), host_ip="h", now=NOW)
    stored = Pod.from_dict({"status": merged_status(reported, {})}).condition("PodScheduled")
    assert stored is not None
    assert stored.status == "True"


def test_a_report_keeps_the_claim_statuses_that_another_controller_wrote() -> None:
    claims = [{"name": "gpu", "resourceClaimName": "web-gpu"}]
    assert merged_status({"phase": "Pending"}, {"resourceClaimStatuses": claims})["resourceClaimStatuses"] == claims
