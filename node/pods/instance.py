"""Supervises one running instance of a container: its postStart hook, its probes, and the requests to stop it.

A failed hook, a failed probe and a stopping pod all ask the runtime to stop the container. `supervise` returns when the
runtime reports the exit.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace

from node.pods import probes
from node.pods.context import ContainerContext
from node.pods.hooks import run_hook
from node.pods.killing import ContainerKiller
from node.pods.loopback import LoopbackFallback
from node.pods.prober import Prober
from node.pods.spec import resolved_probes
from node.runtime import interface as rt
from steersman_common.cancellation import cancel_and_wait
from steersman_common.kubelet import backoff
from steersman_common.kubelet.state import Running

log = logging.getLogger(__name__)

STOP_RETRY_S = 5.0  # the delay between attempts to stop a container after a failed probe or an image change


class RunningInstance:
    """One instance, from its start to its exit. It sets `started` once the postStart hook and startup probe pass."""

    def __init__(self, worker: ContainerContext, container: rt.Container, started: asyncio.Event) -> None:
        self._worker = worker
        self._pod = worker.pod
        self._host = worker.pod.host
        self._local = worker.local
        self._container = container
        self._started = started
        self._target = probes.Target(self._host.runtime, worker.spec, container.id, self._pod.local.ip)
        if self._pod.pod.spec.host_network:
            fallback = LoopbackFallback(
                self._host.clock, self._warn, after_any_failure=not self._local.probed_at_pod_ip
            )
            self._target = replace(self._target, address=self._host.node.ip, fallback=fallback)
        self._killer = ContainerKiller(self._host, self._target, self._warn)
        self._prober: Prober | None = None
        self._stops: set[asyncio.Task[None]] = set()

    @property
    def is_running(self) -> bool:
        return self._local.container_id == self._container.id and isinstance(self._local.state, Running)

    async def supervise(self, *, adopted: bool) -> rt.Exit:
        """Run the hook and the probes until the instance exits. An `adopted` instance ran under the previous agent."""
        ending = asyncio.ensure_future(self._host.exits.wait(self._container.id))
        starting = asyncio.ensure_future(self._after_start_with_retries(adopted=adopted))
        try:
            if self._pod.stopping:  # the pod began stopping before the agent adopted this instance
                await self._host.network.wait_until_synced()
                await self.stop(self._pod.grace)
            return await ending
        finally:
            ending.cancel()
            try:
                await cancel_and_wait(starting)
            finally:
                if self._prober is not None:
                    await self._prober.close()
                    self._prober = None

    async def _after_start_with_retries(self, *, adopted: bool) -> None:
        failures = 0
        while True:
            try:
                await self._after_start(adopted=adopted)
                return
            except Exception:
                log.exception(
                    "error while monitoring container %s of pod %s, will retry", self._local.name, self._pod.pod.key
                )
                failures += 1
                await self._host.sleep(backoff.setup_delay(failures))

    async def _after_start(self, *, adopted: bool) -> None:
        """Run the postStart hook, and then start the probes."""
        spec, local = self._worker.spec, self._local
        hook = spec.lifecycle.post_start if spec.lifecycle is not None else None
        if hook is not None and not (adopted and local.started is not None):
            self._pod.changed()
            outcome = await run_hook(hook, self._target, self._host)
            if not outcome.ok:
                self._warn("FailedPostStartHook", f"PostStartHook failed: {outcome.message}")
                await self.stop(self._default_grace(), f"FailedPostStartHook: Stopping container {spec.name}")
                return
            if spec.startup_probe is None:
                local.started = True
        age = (self._host.clock.now() - self._container.started_at).total_seconds()
        age = max(0.0, age)  # the clock may have been set back
        self._prober = Prober(resolved_probes(self._host, spec), local, self._target, self._host, self, age)
        self._prober.start()
        self.changed()

    def _warn(self, reason: str, message: str) -> None:
        self._worker.event(reason, message, warning=True)

    # --- stopping ---

    def _default_grace(self) -> float:
        return float(self._pod.pod.spec.termination_grace_period_seconds)

    async def stop(self, grace: float, reason: str = "") -> None:
        """Stop the instance, if it still runs. A later call can only shorten the grace period."""
        if not self.is_running:
            return
        if self._prober is not None:
            await self._prober.stopping()
        if not self._killer.begun and grace > 0:
            self._worker.event("Killing", reason or f"Stopping container {self._local.name}")
        await self._killer.kill(grace, self._worker.spec.lifecycle)

    def stop_soon(self, grace: float | None, reason: str) -> None:
        """Stop the instance in the background, by default with the pod's grace period."""
        task = asyncio.create_task(self._stop_with_retries(self._default_grace() if grace is None else grace, reason))
        self._stops.add(task)
        task.add_done_callback(self._stops.discard)

    async def _stop_with_retries(self, grace: float, reason: str) -> None:
        while self.is_running:
            try:
                await self.stop(grace, reason)
                return
            except rt.RuntimeFailure as error:
                log.warning(
                    "cannot stop container %s of pod %s, will retry: %s", self._local.name, self._pod.pod.key, error
                )
                await self._host.sleep(STOP_RETRY_S)

    # --- the prober's listener ---

    def changed(self) -> None:
        if self._local.started:
            self._started.set()
        self._pod.changed(urgent=True)

    def probed(self, kind: str, outcome: probes.ProbeResult, seconds: float) -> None:
        pod, metrics = self._pod.pod, self._host.metrics
        key = rt.ContainerKey(pod.uid, pod.namespace, pod.name, self._local.name)
        metrics.probes.labels(kind.lower(), outcome.name).inc()
        metrics.of_containers.count(key, kind, outcome.name, seconds)
        if outcome.ok and not outcome.warning:
            return
        reason, verdict = ("ProbeWarning", "warning") if outcome.ok else ("Unhealthy", "failed")
        if outcome.unknown:
            verdict = "errored and resulted in unknown state"
        self._warn(reason, f"{kind} probe {verdict}: {outcome.message}")

    def kill(self, kind: str, grace: float | None) -> None:
        self.stop_soon(grace, f"Container {self._local.name} failed {kind.lower()} probe, will be restarted")
