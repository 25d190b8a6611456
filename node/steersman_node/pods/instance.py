"""Supervises one running instance of a container: its postStart hook, its probes, and the requests to stop it.

A failed hook, a failed probe and a stopping pod all record a request to stop, which `killing` carries out. `supervise`
returns when the runtime reports the exit.
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial

from steersman_common.kubelet import backoff
from steersman_common.kubelet.phase import is_sidecar
from steersman_common.kubelet.probecommands import with_expanded_probes
from steersman_common.kubelet.probeports import unknown_result
from steersman_common.kubelet.state import GracePeriod, Running, StopProgress
from steersman_common.process.cancellation import cancel_and_wait
from steersman_node.pods import paused, plan, probes
from steersman_node.pods.context import ContainerContext
from steersman_node.pods.killing import ContainerKiller
from steersman_node.pods.prober import Prober
from steersman_node.runtime import interface as rt

log = logging.getLogger(__name__)


class RunningInstance:
    """One instance, from its start to its exit."""

    def __init__(self, worker: ContainerContext, container: rt.Container) -> None:
        self.has_started = False  # it has passed its postStart hook and startup probe
        self._worker = worker
        self._pod = worker.pod
        self._host = worker.pod.host
        self._local = worker.local
        self._container = container
        address = self._host.node.ip if self._pod.pod.spec.host_network else self._pod.local.ip
        self._target = probes.Target(self._host.runtime, worker.spec, container.id, address)
        self._prober: Prober | None = None

    @property
    def is_running(self) -> bool:
        return self._local.container_id == self._container.id and isinstance(self._local.state, Running)

    async def supervise(self) -> rt.Exit:
        """Run the hook and the probes until the instance exits, and stop it when that is requested."""
        tasks = [asyncio.ensure_future(work) for work in (self._after_start_with_retries(), self._stop_on_request())]
        try:
            return await self._host.exits.wait(self._container.id, self._exit_delayed)
        finally:
            for task in tasks:
                task.cancel()
            try:
                await asyncio.gather(*map(cancel_and_wait, tasks))
            finally:
                if self._prober is not None:
                    await self._prober.close()
                    self._prober = None

    def _exit_delayed(self) -> None:
        """Keep traffic away from an instance that has ended, although its exit is not recorded yet."""
        self._local.ready = False
        self._pod.changed(urgent=True)

    async def _after_start_with_retries(self) -> None:
        failures = 0
        while True:
            try:
                await self._after_start()
                return
            except Exception:
                log.exception(
                    "error while monitoring container %s of pod %s, will retry", self._local.name, self._pod.pod.key
                )
                failures += 1
                await self._host.sleep(backoff.setup_delay(failures))

    async def _after_start(self) -> None:
        """Run the postStart hook, and then start the probes."""
        spec, local = self._worker.spec, self._local
        if local.is_post_start_pending and not await self._passes_post_start():
            return
        if spec.name in self._pod.local.init and not is_sidecar(spec):
            local.ready = False  # until it has succeeded
            self.changed()
            return
        resolved = with_expanded_probes(spec)
        self._prober = Prober(self._pod.pod.uid, resolved, local, self._target, self._host, self, self._age())
        self._prober.start(is_stopping=self._is_stopping())
        self.changed()

    async def _passes_post_start(self) -> bool:
        """Run the hook, or run it again if the previous agent did not see it return."""
        spec, local = self._worker.spec, self._local
        if local.stop is not None and local.stop != StopProgress():  # the stop no longer waits for the hook
            return False
        # The hook may connect to pods whose NetworkPolicies must know this pod's address.
        self._pod.changed(urgent=True)
        assert spec.lifecycle is not None
        hook = spec.lifecycle.post_start
        assert hook is not None
        notify = partial(probes.notify, hook, self._target, self._warn)
        if hook.sleep is not None:
            await self._host.sleep(max(0.0, hook.sleep.get("seconds", 0) - self._age()))
        elif not (outcome := await paused.run_hook(self._host, self._pod.pod.uid, notify)).ok:
            self._warn("FailedPostStartHook", f"PostStartHook failed: {outcome.message}")
            self.stop(None, f"FailedPostStartHook: Stopping container {spec.name}")
            return False
        local.is_post_start_pending = False
        return True

    def _age(self) -> float:
        """Return the seconds since the instance started. The clock may have been set back."""
        return max(0.0, (self._host.clock.now() - self._container.started_at).total_seconds())

    def _warn(self, reason: str, message: str) -> None:
        self._worker.event(reason, message, warning=True)

    # --- stopping ---

    def _is_stopping(self) -> bool:
        return self._pod.stopping or self._local.stop is not None

    def stop(self, grace: float | None, reason: str) -> None:
        """Stop this instance alone, by default with the pod's grace period. A later call can only shorten it."""
        if not self.is_running:
            return
        seconds = self._pod.pod.spec.termination_grace_period_seconds if grace is None else grace
        if self._local.stop is None:
            self._worker.event("Killing", reason)
            self._local.stop = StopProgress(is_hook_done=seconds <= 0 and not self._pod.stopping)
        now, progress = self._host.clock.monotonic(), self._local.stop
        progress.grace = plan.stricter(progress.grace, GracePeriod(now, now + seconds))
        self._pod.changed()

    async def _stop_on_request(self) -> None:
        pod, local = self._pod, self._local
        await pod.turns.wait_for(self._is_stopping)
        if self._prober is not None:
            self._prober.stopping()
        while self._host.pauses.is_paused(pod.pod.uid) and not pod.stopping:
            await self._host.sleep(paused.POLL_S)
        if pod.stopping:
            # After a network partition, a node learns of a pod's deletion and of its replacement at the same time.
            # It must route clients to the replacement before it stops the pod.
            await self._host.network.wait_until_synced()
        if local.stop is None:
            self._worker.event("Killing", f"Stopping container {local.name}")
            local.stop = StopProgress()
        await ContainerKiller(self._worker, self._target, local.stop).run()

    # --- the prober's listener ---

    def changed(self) -> None:
        self.has_started = bool(self._local.started)
        self._pod.changed(urgent=True)

    def probed(self, kind: str, outcome: probes.ProbeResult, seconds: float) -> None:
        pod, metrics = self._pod.pod, self._host.metrics
        key = rt.ContainerKey(pod.uid, pod.namespace, pod.name, self._local.name)
        metrics.probes.labels(kind.lower(), outcome.name).inc()
        metrics.of_containers.count(key, kind, outcome.name, seconds)
        if outcome.ok and not outcome.warning:
            return
        if outcome.unknown:
            self._warn("Unhealthy", unknown_result(kind, outcome.message))
            return
        reason, verdict = ("ProbeWarning", "warning") if outcome.ok else ("Unhealthy", "failed")
        self._warn(reason, f"{kind} probe {verdict}: {outcome.message}")

    def kill(self, kind: str, grace: float | None) -> None:
        self.stop(grace, f"Container {self._local.name} failed {kind.lower()} probe, will be restarted")
