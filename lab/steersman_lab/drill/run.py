"""Runs one drill: checks the cluster's health, injects a fault, and waits for recovery."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from steersman import ApiError, Client
from steersman.clock import SystemClock, SystemEntropy
from steersman.document import Document
from steersman.types import Node, Pod
from steersman.v1 import streams_pb2 as pb
from steersman_cli.machine.progress import Progress
from steersman_lab.drill import fullnode, lostdisk, poweroff, requests, restorebackup, verdict
from steersman_lab.drill.applications import deployment, pod, service, stateful_set
from steersman_lab.drill.drills import DRILLS, Scene
from steersman_lab.drill.hosts import Hosts
from steersman_lab.drill.verdict import Verdict
from steersman_lab.drill.watchers import InstanceCounter, Writer
from steersman_lab.patience import patience
from steersman_lab.topology import LabError, Topology

POLL_S: Final = 0.25
SETTLED_S: Final = 2.0  # how long the other nodes need to react after a node is marked as lost
STEADY_S: Final = 5.0  # time of continuous health that counts as recovered; longer than a dead connection looks alive
REQUEST_S: Final = 10  # client timeout; long enough for a busy machine
SINGLETON_SLEEP_S: Final = 31_536_000  # about a year, which gives the singleton pod a unique command line
WEB: Final = "hostname >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"

CLOCK = SystemClock()
LAB_DRILLS: Final = {drill.NAME: drill.run for drill in (fullnode, lostdisk, poweroff, restorebackup)}


class _Applications:
    """The test workloads: a Service with its pods, a client on each node, and a singleton pod."""

    def __init__(self, client: Client, namespace: str, image: str, singleton_marker: str) -> None:
        self.nodes = [node.name for node in client.list(Node) if not node.spec.taints]
        self.namespace = namespace
        self._client = client
        self._count = 2 * len(self.nodes)

        def containers(script: str, **more: Any) -> list[Document]:
            return [{"name": "c", "image": image, "command": ["sh", "-c", script], **more}]

        web = containers(WEB, readinessProbe={"tcpSocket": {"port": 8080}, "periodSeconds": 1})
        visitor = containers(requests.visitor("http://web/", REQUEST_S))
        documents = [
            deployment("web", self._count, containers=web),
            service("web"),
            stateful_set("one", 1, containers=containers(f"exec sleep {singleton_marker}")),
            *(pod(f"client-{node}", node=node, containers=visitor) for node in self.nodes),
        ]
        client.apply(documents, namespace=namespace, check=True)

    def problem(self) -> str:
        """Return why the workloads are not all ready and reachable, or "". Raises ApiError."""
        ready = [item for item in self._client.list(Pod, self.namespace) if item.ready and not item.deleting]
        missing = self._count + 1 + len(self.nodes) - len(ready)
        if missing > 0:
            return f"{missing} pods of {self.namespace} are not Ready"
        unserved = [node for node in self.nodes if not self._log(node, tail_lines=1).startswith("ok ")]
        return f"the Service web in {self.namespace} is not reachable from {', '.join(unserved)}" if unserved else ""

    def singleton_node(self) -> str:
        return self._client.get(Pod, "one-0", self.namespace).spec.node_name

    def requests(self, node: str, start: float) -> requests.Requests | None:
        """Return the results of a node's client requests since `start`. Raises ApiError."""
        return requests.since(self._log(node).splitlines(), start)

    def _log(self, node: str, tail_lines: int | None = None) -> str:
        request = pb.LogsRequest(namespace=self.namespace, pod=f"client-{node}", tail_lines=tail_lines)
        return b"".join(self._client.logs(request)).decode(errors="replace")


@contextmanager
def _own_namespace(client: Client) -> Iterator[str]:
    """Create a namespace for the drill's workloads, and delete it afterwards."""
    namespace = f"drill-{SystemEntropy().suffix(6)}"
    client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
    try:
        yield namespace
    finally:
        with suppress(ApiError):  # if the cluster is still down, do not hide the drill's own exception
            client.delete("namespaces", namespace)


def _problem(client: Client) -> str:
    """Describe the cluster's first problem, or return "" if it is healthy. Raises ApiError."""
    status = client.cluster_status(timeout=2.0)
    if not status.leader:
        return "there is no leader"
    for member in status.members:
        if not member.reachable or member.problem:
            return f"{member.name} {member.problem or 'cannot be reached'}"
    unready = [node.name for node in client.list(Node) if not node.ready]
    return f"not Ready: {', '.join(unready)}" if unready else ""


def _wait_until_healthy(hosts: Hosts, client: Client, applications: _Applications) -> float:
    """Wait until the cluster is healthy, and return the seconds that took. Raises LabError on timeout.

    The cluster must stay healthy for STEADY_S, because a member's failure is detected with a delay.
    """
    began, limit = CLOCK.monotonic(), patience(60.0)
    healthy_since: float | None = None
    while True:
        try:
            problem = _problem(client) or applications.problem()
        except ApiError as error:
            problem = error.message
        now = CLOCK.monotonic()
        if problem:
            healthy_since = None
        elif healthy_since is None:
            healthy_since = now
        elif now - healthy_since >= STEADY_S:
            return healthy_since - began
        if problem and now - began > limit:
            raise LabError(f"the cluster {hosts.name!r} is still unhealthy after {now - began:.0f} s: {problem}")
        time.sleep(POLL_S)


