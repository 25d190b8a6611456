"""The methods with which a test steers simulated pods and nodes.

The methods for one pod add a rule for it (`steersman_control.testcluster.rules`), and wait until its status shows the effect.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Self

from steersman._testing.protocol import LOST
from steersman.document import Document
from steersman.errors import ApiError
from steersman.selectors import from_labels
from steersman.types.core import ContainerStatus, Namespace, Node, Pod

if TYPE_CHECKING:
    from steersman.sync import Client

TIMEOUT_S: Final = 30.0  # the effects take a fraction of a second, unless the pod is stuck
UNREADY_TAINTS: Final = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")


class Override:
    """A paused controller, a forwarded Service or a rule. It applies until `remove`, the end of its `with` block, or a reset."""

    def __init__(self, remove: Callable[[], object]) -> None:
        self._remove = remove

    def remove(self) -> None:
        """Undo the override."""
        self._remove()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()


class PodRule(Override):
    """A rule from `Cluster.simulate_pods`. Once it is removed, pods that have not finished recover at once."""


class Steering:
    """A base class of `Cluster`. On a cluster with real nodes, its methods raise NotSimulatedError."""

    if TYPE_CHECKING:

        @property
        def client(self) -> Client: ...

        def _call(self, name: str, /, **arguments: Any) -> Any:
            """Call a function of the cluster's process. Raises ApiError, NotSimulatedError."""

    def simulate_pods(
        self,
        namespace: str,
        *,
        labels: str | Mapping[str, str] = "",
        image: str = "",
        container: str = "",
        first_runs: int | None = None,
        exit_code: int | None = None,
        run_seconds: float | None = None,
        keep_running: bool = False,
        reason: str | None = None,
        message: str | None = None,
        ready: bool | None = None,
        log: str = "",
        pull_error: bool | None = None,
        stop_seconds: float | None = None,
    ) -> PodRule:
        """Decide what the containers of present and future pods do. A later rule overrides an earlier one.

        Args:
            namespace: The pods' namespace, or "*" for all. If it does not exist yet, you get a warning.
            labels: A label selector for the pods, or labels that they must have.
            image: Only containers with this image. `*` matches any text.
            container: Only containers with this name. Init containers need `container` or `image`.
            first_runs: Only this many runs of each container. Later restarts ignore the rule.
            exit_code: Exit with this code. The pod's restart policy decides what happens then.
            run_seconds: The time until the exit.
            keep_running: Do not exit, even in a Job.
            reason: The reason of the exit, such as "OOMKilled".
            message: The termination message.
            ready: Whether the container is ready while it runs.
            log: Text that each run prints.
            pull_error: The image cannot be pulled.
            stop_seconds: The time from the stop signal to the exit, at most the grace period.
        """
        fields = {
            "labels": labels if isinstance(labels, str) else str(from_labels(labels)),
            "image": image,
            "container": container,
            "firstRuns": first_runs,
            "exitCode": exit_code,
            "runSeconds": run_seconds,
            "keepRunning": keep_running,
            "reason": reason,
            "message": message,
            "ready": ready,
            "log": log,
            "pullError": pull_error,
            "stopSeconds": stop_seconds,
        }
        if not namespace:
            raise ValueError('name a namespace, or use "*" for all')
        number = self._call("add_rule", namespace=namespace, fields=fields)
        if namespace != "*" and not self.client.list(Namespace, fields=f"metadata.name={namespace}"):
            warnings.warn(f"the namespace {namespace} does not exist, so the rule matches no pod yet", stacklevel=2)
        return PodRule(lambda: self._call("remove_rule", number=number))

    def finish_pod(self, name: str, namespace: str | None = None) -> None:
        """Let a pod's containers exit with 0, and wait until it has succeeded."""
        pod = self._started_pod(name, namespace)
        if pod.spec.restart_policy == "Always":
            raise ValueError(f"pod {name} has the restartPolicy Always, so it cannot finish")
        self._steer(pod, "finish", {"exitCode": 0, "runSeconds": 0}, lambda pod: pod.finished)

    def fail_pod(self, name: str, namespace: str | None = None, *, exit_code: int = 1) -> None:
        """Let a pod's containers exit, and wait until it has failed. A pod that would restart them is evicted."""
        if exit_code == 0:
            raise ValueError("a pod does not fail with the exit code 0: use `finish_pod`")
        pod = self._started_pod(name, namespace)
        fields = {"exitCode": exit_code, "runSeconds": 0, "evict": pod.spec.restart_policy != "Never"}
        self._steer(pod, "fail", fields, lambda pod: pod.finished)

    def crash_pod(
        self, name: str, namespace: str | None = None, *, container: str = "", exit_code: int = 1, once: bool = False
    ) -> None:
        """Let a container crash at every start, and wait for CrashLoopBackOff. With `once`, wait for its restart.

        `container` defaults to the pod's first. If the restart policy allows no restart, this waits for the exit.
        """
        pod = self._started_pod(name, namespace, container)
        before = _status(pod, container)
        assert before is not None
        fields: Document = {"container": before.name, "exitCode": exit_code, "runSeconds": 0, "ready": False}
        if once:
            fields["firstRuns"] = before.restart_count + 1
        is_regular = any(spec.name == before.name for spec in pod.spec.containers)
        policy = pod.spec.restart_policy
        stays_down = is_regular and (policy == "Never" or (policy == "OnFailure" and exit_code == 0))

        def has_crashed(pod: Pod) -> bool:
            status = _status(pod, before.name)
            if status is None or pod.finished:
                return True
            if stays_down:
                return status.state.terminated is not None
            if once:
                return status.restart_count > before.restart_count
            return status.state.waiting is not None and status.state.waiting.reason == "CrashLoopBackOff"

        self._steer(pod, "crash", fields, has_crashed)

    def set_pod_ready(self, name: str, namespace: str | None = None, *, ready: bool, container: str = "") -> None:
        """Make the readiness of a running container, by default the pod's first, fail or succeed from now on."""
        pod = self._started_pod(name, namespace, container)
        container = container or pod.spec.containers[0].name

        def has_changed(pod: Pod) -> bool:
            status = _status(pod, container)
            return status is None or status.state.running is None or status.ready == ready

        self._steer(pod, "change its readiness", {"container": container, "ready": ready}, has_changed)

    def recover_pod(self, name: str, namespace: str | None = None) -> None:
        """Exempt a pod from all earlier rules, and wait until its containers are ready. The back-off is skipped."""
        pod = self._unfinished_pod(name, namespace)

        def has_recovered(pod: Pod) -> bool:
            condition = pod.condition("ContainersReady")
            return pod.finished or (condition is not None and condition.status == "True")

        self._steer(pod, "recover", {"container": "*", "healthy": True}, has_recovered)

    def print_log(self, name: str, namespace: str | None = None, *, text: str, container: str = "") -> None:
        """Add lines to the log of a running container, by default the pod's first."""
        pod = self._started_pod(name, namespace, container)
        container = container or pod.spec.containers[0].name
        self._call("print_log", namespace=pod.namespace, name=name, container=container, text=text)

    def add_node(
        self,
        name: str = "",
        *,
        labels: Mapping[str, str] | None = None,
        taints: Iterable[Document] = (),
        resources: Mapping[str, str] | None = None,
    ) -> str:
        """Add a node, wait until it accepts pods, and return its name. The default is the first free `node-N`.

        `resources` overrides or extends its capacity, as in `{"cpu": "2", "example.com/gpu": "1"}`.
        """
        added: str = self._call(
            "add_node", name=name, labels=dict(labels or {}), taints=list(taints), resources=dict(resources or {})
        )
        self.client.wait(Node, added, _accepts_pods, timeout=TIMEOUT_S)
        return added

    def lose_node(self, name: str) -> None:
        """Simulate a power loss, and wait until the node is not ready.

        Its pods are replaced as in a real cluster. Those of a StatefulSet or with a ReadWriteOnce volume stay until
        the node has the taint `node.kubernetes.io/out-of-service`.
        """
        self._call("steer")
        self.client.patch(Node, name, {"metadata": {"annotations": {LOST: "true"}}})
        self.client.wait(Node, name, lambda node: not node.ready, timeout=TIMEOUT_S)

    def recover_node(self, name: str) -> None:
        """Bring a lost node back, and wait until it accepts pods."""
        self._call("steer")
        self.client.patch(Node, name, {"metadata": {"annotations": {LOST: None}}})
        self.client.wait(Node, name, _accepts_pods, timeout=TIMEOUT_S)

    def _unfinished_pod(self, name: str, namespace: str | None) -> Pod:
        self._call("steer")
        try:
            pod = self.client.get(Pod, name, namespace)
        except ApiError as error:
            error.add_note(f"in the namespace {namespace or 'default'}")
            raise
        if pod.finished:
            raise ValueError(
                f"pod {name} has already finished: call `simulate_pods` before the pod is created, for example with "
                "keep_running=True"
            )
        return pod

    def _started_pod(self, name: str, namespace: str | None, container: str = "") -> Pod:
        """Return a pod once a container, by default its first, has started."""
        pod = self._unfinished_pod(name, namespace)
        specs = (*pod.spec.containers, *pod.spec.init_containers, *pod.spec.ephemeral_containers)
        names = [spec.name for spec in specs]
        if container and container not in names:
            raise ValueError(f"pod {name} has no container {container}: choose one of {', '.join(names)}")

        def has_started(pod: Pod) -> bool:
            status = _status(pod, container)
            return pod.finished or (status is not None and bool(status.container_id))

        self._wait(pod, "start", has_started)
        return self._unfinished_pod(name, namespace)

    def _steer(self, pod: Pod, goal: str, fields: Document, is_reached: Callable[[Pod], bool]) -> None:
        self._call("add_rule", namespace=pod.namespace, fields=fields, uid=pod.uid)
        self._wait(pod, goal, is_reached)

    def _wait(self, pod: Pod, goal: str, is_reached: Callable[[Pod], bool]) -> None:
        """Wait until a pod meets a condition or is gone, because its controller may delete it at once."""
        fields = f"metadata.name={pod.name}"
        listed = self.client.list(Pod, pod.namespace, fields=fields)
        if all(current.uid != pod.uid or is_reached(current) for current in listed):
            return
        with suppress(TimeoutError):
            for event in self.client.watch(
                Pod, pod.namespace, fields=fields, revision=listed.revision, timeout=TIMEOUT_S
            ):
                if event.type == "DELETED" or is_reached(event.object):
                    return
        raise TimeoutError(f"pod {pod.key} did not {goal} within {TIMEOUT_S:g} s: `steer why` explains its state")


def _status(pod: Pod, container: str) -> ContainerStatus | None:
    """Return the status of a container, by default of the pod's first."""
    name, status = container or pod.spec.containers[0].name, pod.status
    statuses = (*status.container_statuses, *status.init_container_statuses, *status.ephemeral_container_statuses)
    return next((entry for entry in statuses if entry.name == name), None)


def _accepts_pods(node: Node) -> bool:
    return node.ready and all(taint.key not in UNREADY_TAINTS for taint in node.spec.taints)
