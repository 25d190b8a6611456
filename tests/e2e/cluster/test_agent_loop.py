"""A real agent with many kinds of pods: its restart is invisible, and its event loop never waits for the disk.

The agent runs with `loopaudit`. The last test reads what that has found during the whole module.
"""

from __future__ import annotations

import os
import re
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.types import Pod
from tests.e2e.cluster.servingpods import NODE, PASSES, container, pod
from tests.e2e.labs import assert_no_traceback, raised
from tests.e2e.raised import Document, Lab, eventually

pytestmark = pytest.mark.release

GATE = "example.com/gate"
FAILS = {"tcpSocket": {"port": 1}, "periodSeconds": 2, "failureThreshold": 10_000}
BASIC_AUTH = {"nginx.ingress.kubernetes.io/auth-type": "basic", "nginx.ingress.kubernetes.io/auth-secret": "users"}
TRUE = {"exec": {"command": ["true"]}}


# Each pod with a pattern that its status matches once it has settled.
READY = "'type': 'Ready', 'status': 'True'|'status': 'True', 'type': 'Ready'"
PODS = (
    (pod("web", container(startupProbe=PASSES, readinessProbe=PASSES, livenessProbe=PASSES)), READY),
    (pod("exec", container(readinessProbe=TRUE | {"timeoutSeconds": 30}, lifecycle={"postStart": TRUE})), READY),
    (pod("gated", readinessGates=[{"conditionType": GATE}]), READY),
    (pod("host", container("sleep 9999", stdin=True, tty=True), hostNetwork=True), READY),
    (
        pod("confined", shareProcessNamespace=True, securityContext={"seccompProfile": {"type": "RuntimeDefault"}}),
        READY,
    ),
    (
        pod("sidecar", initContainers=[container("true", "a"), container("sleep 9999", "b", restartPolicy="Always")]),
        READY,
    ),
    (
        pod(
            "restarted",
            container(
                "mkdir /data/ran || sleep 9999", volumeMounts=[{"name": "data", "mountPath": "/data", "subPath": "a"}]
            ),
            volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
            nodeName="",
        ),
        "'ready': True.*'restartCount': 1",
    ),
    (pod("unready", container(readinessProbe={"grpc": {"port": 1}})), "'running'"),
    (pod("starting", container(startupProbe=FAILS)), "'running'"),
    (pod("initializing", initContainers=[container(name="init")]), "'running'"),
    (pod("unconfigured", container(envFrom=[{"secretRef": {"name": "absent"}}])), "CreateContainerConfigError"),
    (pod("succeeded", container("true"), restartPolicy="Never"), "Succeeded"),
    (
        pod("failed", container("absent", terminationMessagePolicy="FallbackToLogsOnError"), restartPolicy="Never"),
        "'Failed'",
    ),
    (pod("overdue", activeDeadlineSeconds=1), "DeadlineExceeded"),
    (pod("rejected", container(resources={"requests": {"cpu": "999"}})), "OutOfcpu"),
)
OTHER_OBJECTS = (
    {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "users"}, "stringData": {"auth": "user:{PLAIN}right"}},
    {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}},
    },
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "web"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 8080}]},
    },
    {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": "web", "annotations": BASIC_AUTH},
        "spec": {"defaultBackend": {"service": {"name": "web", "port": {"number": 8080}}}},
    },
)


@pytest.fixture(scope="module")
def lab(store: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(Path(__file__).with_name("loopaudit")), prepend=os.pathsep)
        with raised("l", 1, 1, tmp_path_factory.mktemp("loop"), "--offline", store=store) as lab:
            lab.apply(*OTHER_OBJECTS, *(document for document, _ in PODS))
            eventually(lambda: "'ready': True" in str(statuses(lab)["gated"]), "the gated pod runs")
            gate = f'{{"status": {{"conditions": [{{"type": "{GATE}", "status": "True"}}]}}}}'
            lab.steer("patch", "pod", "gated", "--subresource=status", "-p", gate)
            eventually(lambda: have_settled(lab), "all pods have settled")
            yield lab


def statuses(lab: Lab) -> dict[str, Document]:
    return {each["metadata"]["name"]: each["status"] for each in lab.client.list("pods", namespace="default")}


def have_settled(lab: Lab) -> bool:
    current = statuses(lab)
    for document, pattern in PODS:
        status = current[document["metadata"]["name"]]
        assert re.search(pattern, str(status)), document["metadata"]["name"]
        if status["phase"] in ("Succeeded", "Failed"):
            assert {each["type"]: each["status"] for each in status["conditions"]}[
                "PodReadyToStartContainers"
            ] == "False"
    return True


def revisions(lab: Lab) -> dict[str, int]:
    return {each.name: each.metadata.revision for each in lab.client.list(Pod, namespace="default")}


def agent_log(lab: Lab) -> str:
    directory = lab.topology.host_directory(lab.topology.host(NODE))
    return "".join(path.read_text() for path in directory.glob("log/*.log"))


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=lambda number: number.name)
def test_an_agents_restart_changes_no_pods_status(lab: Lab, number: signal.Signals) -> None:
    time.sleep(1)  # a new timestamp must differ from the old one
    statuses_before = statuses(lab)
    revisions_before = revisions(lab)
    sessions = agent_log(lab).count(" is up")
    os.kill(lab.pid(NODE, "node"), number)
    eventually(lambda: agent_log(lab).count(" is up") > sessions, "the new agent has a session")
    lab.apply(pod("marker"))  # by the time that it is ready, the other pods have been set up and reported
    eventually(lambda: lab.client.get(Pod, "marker", "default").ready, "a new pod is ready")
    lab.steer("delete", "pod", "marker")
    assert statuses(lab) == statuses_before
    assert revisions(lab) == revisions_before, "a status changed, and changed back"


@pytest.mark.no_retry  # it deletes the lab's objects, and the log keeps each finding
def test_the_event_loop_does_not_touch_the_disk(lab: Lab) -> None:
    login = "curl --silent --include --noproxy '*' --user user:wrong http://127.0.0.1/"
    eventually(lambda: " 401 " in lab.on(NODE, login), "the agent checks a password")
    lab.steer("logs", "web", "--since=1h")
    lab.steer("exec", "-i", "web", "--", "cat", stdin="input")
    for page in ("metrics", "metrics/cadvisor", "stats/summary", "configz", "pods"):
        lab.steer("get", "--raw", f"/api/v1/nodes/{NODE}/proxy/{page}")
    sessions = agent_log(lab).count(" is up")
    lab.kill_process("control-1", "control")
    lab.kill_process(NODE, "containerd")
    eventually(lambda: agent_log(lab).count(" is up") > sessions, "the agent has reconnected")
    eventually(lambda: lab.steer("delete", "ingresses,pods,pvc", "--all"), "everything is deleted")
    log = agent_log(lab)
    assert "AUDITING THE LOOP" in log
    uses = dict(re.findall(r"^DISK ON LOOP (.*?): (.*)", log, re.MULTILINE))
    assert not uses, "\n".join(f"{callers}: {operation}" for callers, operation in uses.items())
    assert_no_traceback(lab)