def _containers(client: Client) -> dict[str, tuple[str, str]]:
    """Return the node and the container ID of each running container. Raises ApiError."""
    return {
        f"{pod.namespace}/{pod.name}/{status.name}": (pod.spec.node_name, str(status.container_id))
        for pod in client.list(Pod, "")
        for status in pod.status.container_statuses
        if status.state.running is not None and not pod.deleting
    }


class _Run:
    """One drill."""

    def __init__(self, name: str, hosts: Hosts, client: Client, seconds: float) -> None:
        self._name = name
        self._drill = DRILLS[name]
        self._hosts = hosts
        self._client = client
        self._seconds = seconds
        self._fault = ""
        self._interrupted = False
        self._noticed = 0.0  # monotonic time by which the cluster had reacted to the unreachable node

    def run(self, write_client: Client, image: str, progress: Progress) -> Verdict:
        singleton_marker = str(SINGLETON_SLEEP_S + int(CLOCK.now().timestamp()) % 1_000_000)
        with _own_namespace(self._client) as namespace:
            applications = _Applications(self._client, namespace, image, singleton_marker)
            _wait_until_healthy(self._hosts, self._client, applications)
            progress("the test workloads are ready: a Service with clients on every node, and a StatefulSet")
            victim = applications.singleton_node()
            leader = self._client.cluster_status().leader
            scene = Scene(self._hosts, self._client, leader, victim)
            before, began = _containers(self._client), CLOCK.monotonic()
            with InstanceCounter(self._hosts, singleton_marker) as instances:
                with Writer(write_client, applications.namespace) as writer:
                    self._inject_fault(scene, progress)
                    progress("interrupted: the fault was removed" if self._interrupted else "the fault was removed")
                    recovered = _wait_until_healthy(self._hosts, self._client, applications)
                    time.sleep(SETTLED_S)  # observe late effects of removing the fault
                lost = writer.lost()
            after = _containers(self._client)
            failed_node = victim if self._drill.takes_node else ""
            watched = {name: start for name, start in before.items() if name in after and start[0] != failed_node}
            restarted = sorted(name for name, start in watched.items() if after[name] != start)
            return Verdict(
                self._name,
                self._hosts.name,
                self._fault,
                round(CLOCK.monotonic() - began, 1),
                self._interrupted,
                (
                    verdict.writes(len(writer.acknowledged), len(lost), writer.longest_s),
                    verdict.places(instances.most),
                    self._service(applications, began, failed_node),
                    verdict.containers(len(watched), restarted),
                    verdict.recovery(recovered),
                ),
            )

    def _inject_fault(self, scene: Scene, progress: Progress) -> None:
        """Keep the fault for its duration, or until it is interrupted."""
        try:
            with self._drill.fault(scene) as self._fault:
                progress(f"{self._fault}, for {self._seconds:g} s")
                ends = CLOCK.monotonic() + self._seconds
                while (left := ends - CLOCK.monotonic()) > 0:
                    if self._drill.takes_node and not self._noticed and self._lost(scene.node):
                        self._noticed = CLOCK.monotonic() + SETTLED_S
                        progress(f"the cluster detected that {scene.node} is unreachable")
                    time.sleep(min(left, POLL_S))
        except KeyboardInterrupt:
            self._interrupted = True

    def _lost(self, node: str) -> bool:
        try:
            return not self._client.get(Node, node, timeout=1.0).ready
        except ApiError:
            return False

    def _service(self, applications: _Applications, began: float, failed_node: str) -> verdict.Promise:
        """Evaluate the requests from all nodes except the failed node."""
        noticed = self._noticed or (CLOCK.monotonic() if failed_node else began)
        sent, failed, explained, longest = 0, 0, 0, 0.0
        for node in applications.nodes:
            clock_offset = self._hosts.uptime(node) - CLOCK.monotonic()  # the client reports times as uptime
            report = None if node == failed_node else applications.requests(node, began + clock_offset)
            if report is None:
                continue
            failed_before_detection = (
                sum(answer.began < noticed + clock_offset for answer in report.failures) if failed_node else 0
            )
            sent, failed, explained = (
                sent + report.sent,
                failed + report.failed - failed_before_detection,
                explained + failed_before_detection,
            )
            longest = max(longest, report.longest_s)
        return verdict.service(sent, explained, failed, longest)


def run(
    name: str, hosts: Hosts, connect: Callable[[], Client], seconds: float, image: str, progress: Progress
) -> Verdict:
    """Run a drill. `image` is the busybox image for its pods.

    Raises:
        LabError: the cluster is unhealthy at the start, does not recover, or does not meet the drill's requirements.
    """
    if DRILLS[name].takes_node and len(hosts.nodes) < 2:
        raise LabError(
            f"{name} takes one node down, and this cluster has only {len(hosts.nodes)}: add a node first (in a "
            "lab: `steer lab add-host`)"
        )
    with connect() as client, connect() as write_client:
        try:
            problem = _problem(client)
        except ApiError as error:
            problem = error.message
        if problem:
            raise LabError(f"the cluster {hosts.name!r} must be healthy before a drill: {problem}")
        return _Run(name, hosts, client, seconds).run(write_client, image, progress)


def run_on_lab(name: str, topology: Topology, connect: Callable[[], Client], image: str, progress: Progress) -> Verdict:
    """Run one of `LAB_DRILLS`. `image` is the busybox image for its pods. Raises ApiError, LabError."""
    with connect() as client, _own_namespace(client) as namespace:
        try:
            return LAB_DRILLS[name](topology, client, namespace, image, progress)
        except KeyboardInterrupt:
            return Verdict(name, topology.name, "", 0.0, True, ())
