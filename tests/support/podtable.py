"""One table of pods and resizes, with the statuses and events that an agent reports for them.

`tests/e2e/workloads/test_pod_table.py` runs it on a real node, and `tests/integration/testcluster/test_pod_table.py` on a
simulated one. Both expect the same, except where a row says that the image or the host decides.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import pytest

from steersman import ApiError, quantity
from steersman.document import Document
from steersman.sync import Client
from steersman.types import Node, Pod
from steersman_lab.drill.applications import BUSYBOX
from tests.support.patience import PATIENCE_S

POLL_S = 0.1
NODE = "node-1"
HOST_PORT = 18473
PROBE_DELAY_S = 3600


class Outcome(NamedTuple):
    """`reason` is the pod's or a container's waiting reason. A warning event has the reason `event`, and contains `text`."""

    phase: str
    reason: str = ""
    event: str = ""
    text: str = ""
    ready: bool = False


READY = Outcome("Running", ready=True)


@dataclass(frozen=True)
class Row:
    """A pod. `decided_by` says what a simulation cannot know, and then assumes to work."""

    outcome: Outcome
    container: Document = field(default_factory=dict)
    spec: Document = field(default_factory=dict)
    decided_by: str = ""


def rejected(reason: str, text: str) -> Outcome:
    return Outcome("Failed", reason, reason, text)


def no_sandbox(text: str) -> Outcome:
    return Outcome("Pending", "ContainerCreating", "FailedCreatePodSandBox", text)


def no_mount(text: str) -> Outcome:
    return Outcome("Pending", "ContainerCreating", "FailedMount", text)


def misconfigured(text: str) -> Outcome:
    return Outcome("Pending", "CreateContainerConfigError", "Failed", text)


def unhealthy(kind: str) -> Outcome:
    return Outcome(
        "Running", "", "Unhealthy", f"{kind} probe errored and resulted in unknown state: couldn't find port"
    )


def volume(**source: Any) -> Document:
    return {"volumes": [{"name": "v", **source}]}


def claim(name: str) -> Document:
    return volume(persistentVolumeClaim={"claimName": name})


def sysctl(name: str) -> Document:
    return {"securityContext": {"sysctls": [{"name": name, "value": "1"}]}}


def memory(limit: str) -> Document:
    return {"resources": {"limits": {"memory": limit}}}


def setting(key: str) -> Document:
    return {"env": [{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": key}}}]}


def sub_path(expression: str) -> Document:
    return {"volumeMounts": [{"name": "v", "mountPath": "/v", "subPathExpr": expression}]}


SLEEPER = {"name": "c", "image": BUSYBOX, "command": ["sleep", "3600"]}
MOUNT = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
DEVICE = {"volumeDevices": [{"name": "v", "devicePath": "/dev/v"}]}
HERE = {"nodeName": NODE}
NO_PORT = {"tcpSocket": {"port": "http"}, "periodSeconds": 1}
PORT = {"containerPort": 80, "hostPort": HOST_PORT}
POD_IP = {"env": [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]}
SERVER = {"command": ["httpd", "-f", "-p", "80"], "ports": [{"name": "http", "containerPort": 80}]}

# 22 common mistakes.
MISTAKES = {
    "no-config-map": Row(no_mount('configmap "missing" not found'), MOUNT, volume(configMap={"name": "missing"})),
    "no-key": Row(misconfigured("couldn't find key b in ConfigMap"), setting("b")),
    "no-secret": Row(misconfigured('secret "missing" not found'), {"envFrom": [{"secretRef": {"name": "missing"}}]}),
    "no-storage-class": Row(Outcome("Pending", "", "FailedScheduling"), MOUNT, claim("classless")),
    "invalid-image": Row(Outcome("Pending", "InvalidImageName", "InspectFailed"), {"image": "Upper/Case"}),
    "user-0": Row(
        misconfigured("runAsUser breaks non-root policy"), {"securityContext": {"runAsNonRoot": True, "runAsUser": 0}}
    ),
    "readiness-port": Row(unhealthy("Readiness"), {"readinessProbe": NO_PORT}),
    "memory-512m": Row(no_sandbox("Failed to create pod sandbox: the pod's memory limit of 1 bytes"), memory("512m")),
    "memory-512": Row(no_sandbox("memory limit of 512 bytes is too low"), memory("512")),
    "windows": Row(rejected("PodOSNotSupported", "doesn't match node OS"), spec={"os": {"name": "windows"}}),
    "long-fqdn": Row(
        no_sandbox("is too long"), spec={"hostname": "h" * 50, "subdomain": "s" * 30, "setHostnameAsFQDN": True}
    ),
    "unset-sub-path": Row(misconfigured("missing value for UNSET"), sub_path("$(UNSET)"), volume(emptyDir={})),
    "files-as-device": Row(no_mount("has volumeMode Filesystem, but is specified in"), DEVICE, claim("files")),
    "too-much-cpu": Row(rejected("OutOfcpu", "enough capacity"), {"resources": {"requests": {"cpu": "999"}}}, HERE),
    "taken-host-port": Row(rejected("NodePorts", "didn't have free ports"), {"ports": [PORT]}, HERE),
    "probe-delay": Row(
        Outcome("Running"), {"readinessProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": PROBE_DELAY_S}}
    ),
    "unsafe-sysctl": Row(rejected("SysctlForbidden", "not allowlisted"), spec=sysctl("net.core.somaxconn")),
    "no-csi-driver": Row(no_mount("not found in the list of registered"), MOUNT, volume(csi={"driver": "no.test"})),
    "no-handler": Row(no_sandbox(""), spec={"runtimeClassName": "table-unknown"}, decided_by="the host's runtimes"),
    "no-host-path": Row(
        no_mount("hostPath type check failed"),
        MOUNT,
        volume(hostPath={"path": "/no/such/directory", "type": "Directory"}),
        decided_by="the host's files",
    ),
    "root-image": Row(
        misconfigured("will run as root"), {"securityContext": {"runAsNonRoot": True}}, decided_by="the image's user"
    ),
    "failing-command": Row(
        Outcome("Failed"), {"command": ["false"]}, {"restartPolicy": "Never"}, decided_by="the image's program"
    ),
}
ROWS = MISTAKES | {
    "selector": Row(rejected("NodeAffinity", "didn't match"), spec=HERE | {"nodeSelector": {"disk": "gold"}}),
    "too-much-memory": Row(rejected("OutOfmemory", "enough capacity"), memory("1Pi"), HERE),
    "startup-port": Row(unhealthy("Startup"), {"startupProbe": NO_PORT}),
    "sidecar-port": Row(
        unhealthy("Startup")._replace(phase="Pending", reason="PodInitializing"),
        spec={"initContainers": [SLEEPER | {"name": "side", "restartPolicy": "Always", "startupProbe": NO_PORT}]},
    ),
    "hook-port": Row(
        Outcome("Failed", "", "FailedPostStartHook", "couldn't find port"),
        {"lifecycle": {"postStart": {"httpGet": {"port": "http"}}}},
        {"restartPolicy": "Never"},
    ),
    "one-tiny-container": Row(
        Outcome("Pending", "CreateContainerError", "Failed", "container's memory limit of 512 bytes"),
        spec={"containers": [SLEEPER | memory("512"), SLEEPER | {"name": "unlimited"}]},
    ),
    "no-claim": Row(no_mount('persistentvolumeclaim "missing" not found'), MOUNT, HERE | claim("missing")),
    "git-repo": Row(
        Outcome("Pending", "UnsupportedFeature", "UnsupportedFeature"), MOUNT, volume(gitRepo={"repository": "x"})
    ),
    # These resemble the rows above, and must run.
    "plain": Row(READY),
    "key": Row(READY, setting("a")),
    "optional-secret": Row(READY, MOUNT, volume(secret={"secretName": "missing", "optional": True})),
    "unmounted-secret": Row(READY, spec=volume(secret={"secretName": "missing"})),
    "user-1000": Row(READY, {"securityContext": {"runAsNonRoot": True, "runAsUser": 1000}}),
    "named-port": Row(READY, SERVER | {"readinessProbe": NO_PORT}),
    "liveness-port": Row(READY, {"livenessProbe": NO_PORT}),
    "memory-64mi": Row(READY, memory("64Mi")),
    "linux": Row(READY, spec=HERE | {"os": {"name": "linux"}, "nodeSelector": {"kubernetes.io/os": "linux"}}),
    "address-sub-path": Row(READY, POD_IP | sub_path("$(IP)"), volume(emptyDir={})),
    "service-sub-path": Row(READY, sub_path("$(KUBERNETES_SERVICE_PORT)"), volume(emptyDir={})),
    "claim": Row(READY, MOUNT, claim("data")),
    "other-protocol": Row(READY, {"ports": [PORT | {"protocol": "UDP"}]}, HERE),
    "safe-sysctl": Row(READY, spec=sysctl("net.ipv4.tcp_syncookies")),
}


def pod(name: str, container: Document, spec: Document) -> Document:
    body = {"containers": [SLEEPER | container], "terminationGracePeriodSeconds": 0, **spec}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": body}


def _claim(name: str, **spec: Any) -> Document:
    spec |= {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


RUNTIME_CLASS = {
    "apiVersion": "node.k8s.io/v1",
    "kind": "RuntimeClass",
    "metadata": {"name": "table-unknown"},
    "handler": "unknown",
}


def create_all(client: Client, namespace: str) -> None:
    """Create the table's pods, and the objects that they need. The caller deletes `RUNTIME_CLASS`."""
    client.create(RUNTIME_CLASS)
    for document in (
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"a": "1"}},
        _claim("classless", storageClassName="missing"),
        _claim("files"),
        _claim("data"),
        pod("port-holder", {"ports": [PORT]}, HERE),
    ):
        client.create(document, namespace=namespace)
    client.wait(Pod, "port-holder", "Ready", namespace, timeout=PATIENCE_S)
    for name, row in ROWS.items():
        client.create(pod(name, row.container, row.spec), namespace=namespace)


