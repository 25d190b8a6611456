"""Stops one container instance, whatever the cause: a stopping pod, a failed probe or hook, or a changed image.

    preStop hook ─► a sidecar's turn ─► the container's stop signal ─► SIGKILL

`plan.stop_step` chooses each step. This module performs it, and records it for the next agent.
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial

from msgspec.structs import astuple

from steersman.types.core import LifecycleHandler
from steersman_common.kubelet.state import StopProgress
from steersman_common.process.cancellation import first_of
from steersman_node.pods import paused, plan, probes
from steersman_node.pods.context import ContainerContext
from steersman_node.runtime import interface as rt

log = logging.getLogger(__name__)

RETRY_S = 1.0  # the retry delay if the runtime fails to stop a container
SAVE_WAIT_S = 1.0  # how long a step waits for its record; a stalled disk must not use up the grace period
HOOK_RESULT_S = 1.0  # how long after a container's exit its preStop hook may still report a result


class ContainerKiller:
    """Carries out the stop that `progress` records."""

    def __init__(self, worker: ContainerContext, target: probes.Target, progress: StopProgress) -> None:
        self._worker = worker
        self._pod = worker.pod
        self._host = worker.pod.host
        self._target = target
        self._progress = progress
        self._saved: object = None
        self._ended = asyncio.Event()

    async def run(self) -> None:
        """Return when the container is killed. The caller cancels this if it exits earlier."""
        hook = plan.pre_stop_hook(self._worker.spec)
        if hook is not None and hook.sleep is None and not self._progress.is_hook_done:
            self._progress.hook_began_at = None  # the previous agent's request or command ended with it
        try:
            while True:
                try:
                    return await self._follow_plan(hook)
                except rt.NotFound:
                    return None
                except Exception as error:
                    log.warning("cannot stop container %s, will retry: %s", self._target.container_id[:12], error)
                    self._worker.event("FailedKillPod", f"error killing container: {error}", warning=True)
                    await self._host.sleep(RETRY_S)
        finally:
            self._ended.set()

    async def _follow_plan(self, hook: LifecycleHandler | None) -> None:
        pod, progress, now = self._pod, self._progress, self._host.clock.monotonic
        has_held_route = self._host.assignments.has_held_route(pod.pod)
        while True:
            step = plan.stop_step(
                pod.pod, pod.local, self._worker.spec, pod.turns.starting, now(), has_held_route=has_held_route
            )
            is_saving = step.action != "kill" and self._save()
            if is_saving and step.action != "wait":
                await first_of(self._host.checkpoint.flush(), self._host.sleep(SAVE_WAIT_S))
                continue
            match step.action:
                case "run hook":
                    progress.hook_began_at = now()
                    if hook is not None and hook.sleep is None:  # the plan itself waits for a sleep
                        pod.spawn(self._run_hook(hook))
                case "signal":
                    progress.ignores_signal = not await self._host.runtime.signal(self._target.container_id)
                    progress.signalled_at = now()
                case "wait":
                    await first_of(pod.turns.changed.wait(), self._host.sleep(step.until - now()))
                case "kill":
                    if pod.stopping:
                        paused.kill_if_frozen(self._host, pod.pod.uid)
                    await self._host.runtime.stop(self._target.container_id, 0.0)
                    return

    def _save(self) -> bool:
        """Queue the checkpoint if the stop has advanced, and return whether it has."""
        state = astuple(self._progress), self._pod.local.stop
        if state == self._saved:
            return False
        self._saved = state
        self._pod.save()
        return True

    async def _run_hook(self, handler: LifecycleHandler) -> None:
        """Run the preStop hook. As under the kubelet, a hook that is overdue continues until the container exits."""
        notify = partial(probes.notify, handler, self._target, self._warn)
        hook = asyncio.ensure_future(paused.run_hook(self._host, self._pod.pod.uid, notify))
        try:
            await first_of(asyncio.shield(hook), self._wait_for_exit())
            result = hook.result() if hook.done() else probes.ProbeResult(False, "it did not finish in time")
        finally:
            hook.cancel()
        if not result.ok:
            self._warn("FailedPreStopHook", f"PreStopHook failed: {result.message}")
        self._progress.is_hook_done = True
        self._pod.turns.notify()

    async def _wait_for_exit(self) -> None:
        await self._ended.wait()
        await self._host.sleep(HOOK_RESULT_S)

    def _warn(self, reason: str, message: str) -> None:
        self._worker.event(reason, message, warning=True)
