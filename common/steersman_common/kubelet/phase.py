"""Derives a pod's phase from the agent's local state. Pure.

A pod's `outcome` is known once its regular containers have exited for good, an init container has failed, or the agent has
ended it. Its `phase` shows that outcome only after all containers have stopped, including sidecars. Clients rely on that:
a Job is complete when its pods have succeeded, and controllers delete a failed pod without a grace period.

Sources: getPhase and mergePodStatus in k8s.io/kubernetes/pkg/kubelet.
"""

from __future__ import annotations

from steersman.types.core import Container, Pod
from steersman_common.kubelet.state import ContainerLocal, PodLocal, Running, Waiting

FINISHED = ("Succeeded", "Failed")  # phases


def is_sidecar(container: Container) -> bool:
    """Whether an init container runs beside the others instead of before them (KEP-753)."""
    return container.restart_policy == "Always"


def default_waiting_state(pod: Pod) -> Waiting:
    """Return the state of a container that has not been started yet."""
    return Waiting("PodInitializing" if pod.spec.init_containers else "ContainerCreating")


def incomplete_init_containers(pod: Pod, local: PodLocal) -> list[str]:
    """Return the init containers that the regular containers wait for. A sidecar only has to start."""
    if any(_ran(state) for state in local.containers.values()):
        return []
    incomplete = []
    for container in pod.spec.init_containers:
        state = local.init.get(container.name)
        if state is None or not (bool(state.started) if is_sidecar(container) else state.done and state.succeeded):
            incomplete.append(container.name)
    return incomplete


def init_failed(pod: Pod, local: PodLocal) -> bool:
    """Whether an init container has failed and will not be restarted."""
    init_states = [local.init.get(c.name) for c in pod.spec.init_containers if not is_sidecar(c)]
    return any(state is not None and state.done and not state.succeeded for state in init_states)


def outcome(pod: Pod, local: PodLocal) -> str:
    """Return Succeeded or Failed, or "" if the pod has more to do. Containers may still have to be stopped."""
    if local.ended is not None or init_failed(pod, local):
        return "Failed"
    states = _regular_containers_that_ran(pod, local)
    if len(states) < len(pod.spec.containers) or not all(state.done for state in states):
        return ""
    return "Succeeded" if all(state.succeeded for state in states) else "Failed"


def phase(pod: Pod, local: PodLocal) -> str:
    """Return the pod's phase: Pending, Running, Succeeded or Failed."""
    result = outcome(pod, local)
    # Agents up to version 0.5.0 reported the outcome while sidecars ran, and a finished pod's phase cannot change.
    if result and (pod.finished or not _could_have_running_containers(pod, local)):
        return result
    ran = _regular_containers_that_ran(pod, local)
    is_in_first_hook = any(state.is_post_start_pending and state.last is None for state in ran)
    return "Running" if len(ran) == len(pod.spec.containers) and not is_in_first_hook else "Pending"


def has_finished(pod: Pod, local: PodLocal) -> bool:
    """Whether no container runs or will run. The scheduler may hand out the pod's resources before it is cleaned up."""
    return bool(outcome(pod, local)) and not _could_have_running_containers(pod, local)


def _could_have_running_containers(pod: Pod, local: PodLocal) -> bool:
    """Return whether a container is running, or the runtime is restarting a sidecar."""
    if not local.sandbox_ready:
        return False
    if any(isinstance(container.state, Running) for container in local.every()):
        return True
    sidecars = (local.init.get(spec.name) for spec in pod.spec.init_containers if is_sidecar(spec))
    starting = default_waiting_state(pod)
    return any(sidecar.last is not None and sidecar.state == starting for sidecar in sidecars if sidecar is not None)


def _regular_containers_that_ran(pod: Pod, local: PodLocal) -> list[ContainerLocal]:
    states = (local.containers.get(container.name) for container in pod.spec.containers)
    return [state for state in states if state is not None and _ran(state)]


def _ran(state: ContainerLocal) -> bool:
    """Return whether the container has ever left the Waiting state."""
    return bool(state.container_id) or state.last is not None or not isinstance(state.state, Waiting)