def observe(client: Client, namespace: str, name: str, expected: Outcome) -> Outcome:
    """Return a pod's outcome. Its event is the expected one, or else all warnings."""
    current = client.get(Pod, name, namespace)
    waiting = [status.state.waiting.reason for status in current.status.container_statuses if status.state.waiting]
    outcome = Outcome(current.status.phase, current.status.reason or next(iter(waiting), ""), ready=current.ready)
    if not expected.event:
        return outcome
    warnings = [(event["reason"], event["message"]) for event in _events(client, namespace, name, "type=Warning")]
    if any(reason == expected.event and expected.text in message for reason, message in warnings):
        return outcome._replace(event=expected.event, text=expected.text)
    return outcome._replace(text=str(warnings))


def assert_outcome(client: Client, namespace: str, name: str, expected: Outcome) -> None:
    _assert_eventually(lambda: observe(client, namespace, name, expected), expected)


def _events(client: Client, namespace: str, name: str, selector: str) -> list[Document]:
    return list(client.list("events", namespace, fields=f"involvedObject.name={name},{selector}"))


def _assert_eventually(look: Callable[[], object], expected: object) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while (seen := look()) != expected and time.monotonic() < deadline:
        time.sleep(POLL_S)
    assert seen == expected, f"expected {expected}, but saw {seen}"


