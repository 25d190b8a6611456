"""The life of one simulated pod, as a state machine without I/O.

    admission ─► sandbox and volumes ─► init containers, one by one ─► all containers ─► stop, sidecars last

Call `advance` when the pod or anything that its host reads has changed, and at the time that the last step asked for.
Then report `status` and the step's events.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from steersman.clock import rfc3339
from steersman.document import Document
from steersman.types.core import Container, Pod
from steersman_common.kubelet import backoff
from steersman_common.kubelet.amounts import allocated_pod, record_initial_amounts
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.obstacles import Step as Stage
from steersman_common.kubelet.phase import default_waiting_state, is_sidecar, outcome
from steersman_common.kubelet.rejections import READMISSION_S, back_off_message
from steersman_common.kubelet.state import ContainerLocal, PodLocal, Terminated, Waiting
from steersman_common.kubelet.status import LOW_ON_RESOURCE, REJECTED, deadline_failure, pod_status
from steersman_control.simulation.pods.container import SimulatedContainer
from steersman_control.simulation.pods.host import Host, NodeUse, PodEvent, Step
from steersman_control.simulation.pods.resize import SimulatedResize

EVICTION: Final = f"{LOW_ON_RESOURCE}: memory."


class SimulatedPod:
    """A pod on a simulated node.

    Attributes:
        containers: the containers that the pod has tried to start, by name.
        stopped: no container runs or will run, so a deleted pod may leave the store.
    """

    def __init__(self, pod: Pod, host: Host, *, ip: str, host_ip: str, node: NodeUse | None = None) -> None:
        start_time = pod.status.start_time or rfc3339(host.clock.now())
        self.local = PodLocal(uid=pod.uid, namespace=pod.namespace, name=pod.name, start_time=start_time)
        self.containers: dict[str, SimulatedContainer] = {}
        self.stopped = False
        self.ip = ip
        self._host_ip = host_ip
        self._assigned_at = host.clock.monotonic()
        self._stopping_since: float | None = None
        self._warnings: dict[str, str] = {}  # the last message, by reason
        self._node = node or NodeUse()
        self._first_status = pod.status
        self._admitted = False
        self._reject_at: float | None = None
        self._resize = SimulatedResize(pod, self.local, self._node)
        record_initial_amounts(pod, self.local)

    @property
    def stopping(self) -> bool:
        """Whether the pod has begun to stop, or has stopped."""
        return self._stopping_since is not None

    def advance(self, pod: Pod, host: Host) -> Step:
        """Do everything that is due."""
        step = Step(pod, host)
        if self._admitted and not self._must_stop(pod):
            self._resize.advance(step, self.containers)
        else:
            step.pod = allocated_pod(pod, self.local)
        if self.stopped:
            return step
        self._warn(step, "InvalidSimulation", host.warning(pod))
        self._check_for_failure(step)
        if not self._must_stop(pod) and self._is_admitted(step) and self._has_sandbox(step):
            self._run_containers(step)
        if self._must_stop(pod):
            self._stop(step)
        return step

    def release(self) -> None:
        """Give the pod's host ports and resources back to its node."""
        self._node.ports.release(self.local.uid)
        self._node.allocations.release(self.local.uid)

    def status(self, step: Step) -> Document:
        """Return the PodStatus after a step."""
        pod = step.pod
        if pod.spec.readiness_gates and not step.host.waits_for_gates:
            pod = replace(pod, spec=replace(pod.spec, readiness_gates=()))
        return pod_status(pod, self.local, host_ip=self._host_ip, now=step.timestamp)

    def _warn(self, step: Step, reason: str, message: str) -> None:
        """Record a warning, unless it is empty or has just been recorded."""
        if message and message != self._warnings.get(reason):
            step.events.append(PodEvent(reason, message, warning=True))
        self._warnings[reason] = message

    # --- running ---

    def _is_admitted(self, step: Step) -> bool:
        """Admit or reject a new pod. A controller's pods are rejected with the agent's back-off."""
        if self._admitted:
            return True
        node = self._node
        pod = replace(step.pod, status=self._first_status)  # our own reports say that it is scheduled
        rejection = step.host.obstacle(pod, (Stage.ADMISSION,), node.ports.of_others(pod))
        if rejection is None:
            node.ports.take(pod)
            node.allocations.give(pod)
            self._admitted = True
            return True
        if self._reject_at is None:
            delay_s = node.rejections.count(pod, rejection.reason, step.now)
            self._reject_at = step.now + delay_s
            if delay_s:
                self._warn(step, "BackOff", back_off_message(delay_s, rejection.message))
        if step.has_reached(self._reject_at):
            self.local.ended = (rejection.reason, REJECTED + rejection.message)
            self._warn(step, rejection.reason, rejection.message)
        else:
            step.has_reached(step.now + READMISSION_S)
        return False

    def _has_sandbox(self, step: Step) -> bool:
        local = self.local
        if local.sandbox_ready or not step.has_reached(self._assigned_at + step.host.start_s):
            return local.sandbox_ready
        obstacle = step.host.obstacle(step.pod, (Stage.FEATURES, Stage.SANDBOX, Stage.VOLUMES))
        local.unsupported = obstacle.message if obstacle is not None and obstacle.step is Stage.FEATURES else ""
        if obstacle is None:
            local.sandbox_ready, local.ip = True, self.ip
            step.host.started(step.pod)
        elif obstacle.step is Stage.SANDBOX:
            self._warn(step, obstacle.reason, f"Failed to create pod sandbox: {obstacle.message}")
        else:
            self._warn(step, obstacle.reason, obstacle.message)
        return local.sandbox_ready

    def _run_containers(self, step: Step) -> None:
        spec, local = step.pod.spec, self.local
        has_initialized = bool(local.containers) and not local.restarting
        for container_spec in spec.init_containers:
            container = self._advance_container(step, container_spec, local.init)
            is_through = bool(container.local.started) if is_sidecar(container_spec) else container.local.ready
            if self._restarts_all(step, container_spec) or not (is_through or has_initialized):
                return
        local.restarting = False
        for container_spec in spec.containers:
            self._advance_container(step, container_spec, local.containers)
            if self._restarts_all(step, container_spec):
                return
        for container_spec in spec.ephemeral_containers:
            self._advance_container(step, container_spec, local.ephemeral)

    def _advance_container(self, step: Step, spec: Container, states: dict[str, ContainerLocal]) -> SimulatedContainer:
        if spec.name not in self.containers:
            init, ephemeral = states is self.local.init, states is self.local.ephemeral
            waiting = Waiting("ContainerCreating") if ephemeral else default_waiting_state(step.pod)
            states[spec.name] = ContainerLocal(spec.name, image=spec.image, state=waiting)
            address = (self._host_ip if step.pod.spec.host_network else "") or self.ip
            self.containers[spec.name] = SimulatedContainer(states[spec.name], address, init=init, ephemeral=ephemeral)
        container = self.containers[spec.name]
        container.advance(step, spec)
        return container

    def _restarts_all(self, step: Step, spec: Container) -> bool:
        """Kill all containers if this one has just exited with a code that restarts them. Return whether it has."""
        container = self.containers[spec.name]
        ended = container.local.state
        if not isinstance(ended, Terminated) or container.local.done:
            return False
        if backoff.rule_action(spec, ended.exit_code) != "RestartAllContainers":
            return False
        self.local.restarting = True
        for name in (*self.local.containers, *self.local.init):
            self.containers[name].reset(step)
        return True

    # --- stopping ---

    def _check_for_failure(self, step: Step) -> None:
        """Fail the pod if its deadline has passed, or if a container's behaviour evicts it."""
        pod, host = step.pod, step.host
        if self._must_stop(pod):
            return
        deadline_s = pod.spec.active_deadline_seconds if host.enforces_deadlines else None
        if deadline_s is not None and step.has_reached(self._assigned_at + deadline_s):
            self.local.ended = deadline_failure(pod)
            step.events.append(PodEvent(*self.local.ended))
            return
        for spec in pod.spec.containers:
            state = self.local.containers.get(spec.name)
            if host.behavior(pod, spec, state.restart_count if state else 0).evict:
                self.local.ended = ("Evicted", EVICTION)
                self._warn(step, *self.local.ended)
                return

    def _must_stop(self, pod: Pod) -> bool:
        return pod.deleting or bool(outcome(pod, self.local))

    def _stop(self, step: Step) -> None:
        pod = step.pod
        if self._stopping_since is None:
            self._stopping_since = step.now
            self._node.ports.release(pod.uid)
        grace_s = pod.metadata.deletion_grace_period_seconds
        kill_at = self._stopping_since + (pod.spec.termination_grace_period_seconds if grace_s is None else grace_s)
        sidecars = [spec for spec in reversed(pod.spec.init_containers) if is_sidecar(spec)]
        specs = (*pod.spec.init_containers, *pod.spec.containers, *pod.spec.ephemeral_containers)
        groups = [[spec for spec in specs if spec not in sidecars], *([sidecar] for sidecar in sidecars)]
        for group in groups:
            started = [spec for spec in group if spec.name in self.containers]
            have_stopped = [self.containers[spec.name].stop(step, spec, kill_at) for spec in started]
            if not all(have_stopped):
                return
        self.stopped, self.local.sandbox_ready = True, False
        self.release()


def record_events(step: Step, recorder: EventRecorder) -> None:
    """Pass a step's events to its node's recorder."""
    init_names = {container.name for container in step.pod.spec.init_containers}
    for reason, message, warning, container in step.events:
        recorder.pod(step.pod, reason, message, warning=warning, container=container, init=container in init_names)
