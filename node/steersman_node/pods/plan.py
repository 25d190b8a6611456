"""The order in which a pod's containers start and stop, decided from the pod's spec and its recorded state. Pure.

    start:  init containers, one by one ─► regular containers, one by one, each with its postStart hook
    stop:   every preStop hook at once ─► stop signals, to the sidecars last and in reverse order ─► SIGKILL

An init container must succeed before the next one starts. A sidecar only has to pass its postStart hook and startup
probe. A regular container that cannot start, for example without its image, does not hold back the next one.

All steps of a stop share one grace period. When it ends, the containers that are still waiting get their signal, and
two seconds to handle it. Each step is recorded in the checkpoint, so a restarted agent continues where its predecessor
ended. It repeats a hook that had not returned, and keeps the deadline.

Sources: SyncPod, killContainer and terminationOrdering in k8s.io/kubernetes/pkg/kubelet/kuberuntime. Unlike the kubelet,
we never let a postStart hook block a stop for good, and we honour a grace period that is shortened later.

A deletion waits for a postStart hook for at most half of the grace period. A container whose PID 1 has no handler for
its stop signal never receives it, and so does not get the two seconds to handle it.

A deleted pod behind a route that holds requests gets its signal only when the proxies have had time to stop using it. A
server that exits resets its idle and unaccepted connections, and a proxy must not repeat their requests. A pod that the
node itself ends, as in an eviction or a shutdown, does not wait.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Literal, NamedTuple

from steersman.types.core import Container, LifecycleHandler, Pod
from steersman_common.kubelet.phase import is_sidecar
from steersman_common.kubelet.state import ContainerLocal, GracePeriod, PodLocal, Running, StopProgress

MIN_SIGNAL_S: Final = 2.0  # how long a container may handle its stop signal, even after the grace period
MIN_HOOK_S: Final = 1.0  # how long a preStop hook may run, even with a grace period of 0
WITHDRAWAL_S: Final = 1.0  # from a pod's deletion until no proxy uses it; each redeploy takes this much longer
WITHDRAWAL_SHARE: Final = 0.2  # the most that this wait takes of the grace period

# --- starting ---


def due_containers(pod: Pod, local: PodLocal) -> list[Container]:
    """Return the init and regular containers that no init container holds back, in order."""
    containers = [*pod.spec.init_containers, *pod.spec.containers]
    for index, spec in enumerate(pod.spec.init_containers):
        if not _lets_pass(spec, containers[index + 1 :], local):
            return containers[: index + 1]
    return containers


def _lets_pass(spec: Container, later: list[Container], local: PodLocal) -> bool:
    state = local.init.get(spec.name)
    if not is_sidecar(spec):
        return _has_completed(state)
    if state is not None and state.started:
        return True
    # A sidecar that fails after its successors have started is restarted beside them.
    return any(_is_running(local.find(other.name)) or _has_completed(local.init.get(other.name)) for other in later)


def is_held_back(pod: Pod, local: PodLocal, name: str, untried: Collection[str]) -> bool:
    """Whether a regular container must wait for an earlier one: for its postStart hook, or because it is `untried`."""
    for spec in pod.spec.containers:
        if spec.name == name:
            break
        state = local.containers.get(spec.name)
        if spec.name in untried or (state is not None and state.is_post_start_pending):
            return True
    return False


def _has_completed(state: ContainerLocal | None) -> bool:
    return state is not None and state.done and state.succeeded


def _is_running(state: ContainerLocal | None) -> bool:
    return state is not None and isinstance(state.state, Running)


# --- stopping ---


class Step(NamedTuple):
    """The next step in stopping a container. A wait ends at the time `until`, or when the pod's state changes."""

    action: Literal["wait", "run hook", "signal", "kill"]
    until: float = 0.0


def stricter(current: GracePeriod | None, requested: GracePeriod) -> GracePeriod:
    """Return the grace period that applies after a further request. It can only become shorter."""
    if current is None:
        return requested
    return min(current, requested, key=lambda grace: (not grace.is_forced, grace.deadline))


def pre_stop_hook(spec: Container) -> LifecycleHandler | None:
    return spec.lifecycle.pre_stop if spec.lifecycle is not None else None


def stop_step(
    pod: Pod, local: PodLocal, spec: Container, starting: Collection[str], now: float, *, has_held_route: bool
) -> Step:
    """Return the next step for a running container whose stop has begun.

    `starting` are the containers that the runtime is starting at this moment.
    """
    state = local.find(spec.name)
    assert state is not None
    assert state.stop is not None
    progress = state.stop
    grace = progress.grace if local.stop is None else stricter(progress.grace, local.stop)
    assert grace is not None
    if grace.is_forced:
        return Step("kill")
    if progress.signalled_at is not None:
        kill_at = _kill_time(grace, progress.signalled_at, ignores_signal=progress.ignores_signal)
        return Step("wait", kill_at) if now < kill_at else Step("kill")
    is_with_pod = progress.grace is None
    if is_with_pod and state.is_post_start_pending and progress.hook_began_at is None:
        halfway = (grace.began_at + grace.deadline) / 2  # the rest is left for the preStop hook and the signal
        if now < halfway:
            return Step("wait", halfway)
    if (step := _hook_step(pre_stop_hook(spec), progress, grace, now)) is not None:
        return step
    if is_with_pod and has_held_route and pod.deleting and local.ended is None:
        withdrawn_at = grace.began_at + min(WITHDRAWAL_S, WITHDRAWAL_SHARE * (grace.deadline - grace.began_at))
        if now < withdrawn_at:
            return Step("wait", withdrawn_at)
    last_turn = max(grace.deadline, grace.began_at + MIN_HOOK_S)
    if is_with_pod and now < last_turn and _is_needed(pod, local, spec.name, starting):
        return Step("wait", last_turn)
    return Step("signal")


def _hook_step(hook: LifecycleHandler | None, progress: StopProgress, grace: GracePeriod, now: float) -> Step | None:
    """Return None once the preStop hook has returned, or its time is over."""
    if hook is None or progress.is_hook_done:
        return None
    if progress.hook_began_at is None:
        return Step("run hook")
    ends_at = max(grace.deadline, progress.hook_began_at + MIN_HOOK_S)
    if hook.sleep is not None:
        ends_at = min(ends_at, progress.hook_began_at + hook.sleep.get("seconds", 0))
    return Step("wait", ends_at) if now < ends_at else None


def _is_needed(pod: Pod, local: PodLocal, name: str, starting: Collection[str]) -> bool:
    """Whether the container is a sidecar, and a regular container or a later sidecar still runs."""
    sidecars = [spec.name for spec in pod.spec.init_containers if is_sidecar(spec)]
    if name not in sidecars:
        return False
    users = (*sidecars[sidecars.index(name) + 1 :], *(spec.name for spec in pod.spec.containers))
    return any(user in starting or _is_running(local.find(user)) for user in users)


def _kill_time(grace: GracePeriod, signalled_at: float, *, ignores_signal: bool) -> float:
    """A very short grace period is not extended for a process that the kernel does not deliver the signal to."""
    if ignores_signal and grace.deadline < grace.began_at + MIN_SIGNAL_S:
        return grace.deadline
    return max(grace.deadline, signalled_at + MIN_SIGNAL_S)
