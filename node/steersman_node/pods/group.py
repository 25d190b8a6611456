"""Gives each of a pod's containers a worker when `plan` says that it is due.

    ┌─► init containers, one by one ─► regular containers
    └── kill them all ◄── an exit that matches a rule with the action RestartAllContainers (KEP-5532)

Ephemeral containers start as they are added. A container that already runs gets its worker at once, even in a stopping
pod, because the worker also stops it.

A restart of all containers keeps the sandbox, the address and the volumes. It is recorded in the checkpoint together with
the exit that caused it, so a restarted agent completes it. Init containers also run again after a reboot of the host.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from steersman.types.core import Container
from steersman_common.kubelet import backoff
from steersman_common.kubelet.phase import default_waiting_state, outcome
from steersman_common.kubelet.state import ContainerLocal, Running, Terminated, Waiting
from steersman_common.process.cancellation import first_of
from steersman_node.pods import plan, sandbox
from steersman_node.pods.container import ContainerWorker
from steersman_node.pods.context import PodContext, Stopping
from steersman_node.runtime import interface as rt
from steersman_node.volumes.interface import VolumeError

UNSUPERVISED_CHECK_S = 2.0  # how long a dead container can stay Ready while its pod cannot be set up


class ContainerGroup:
    """The container workers of one pod. `assigned_at` is None for a pod that the previous agent process started."""

    def __init__(self, pod: PodContext, assigned_at: float | None) -> None:
        self.workers: dict[str, ContainerWorker] = {}
        self._pod = pod
        self._is_adopted = assigned_at is None
        self._assigned_at = assigned_at  # set to None once the startup time is being measured
        self._tasks: dict[str, asyncio.Task[None]] = {}  # the workers' tasks
        self._restart = asyncio.Event()
        self._is_set_up = False  # ephemeral containers may start once this is true

    async def run(self) -> None:
        """Return when the regular containers have exited for good, or an init container has failed. Raises Stopping."""
        if self._pod.local.sandbox_replaced:
            await self._reset_init_containers()
        self._is_set_up = True
        self.start_ephemeral()
        while True:
            if self._pod.local.restarting:
                await self._reset_all()
            sequence = asyncio.ensure_future(self._run_in_order())
            await first_of(sequence, self._restart.wait())
            if not self._pod.local.restarting:
                return sequence.result()

    # --- before `run` ---

    async def record_exits(self) -> None:
        """Record the end of each container that the checkpoint calls running, but that has exited or is lost."""
        for container in self._specs():
            state = self._pod.local.find(container.name)
            if state is not None and isinstance(state.state, Running):
                await self._worker(container).record_exit()

    async def follow_exits(self) -> None:
        """Keep recording the exits of the previous agent's containers, while the pod's setup delays `run`."""
        while any(isinstance(container.state, Running) for container in self._pod.local.every()):
            await self._pod.host.sleep(UNSUPERVISED_CHECK_S)
            with suppress(rt.RuntimeFailure):
                await self.record_exits()

    # --- starting ---

    async def _run_in_order(self) -> None:
        pod, local = self._pod, self._pod.local
        regular = {spec.name for spec in pod.pod.spec.containers}
        pod.turns.untried = set(regular)
        if self._is_adopted:
            with suppress(rt.RuntimeFailure):  # the workers try again when they are due
                await self._adopt_running()
        while not (pod.stopping or local.restarting or outcome(pod.pod, local)):
            for spec in plan.due_containers(pod.pod, local):
                if spec.name not in self._tasks:
                    self._start(spec)
            if regular <= self._tasks.keys():
                break
            await pod.turns.changed.wait()
        if self._assigned_at is not None and regular <= self._tasks.keys():
            pod.spawn(self._observe_start([self.workers[name] for name in regular], self._assigned_at))
            self._assigned_at = None
        if tasks := [task for name, task in self._tasks.items() if name in regular]:
            await asyncio.wait(tasks)  # unlike gather, this does not cancel the workers when it is cancelled

    def _specs(self) -> tuple[Container, ...]:
        spec = self._pod.pod.spec
        return (*spec.containers, *spec.init_containers, *spec.ephemeral_containers)

    def _worker(self, spec: Container) -> ContainerWorker:
        pod, name = self._pod, spec.name
        if any(name == other.name for other in pod.pod.spec.ephemeral_containers):
            local = pod.local.ephemeral.setdefault(name, ContainerLocal(name, image=spec.image))
            return ContainerWorker(pod, spec, local, init=False, ephemeral=True)
        init = any(name == other.name for other in pod.pod.spec.init_containers)
        states = pod.local.init if init else pod.local.containers
        local = states.setdefault(name, ContainerLocal(name, image=spec.image, state=default_waiting_state(pod.pod)))
        return ContainerWorker(pod, spec, local, init=init, restart_all=self._restart_all)

    def _start(self, spec: Container) -> None:
        worker = self.workers[spec.name] = self._worker(spec)
        self._tasks[spec.name] = self._pod.spawn(worker.run())

    async def _running_names(self) -> set[str]:
        uid, containers = self._pod.local.uid, await self._pod.host.runtime.containers()
        return {
            container.key.container for container in containers if container.running and container.key.pod_uid == uid
        }

    async def _adopt_running(self) -> None:
        """Start a worker for each container that runs or is recorded as running, and has none."""
        running = await self._running_names()
        running.update(state.name for state in self._pod.local.every() if isinstance(state.state, Running))
        for spec in self._specs():
            if spec.name in running and spec.name not in self._tasks:
                self._start(spec)

    async def _observe_start(self, workers: list[ContainerWorker], assigned_at: float) -> None:
        pod, host = self._pod, self._pod.host
        await pod.turns.wait_for(lambda: pod.stopping or all(worker.has_started for worker in workers))
        if all(worker.has_started for worker in workers):
            host.metrics.phase.labels("total").observe(host.clock.monotonic() - assigned_at)

    def start_ephemeral(self) -> None:
        """Start each new ephemeral container once, even while the pod's other containers are stuck."""
        pod = self._pod
        if not self._is_set_up or pod.stopping:
            return
        for spec in pod.pod.spec.ephemeral_containers:
            if spec.name not in self.workers:
                worker = self.workers[spec.name] = self._worker(spec)
                self._tasks[spec.name] = pod.spawn(self._run_ephemeral(worker))

    async def _run_ephemeral(self, worker: ContainerWorker) -> None:
        pod, failures = self._pod, 0
        with suppress(Stopping):
            # It may mount volumes that no other container uses.
            while worker.spec.volume_mounts and isinstance(worker.local.state, Waiting):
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
        running: set[str] = set()
        with suppress(rt.RuntimeFailure):
            running = await self._running_names()
        if running.isdisjoint(pod.local.containers):
            for spec in pod.pod.spec.containers:
                await self._worker(spec).record_exit()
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
        # A start that is cancelled would finish in the background.
        await pod.turns.wait_for(lambda: pod.turns.starting.isdisjoint(names))
        for name in names:
            self._tasks[name].cancel()
        await asyncio.gather(*(self._tasks.pop(name) for name in names), return_exceptions=True)
        for name in names:
            del self.workers[name]
        for worker in map(self._worker, (*pod.pod.spec.containers, *reversed(pod.pod.spec.init_containers))):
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

    async def wait_until_stopped(self) -> None:
        """Wait until the containers of a stopping pod have exited. Raises RuntimeFailure."""
        await self._adopt_running()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)