class Resized(NamedTuple):
    """The CPU that a container runs with in millicores, the reasons of its resize conditions, and its restarts."""

    millicores: int
    conditions: tuple[str, ...] = ()
    restarts: int = 0


class Resizes:
    """Scenarios of resizes. Each method asserts what the pod shows after each step."""

    SCENARIOS = ("in_place", "with_restart", "infeasible", "deferred")

    def __init__(self, client: Client, namespace: str) -> None:
        self._client = client
        self._namespace = namespace
        self._node_millicores = quantity.amount("cpu", client.get(Node, NODE).status.allocatable["cpu"])

    def in_place(self) -> None:
        self._start("in-place", 10)
        self._resize("in-place", 20, Resized(20), "ResizeCompleted")

    def with_restart(self) -> None:
        self._start("restart", 10, resizePolicy=[{"resourceName": "cpu", "restartPolicy": "RestartContainer"}])
        self._resize("restart", 20, Resized(20, restarts=1), "ResizeCompleted")

    def infeasible(self) -> None:
        self._start("infeasible", 10)
        with pytest.raises(ApiError, match="node didn't have enough allocatable resources"):
            self._resize("infeasible", self._node_millicores + 1, Resized(10), "")

    def deferred(self) -> None:
        most = self._node_millicores * 6 // 10
        self._start("neighbour", most)
        self._start("deferred", 10)
        self._resize("deferred", most, Resized(10, ("Deferred",)), "ResizeDeferred")
        self._client.delete(Pod, "neighbour", self._namespace)
        _assert_eventually(lambda: self._look("deferred"), Resized(most))

    def _start(self, name: str, millicores: int, **fields: Any) -> None:
        fields["resources"] = {"requests": {"cpu": f"{millicores}m"}}
        self._client.create(pod(name, fields, HERE), namespace=self._namespace)
        self._client.wait(Pod, name, "Ready", self._namespace, timeout=PATIENCE_S)

    def _resize(self, name: str, millicores: int, expected: Resized, event: str) -> None:
        container = {"name": "c", "resources": {"requests": {"cpu": f"{millicores}m"}}}
        patch = {"spec": {"containers": [container]}}
        self._client.patch(Pod, name, patch, self._namespace, subresource="resize", format="strategic")
        _assert_eventually(lambda: self._look(name), expected)
        _assert_eventually(lambda: bool(_events(self._client, self._namespace, name, f"reason={event}")), True)

    def _look(self, name: str) -> Resized:
        status = self._client.get("pods", name, self._namespace)["status"]
        (container,) = status["containerStatuses"]
        resizes = [condition for condition in status["conditions"] if condition["type"].startswith("PodResize")]
        return Resized(
            quantity.amount("cpu", container["resources"]["requests"]["cpu"]),
            tuple(condition.get("reason", "") for condition in resizes),
            container["restartCount"],
        )
