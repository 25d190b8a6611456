"""Resizes a simulated pod with the agent's decisions (`steersman_common.kubelet.resizing`). New limits apply at once."""

from __future__ import annotations

from collections.abc import Mapping

from steersman.types.core import Pod
from steersman_common.kubelet import resizing
from steersman_common.kubelet.amounts import allocated_pod
from steersman_common.kubelet.state import PodLocal
from steersman_common.kubelet.status import RESIZE_IN_PROGRESS, RESIZE_PENDING
from steersman_control.simulation.pods.container import SimulatedContainer
from steersman_control.simulation.pods.host import NodeUse, PodEvent, Step


class SimulatedResize:
    """The resizes of one pod. It remembers the last request, which another pod's step may retry."""

    def __init__(self, pod: Pod, local: PodLocal, node: NodeUse) -> None:
        self._desired = pod
        self._local = local
        self._node = node
        self._allocatable: Mapping[str, str] = {}
        self._timestamp = local.start_time
        self._events: list[PodEvent] = []

    def advance(self, step: Step, containers: Mapping[str, SimulatedContainer]) -> None:
        """Allocate and apply the resources that `step.pod` asks for. Afterwards, it has the allocated resources."""
        local = self._local
        self._desired = step.pod
        self._timestamp = step.timestamp
        if RESIZE_PENDING in local.resizes or allocated_pod(step.pod, local) is not step.pod:
            self._allocatable = step.host.allocatable(step.pod)
            self._allocate()
        step.pod = allocated_pod(step.pod, local)
        step.events += self._events
        self._events.clear()
        if RESIZE_IN_PROGRESS in local.resizes:
            self._apply(step, containers)

    def _allocate(self) -> None:
        decision = resizing.allocate(
            self._desired, self._local, self._node.allocations, self._allocatable, self._timestamp, self._retry
        )
        if decision.event is not None:
            self._events.append(PodEvent(*decision.event))

    def _retry(self) -> None:
        self._allocate()
        self._node.resized.add(self._desired.key)

    def _apply(self, step: Step, containers: Mapping[str, SimulatedContainer]) -> None:
        pod_level = step.pod.spec.resources
        is_complete = True
        for spec, state in resizing.outdated_containers(step.pod, self._local):
            if resizing.needs_restart(spec, pod_level, state):
                containers[spec.name].renew(step, resizing.restart_message(spec))
                is_complete = False
            else:
                state.applied, state.applied_pod_level = spec.resources, pod_level
        if not is_complete:
            return
        self._local.applied_pod_level = pod_level
        if event := resizing.finish(self._desired, self._local):
            step.events.append(PodEvent(*event))
