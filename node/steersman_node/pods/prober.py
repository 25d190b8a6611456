"""Schedules the probes of one running container, and acts on a result once it reaches its threshold.

The startup probe runs first. Liveness and readiness probes begin when it succeeds, or immediately if there is none.
A container starts as live, and as not ready if it has a readiness probe. A restarted agent keeps the previous results.

A probe that fails because of the node is repeated instead of counted: any probe while the agent was paused, and one that
could not run or whose command hung while the disk was stalled.

No probe runs while the agent has paused the pod, and a failure during or just after such a pause never counts. The
time of a pause is added to an initial delay, and to the start period of a health check.
"""

from __future__ import annotations

import asyncio
import math
import zlib
from typing import Protocol

from steersman.types.core import Container, ExecAction, Probe
from steersman_common.kubelet.state import ContainerLocal
from steersman_common.pods.containeroptions import Healthcheck
from steersman_common.process.cancellation import cancel_and_wait
from steersman_node.pods import paused, probes
from steersman_node.pods.healthcheck import HealthTracker
from steersman_node.pods.host import PodHost

STARTUP, READINESS, LIVENESS = "Startup", "Readiness", "Liveness"
AFTER_PAUSE_S = 1.0  # the delay before a probe is repeated that failed because of a pause
MAX_REPEATS = 2  # then a failure counts, or a node that stalls all the time would never restart a container


class Threshold:
    """Turns probe results into a verdict, after `success_threshold` or `failure_threshold` equal results in a row."""

    def __init__(self, probe: Probe) -> None:
        self._needed = {True: max(1, probe.success_threshold), False: max(1, probe.failure_threshold)}
        self._last: bool | None = None
        self._streak = 0

    def count(self, *, ok: bool) -> bool | None:
        """Return the verdict that this outcome establishes, or None while too few agree."""
        self._streak = self._streak + 1 if ok == self._last else 1
        self._last = ok
        return ok if self._streak >= self._needed[ok] else None


class ProbeListener(Protocol):
    """Receives the probes' verdicts."""

    def changed(self) -> None:
        """Called when `ready` or `started` has changed."""
        ...

    def probed(self, kind: str, outcome: probes.ProbeResult, seconds: float) -> None:
        """One probe finished, and took this many seconds."""
        ...

    def kill(self, kind: str, grace: float | None) -> None:
        """Start stopping a container whose probe has reached its failure threshold.

        This must not wait, because stopping the container ends the probes.
        """
        ...


