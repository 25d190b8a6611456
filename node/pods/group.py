"""Runs a pod's containers in order, and stops them in order.

    ┌─► init containers, one by one ─► regular containers ─► ephemeral containers, as they are added
    └── kill them all ◄── an exit that matches a rule with the action RestartAllContainers (KEP-5532)

A restart of all containers keeps the sandbox, the address and the volumes. It is recorded in the checkpoint together with
the exit that caused it, so a restarted agent completes it. Init containers also run again after a reboot of the host.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from node.pods import sandbox
from node.pods.container import ContainerWorker
from node.pods.context import PodContext, Spawn, Stopping
from node.runtime import interface as rt
from node.volumes.interface import VolumeError
from steersman.types.core import Container
from steersman_common.kubelet import backoff
from steersman_common.kubelet.phase import default_waiting_state, is_sidecar, outcome
from steersman_common.kubelet.state import ContainerLocal, Running, Terminated, Waiting

UNSUPERVISED_CHECK_S = 2.0  # how long a dead container can stay Ready while its pod cannot be set up


class ContainerGroup:
    """The container workers of one pod. `assigned_at` is None for a pod that the previous agent process started."""

    def __init__(self, pod: PodContext, spawn: Spawn, assigned_at: float | None) -> None:
        self.workers: dict[str, ContainerWorker] = {}
        self._pod = pod
        self._spawn = spawn
        self._assigned_at = assigned_at  # set to None once the startup time is being measured
        self._tasks: dict[str, asyncio.Task[None]] = {}  # the workers' tasks
        self._restart = asyncio.Event()
        self._regular_started = False  # ephemeral containers may start once this is true

    async def run(self) -> None:
        """Return when the regular containers have exited for good, or an init container has failed. Raises Stopping."""
        if self._pod.local.sandbox_replaced:
            await self._reset_init_containers()
        while True:
            if self._pod.local.restarting:
                await self._reset_all()
            sequence, restart = asyncio.ensure_future(self._run_in_order()), asyncio.ensure_future(self._restart.wait())
            try:
                await asyncio.wait({sequence, restart}, return_when=asyncio.FIRST_COMPLETED)
            finally:
                sequence.cancel()
                restart.cancel()
            if not self._pod.local.restarting:
                return sequence.result()

    # --- before `run` ---

    async def record_exits(self) -> None:
        """Record the end of each container that the checkpoint calls running, but that has exited or is lost."""
        spec, local = self._pod.pod.spec, self._pod.local
        for container in (*spec.containers, *spec.init_containers, *spec.ephemeral_containers):
            state = local.find(container.name)
            if state is None or not isinstance(state.state, Running):
                continue
            if container.name in local.ephemeral:
                worker = ContainerWorker(self._pod, container, state, init=False, ephemeral=True)
            else:
                worker = self._worker(container, init=container.name in local.init)
            await worker.record_exit()

    async def follow_exits(self) -> None:
        """Keep recording the exits of the previous agent's containers, while the pod's setup delays `run`."""
        while any(isinstance(container.state, Running) for container in self._pod.local.every()):
            await self._pod.host.sleep(UNSUPERVISED_CHECK_S)
            with suppress(rt.RuntimeFailure):
                await self.record_exits()

    # --- starting ---

    async def _run_in_order(self) -> None:
        with suppress(Stopping):
            if await self._run_init_containers():
                await self._run_regular_containers()

    def _worker(self, spec: Container, *, init: bool) -> ContainerWorker:
        """Create the worker of an init container or a regular container."""
        pod = self._pod
        states = pod.local.init if init else pod.local.containers
        waiting = Waiting("PodInitializing") if init else default_waiting_state(pod.pod)
        local = states.setdefault(spec.name, ContainerLocal(spec.name, image=spec.image, state=waiting))
        return ContainerWorker(pod, spec, local, init=init, restart_all=self._restart_all)

    def _start(self, worker: ContainerWorker) -> asyncio.Task[None]:
        self.workers[worker.spec.name] = worker
        task = self._tasks[worker.spec.name] = self._spawn(worker.run())
        return task

    async def _run_init_containers(self) -> bool:
        """Run the init containers in order, and return whether they succeeded. A sidecar only has to start."""
        pod = self._pod
        for index in range(len(pod.pod.spec.init_containers)):
            spec = pod.pod.spec.init_containers[index]  # it may have changed while the earlier containers ran
            worker = self._worker(spec, init=True)
            if is_sidecar(spec):
                self._start(worker)
                if not await self._has_running_regular_container():
                    await pod.unless_stopping(worker.running.wait())
                continue
            if not worker.local.done:
                await asyncio.wait([self._start(worker)])
            if pod.stopping or not (worker.local.done and worker.local.succeeded):
                return False
        return True

    async def _has_running_regular_container(self) -> bool:
        """Return whether a regular container from the previous agent is still running.

        It must be supervised even if a sidecar cannot start at the moment.
        """
        local = self._pod.local
        with suppress(rt.RuntimeFailure):
            return bool(local.containers) and any(
                container.running and container.key.pod_uid == local.uid and container.key.container in local.containers
                for container in await self._pod.host.runtime.containers()
            )
        return False

    async def _run_regular_containers(self) -> None:
        workers = [self._worker(spec, init=False) for spec in self._pod.pod.spec.containers]
        tasks = [self._start(worker) for worker in workers if not worker.local.done]
        if self._assigned_at is not None:
            self._spawn(self._observe_start(workers, self._assigned_at))
            self._assigned_at = None
        self._regular_started = True
        self.start_ephemeral()
        if tasks:
            await asyncio.wait(tasks)  # unlike gather, this does not cancel the workers when it is cancelled

    async def _observe_start(self, workers: list[ContainerWorker], assigned_at: float) -> None:
        host = self._pod.host
        with suppress(Stopping):
            for worker in workers:
                await self._pod.unless_stopping(worker.running.wait())
            host.metrics.phase.labels("total").observe(host.clock.monotonic() - assigned_at)

    def start_ephemeral(self) -> None:
        """Start each new ephemeral container once, but not before the regular containers."""
        pod = self._pod
        if not self._regular_started or pod.stopping:
            return
        for spec in pod.pod.spec.ephemeral_containers:
            local = pod.local.ephemeral.setdefault(spec.name, ContainerLocal(spec.name, image=spec.image))
            if spec.name not in self.workers and not local.done:
                worker = self.workers[spec.name] = ContainerWorker(pod, spec, local, init=False, ephemeral=True)
                self._tasks[spec.name] = self._spawn(self._run_ephemeral(worker))

    async def _run_ephemeral(self, worker: ContainerWorker) -> None:
        pod, failures = self._pod, 0
        with suppress(Stopping):
            while worker.spec.volume_mounts:  # it may mount volumes that no other container uses
                try:
                    await sandbox.set_up_volumes(pod)
                    break
                except VolumeError as error:
                    failures += 1
                    pod.host.events.pod(pod.pod, "FailedMount", str(error), warning=True)
                    await pod.pause(backoff.setup_delay(failures))
            await worker.run()

    # --- starting again ---

    async def _reset_init_containers(self) -> None:
        """Make the init containers run again in a new sandbox, if any regular container is going to run in it."""
        pod = self._pod
        if not await self._has_running_regular_container():
            for spec in pod.pod.spec.containers:
                await self._worker(spec, init=False).record_exit()
            if not outcome(pod.pod, pod.local):
                for container in pod.local.init.values():
                    if container.done and isinstance(container.state, Terminated):
                        container.last, container.state = container.state, Waiting("PodInitializing")
                        container.done, container.ready, container.crashes = False, False, 0
        pod.local.sandbox_replaced = False
        pod.changed()

    def _restart_all(self) -> None:
        """Begin a restart of all containers, unless the pod has already finished."""
        local = self._pod.local
        if outcome(self._pod.pod, local):
            return
        local.restarting = True
        for container in (*local.init.values(), *local.containers.values()):
            container.done = False
        self._restart.set()

    async def _reset_all(self) -> None:
        """Kill the init and regular containers, so that the pod can start from its first init container."""
        pod, failures = self._pod, 0
        names = [name for name in self._tasks if name not in pod.local.ephemeral]
        for name in names:
            async with self.workers[name].starting:  # a start that is cancelled would finish in the background
                self._tasks[name].cancel()
        await asyncio.gather(*(self._tasks.pop(name) for name in names), return_exceptions=True)
        for name in names:
            del self.workers[name]
        for init, specs in ((False, pod.pod.spec.containers), (True, reversed(pod.pod.spec.init_containers))):
            for worker in [self._worker(spec, init=init) for spec in specs]:
                while True:
                    try:
                        await pod.unless_stopping(worker.reset())
                        break
                    except rt.RuntimeFailure as error:
                        failures += 1
                        worker.event("FailedKillPod", f"error killing container: {error}", warning=True)
                        await pod.pause(backoff.setup_delay(failures))
        pod.local.restarting = False
        self._restart.clear()
        pod.changed(urgent=True)

    # --- stopping ---

    async def stop(self) -> None:
        """Stop the regular containers, and then the sidecars in reverse order, within the pod's grace period."""
        sidecars = [spec.name for spec in reversed(self._pod.pod.spec.init_containers) if is_sidecar(spec)]
        others = [worker for name, worker in self.workers.items() if name not in sidecars]
        for workers in (others, *([self.workers[name]] for name in sidecars if name in self.workers)):
            await asyncio.gather(*(worker.stop(self._pod.grace) for worker in workers))

    async def wait_until_stopped(self) -> None:
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)