class Prober:
    """Runs the probes of one instance until closed. `age` is how many seconds ago the instance started."""

    def __init__(
        self,
        pod_uid: str,
        spec: Container,
        local: ContainerLocal,
        target: probes.Target,
        host: PodHost,
        listener: ProbeListener,
        age: float,
    ) -> None:
        self._pod_uid = pod_uid
        self._spec = spec
        self._local = local
        self._target = target
        self._host = host
        self._listener = listener
        self._age = age
        self._is_adopted = bool(local.started and local.ready)  # only a previous agent can have seen it ready
        self._tasks: list[tuple[str, asyncio.Task[None]]] = []

    def start(self, *, is_stopping: bool) -> None:
        """Start probing. A container without probes counts as started and ready immediately."""
        startup = self._spec.startup_probe
        if startup is None or self._local.started:
            self._begin(is_stopping=is_stopping)
        elif not is_stopping:
            self._spawn(STARTUP, startup)

    def _begin(self, *, is_stopping: bool = False) -> None:
        """Mark the container as started, and begin its readiness and liveness probes."""
        self._local.started = True
        if self._local.healthcheck is not None:
            checking = self._check_health(self._local.healthcheck)
            self._tasks.append((READINESS, asyncio.create_task(checking, name=f"health check of {self._spec.name}")))
        elif self._spec.readiness_probe is None:
            self._local.ready = True
        else:
            self._spawn(READINESS, self._spec.readiness_probe)
        if self._spec.liveness_probe is not None and not is_stopping:
            self._spawn(LIVENESS, self._spec.liveness_probe)

    def _spawn(self, kind: str, probe: Probe) -> None:
        task = asyncio.create_task(self._loop(kind, probe), name=f"{kind} probe of {self._spec.name}")
        self._tasks.append((kind, task))

    async def _loop(self, kind: str, probe: Probe) -> None:
        threshold = Threshold(probe)
        if probe.initial_delay_seconds > self._age:
            await self._let_run(probe.initial_delay_seconds - self._age)
        else:
            await self._spread(kind, probe.period_seconds)
        while True:
            outcome = await self._probe(kind, probe)
            if outcome.unknown:  # the probe could not run, so it does not count
                await self._host.sleep(max(1, probe.period_seconds))
                continue
            verdict = threshold.count(ok=outcome.ok)
            if verdict is not None and self._apply_verdict(kind, probe, verdict=verdict):
                return
            await self._host.sleep(max(1, probe.period_seconds))

    async def _let_run(self, seconds: float) -> None:
        """Wait until the pod has had this much time outside of pauses."""
        while seconds > 0:
            began = self._host.clock.monotonic()
            await self._host.sleep(seconds)
            await paused.wait_until_resumed(self._host, self._pod_uid)
            paused_s = self._host.pauses.paused_s(self._pod_uid, began)
            if not paused_s:
                return
            seconds -= self._host.clock.monotonic() - began - paused_s

    async def _spread(self, kind: str, period_s: float) -> None:
        """After the agent's restart, wait for a part of the period, so that the node's probes do not all run at once."""
        if self._is_adopted:
            share = zlib.crc32(f"{kind} {self._target.container_id}".encode()) / 2**32
            await self._host.sleep(share * period_s)

    async def _probe(self, kind: str, probe: Probe) -> probes.ProbeResult:
        """Run a probe, and report its result to the listener."""
        for _ in range(1 + MAX_REPEATS):
            outcome, began = await self._check_undisturbed(probe)
            elapsed_s = self._host.clock.monotonic() - began
            if outcome.ok or not await self._has_node_stalled(outcome, began):
                break
        self._listener.probed(kind, outcome, elapsed_s)
        return outcome

    async def _check_undisturbed(self, probe: Probe) -> tuple[probes.ProbeResult, float]:
        """Return the first result that no pause of the pod explains, and when that probe began."""
        while True:
            await paused.wait_until_resumed(self._host, self._pod_uid)
            began = self._host.clock.monotonic()
            outcome = await probes.check(probe, self._target)
            if outcome.ok or not self._host.pauses.has_disturbed(self._pod_uid, began):
                return outcome, began
            await self._host.sleep(AFTER_PAUSE_S)

    async def _has_node_stalled(self, outcome: probes.ProbeResult, since: float) -> bool:
        """Return whether a stall of the node can explain a failure. Wait for the end of that stall."""
        stalls = self._host.stalls
        if outcome.hung or (outcome.unknown and stalls.longest_disk_wait_s(since)):
            await self._host.wait_for_disk()
            if stalls.longest_disk_wait_s(since):
                return True
        return stalls.longest_loop_stall_s(since) > 0

    async def _check_health(self, check: Healthcheck) -> None:
        """Run a Docker health check in place of the readiness probe."""
        clock, local = self._host.clock.monotonic, self._local
        probe = Probe(exec=ExecAction(check.command), timeout_seconds=max(1, math.ceil(check.timeout)))
        tracker, started_at = HealthTracker(check, local.health), clock() - self._age
        await self._spread(READINESS, tracker.pause)
        while True:
            outcome = await self._probe(READINESS, probe)
            paused_s = self._host.pauses.paused_s(self._pod_uid, started_at)
            tracker.count(ok=outcome.ok, age=clock() - started_at - paused_s)
            if tracker.health != local.health:
                local.health, local.ready = tracker.health, tracker.health == "Healthy"
                self._listener.changed()
            await self._host.sleep(tracker.pause)

    def _apply_verdict(self, kind: str, probe: Probe, *, verdict: bool) -> bool:
        """Apply a verdict. Return True if this probe should stop running."""
        if kind == READINESS:
            if verdict != self._local.ready:
                self._local.ready = verdict
                self._listener.changed()
            return False
        if not verdict:
            grace = probe.termination_grace_period_seconds
            self._listener.kill(kind, None if grace is None else float(grace))
            return True
        if kind == STARTUP:
            self._begin()
            self._listener.changed()
            return True
        return False

    def stopping(self) -> None:
        """Cancel all but the readiness probe, which keeps traffic away from a stopping container that would refuse it.

        This does not wait, because releasing a probe's process can take seconds.
        """
        for kind, task in self._tasks:
            if kind != READINESS:
                task.cancel()

    async def close(self) -> None:
        """Stop probing."""
        await asyncio.gather(*(cancel_and_wait(task) for _, task in self._tasks))
